//! Reads typed values from parsed TOML, with errors that have a place and a suggestion.

use std::fmt::Display;
use std::str::FromStr;

use toml::de::DeValue;

use super::source::Fault;
use crate::support::values::BadSetting;
use crate::types::{QosKey, Value, parse};

/// A key and its value. An absent one has the place of its table, and reads as empty.
#[derive(Clone, Copy)]
pub struct Entry<'a> {
    pub name: &'a str,
    /// Where the key begins and ends.
    pub at: usize,
    pub end: usize,
    pub value: Option<&'a DeValue<'a>>,
}

impl<'a> Entry<'a> {
    pub fn fault(self, message: &str, hint: &str) -> Fault {
        Fault::new(Some(self.at), message, hint)
    }

    pub fn missing(self, example: &str) -> Fault {
        let name = self.name;
        self.fault(&format!("'{name}' is missing"), &format!("add it, as in {name} = {example}"))
    }

    pub fn invalid(self, why: &dyn Display) -> Fault {
        self.fault(&why.to_string(), &format!("correct '{}'", self.name))
    }

    /// The entries of a table, in the order of the file.
    pub fn entries(self) -> Result<Vec<Entry<'a>>, Fault> {
        let Some(value) = self.value else { return Ok(Vec::new()) };
        let name = self.name;
        let table = value.as_table().ok_or_else(|| {
            let hint = format!("write {name} = {{ KEY = VALUE }}, or a heading in single brackets");
            self.fault(&format!("'{name}' must be a table"), &hint)
        })?;
        let mut entries = Vec::new();
        for (key, value) in table.iter() {
            let name: &str = key.get_ref();
            let span = key.span();
            entries.push(Entry {
                name,
                at: span.start,
                end: span.end,
                value: Some(value.get_ref()),
            });
        }
        entries.sort_by_key(|entry| entry.at);
        Ok(entries)
    }

    /// The entries of a table that may have only these keys.
    pub fn fields<const N: usize>(self, names: [&'a str; N]) -> Result<[Entry<'a>; N], Fault> {
        let mut fields = names.map(|name| Entry { name, value: None, ..self });
        self.fill(&names, &mut fields).map(|()| fields)
    }

    fn fill(self, names: &[&str], fields: &mut [Entry<'a>]) -> Result<(), Fault> {
        for entry in self.entries()? {
            let place = names.iter().position(|name| parse::spells(entry.name, name));
            let field = &mut fields[place.ok_or_else(|| self.unknown(entry, names))?];
            if field.value.is_some() {
                return Err(entry.repeated());
            }
            *field = entry;
        }
        Ok(())
    }

    pub fn repeated(self) -> Fault {
        self.fault(&format!("'{}' is given twice", self.name), "remove one of them")
    }

    fn unknown(self, entry: Entry<'_>, names: &[&str]) -> Fault {
        let name = entry.name;
        let is_table = entry.value.is_some_and(DeValue::is_table);
        let file_key = format!("{name}_file");
        let mut hint = if names.contains(&file_key.as_str()) {
            format!("keep it in a file, and name that with '{file_key}'")
        } else if names.contains(&"qos") && name.parse::<QosKey>().is_ok() {
            format!("it is a QoS property: write qos = {{ {name} = VALUE }}")
        } else {
            suggestion(name, names).unwrap_or_else(|| format!("use one of {}", names.join(", ")))
        };
        if is_table && !self.name.is_empty() {
            hint += &format!("\na name with a dot needs quotes, as in \"{}.{name}\"", self.name);
        }
        entry.fault(&format!("unknown key '{name}'"), &hint)
    }

    /// A single value with its type.
    pub fn scalar(self) -> Result<Option<Value>, Fault> {
        let Some(value) = self.value else { return Ok(None) };
        let scalar = match value {
            DeValue::String(text) => Some(Value::Text(text.to_string())),
            DeValue::Datetime(time) => Some(Value::Text(time.to_string())),
            DeValue::Boolean(flag) => Some(Value::Bool(*flag)),
            DeValue::Integer(of) => {
                i64::from_str_radix(of.as_str(), of.radix()).ok().map(Value::Int)
            }
            DeValue::Float(of) => of.as_str().parse().ok().map(Value::Float),
            DeValue::Array(_) | DeValue::Table(_) => {
                let hint = "a text needs quotes, and so does a name with a dot";
                return Err(self.fault(&format!("'{}' must be a single value", self.name), hint));
            }
        };
        scalar.map(Some).ok_or_else(|| self.invalid(&"the number is too large"))
    }

    /// A single value as it was written, so that `5` and `"5"` are the same.
    pub fn text(self) -> Result<Option<String>, Fault> {
        Ok(match self.value {
            Some(DeValue::Integer(number)) if number.radix() == 10 => Some(number.as_str().into()),
            Some(DeValue::Float(number)) => Some(number.as_str().into()),
            _ => self.word()?,
        })
    }

    /// A single value for a parser, to which `5.0` is `5`.
    fn word(self) -> Result<Option<String>, Fault> {
        Ok(self.scalar()?.map(|value| match value {
            Value::Text(text) => text,
            Value::Bool(flag) => flag.to_string(),
            Value::Int(number) => number.to_string(),
            Value::Float(number) => number.to_string(),
        }))
    }

    pub fn read<T, E: Display>(self, parse: fn(&str) -> Result<T, E>) -> Result<Option<T>, Fault> {
        self.word()?.map(|text| parse(text.trim()).map_err(|why| self.invalid(&why))).transpose()
    }

    /// Like [`Entry::read`], for the value of a property.
    pub fn setting<T>(self, parse: fn(&str) -> Result<T, BadSetting>) -> Result<Option<T>, Fault> {
        let invalid = |why: BadSetting| self.invalid(&why).of_setting(why.code);
        self.word()?.map(|text| parse(text.trim()).map_err(invalid)).transpose()
    }

    pub fn number<T: FromStr>(self) -> Result<Option<T>, Fault> {
        self.read(|text| {
            text.parse().map_err(|_| format!("'{text}' is not a whole number in the allowed range"))
        })
    }

    pub fn flag(self) -> Result<bool, Fault> {
        Ok(self.read(parse::flag)?.unwrap_or(false))
    }

    pub fn choice<T: Copy>(self, choices: &[(&str, T)]) -> Result<Option<T>, Fault> {
        let Some(text) = self.word()? else { return Ok(None) };
        let found = choices.iter().find(|(word, _)| parse::spells(&text, word));
        found.map(|(_, value)| Some(*value)).ok_or_else(|| {
            let words = Vec::from_iter(choices.iter().map(|(word, _)| *word)).join(", ");
            self.fault(&format!("{} cannot be '{text}'", self.name), &format!("use one of {words}"))
        })
    }

    /// How many values it has, where commas divide a text.
    pub fn pieces(self) -> usize {
        fn count(value: &DeValue<'_>) -> usize {
            match value {
                DeValue::String(text) => text.split(',').count(),
                DeValue::Array(items) => items.iter().map(|item| count(item.get_ref())).sum(),
                DeValue::Table(table) => table.values().map(|item| count(item.get_ref())).sum(),
                _ => 1,
            }
        }
        self.value.map_or(0, count)
    }

    /// The items of a list. A single value is a list of one.
    pub fn list<T, E: Display>(self, parse: fn(&str) -> Result<T, E>) -> Result<Vec<T>, Fault> {
        let Some(DeValue::Array(items)) = self.value else {
            return Ok(Vec::from_iter(self.read(parse)?));
        };
        let mut list = Vec::new();
        for item in items {
            let entry = Entry { at: item.span().start, value: Some(item.get_ref()), ..self };
            list.extend(entry.read(parse)?);
        }
        Ok(list)
    }
}

/// Suggests the name that `word` is a misspelling of.
pub fn suggestion(word: &str, names: &[&str]) -> Option<String> {
    let similar = names.iter().filter(|name| name.len().abs_diff(word.len()) <= 4);
    let (distance, name) = similar.map(|name| (strsim::osa_distance(word, name), name)).min()?;
    (distance * 2 < name.len().min(9)).then(|| format!("did you mean '{name}'?"))
}
