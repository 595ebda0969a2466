//! The query of a listing or a stream.

use axum::http::Uri;

use crate::adapters::http::ApiError;
use crate::adapters::http::query::{ACCESS_TOKEN, parameters};
use crate::adapters::http::warning::Warnings;
use crate::support::event_times::now_ms;
use crate::types::parse::{End, ParseError};
use crate::types::{Start, TypePattern, parse};

/// Which events a request asks for.
#[derive(Debug, Default, PartialEq)]
pub struct Selection {
    pub from: Option<Start>,
    /// A listing of subjects has no end.
    pub until: Option<End>,
    pub max: Option<u64>,
    pub types: Vec<TypePattern>,
    pub filter: Option<String>,
}

impl Selection {
    /// Reads the parameters of a query. An empty value, as a form sends it, counts as none.
    pub fn parse(
        uri: &Uri,
        takes_until: bool,
        warnings: &mut Warnings,
    ) -> Result<Selection, ApiError> {
        let mut selection = Selection::default();
        let known = ["until", "from", "max", "type", "filter"];
        let known = if takes_until { &known[..] } else { &known[1..] };
        for parameter in parameters(uri).filter(|parameter| parameter.name != ACCESS_TOKEN) {
            let name = parameter.name.as_str();
            if !known.contains(&name) {
                warnings.add(parameter.ignore_in_reading(known)?);
                continue;
            }
            let is_repeated = match (name, parameter.value()?.trim()) {
                (_, "") => false,
                ("from", value) => {
                    selection.from.replace(position(name, value, parse::position)?.start).is_some()
                }
                ("until", value) => {
                    selection.until.replace(position(name, value, parse::end)?).is_some()
                }
                ("max", value) => selection.max.replace(count(value)?).is_some(),
                ("filter", value) => selection.filter.replace(value.into()).is_some(),
                (_, value) => {
                    for pattern in parse::list(value) {
                        selection.types.push(pattern.parse().map_err(|why| invalid("type", &why))?);
                    }
                    false
                }
            };
            if is_repeated {
                return Err(invalid(&parameter.name, &"it appears twice"));
            }
        }
        Ok(selection)
    }
}

fn invalid(name: &str, why: &dyn std::fmt::Display) -> ApiError {
    ApiError::malformed(format!("the parameter {name} is not valid: {why}"))
}

fn count(text: &str) -> Result<u64, ApiError> {
    let count = text.parse().ok().filter(|count| *count > 0);
    count.ok_or_else(|| invalid("max", &format_args!("'{text}' is not a number from 1 on")))
}

fn position<T>(
    name: &str,
    text: &str,
    parse: fn(&str, u64) -> Result<T, ParseError>,
) -> Result<T, ApiError> {
    // A `+` that was not encoded arrives as a space.
    let hint = if text.contains(' ') { "in a query, write + as %2B" } else { "" };
    parse(text, now_ms()).map_err(|why| invalid(name, &why).hint(hint))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(query: &str) -> Result<Selection, ApiError> {
        Selection::parse(&format!("/?{query}").parse().unwrap(), true, &mut Warnings::default())
    }

    #[test]
    fn queries_are_read_or_refused() {
        for (query, from) in [
            ("from=&max=&type=&filter=", None),
            ("_=%FF&from=ALL", Some(Start::All)),
            ("from=new", Some(Start::New)),
            ("from=7", Some(Start::Seq(7))),
            ("from=last:7", Some(Start::last(7))),
            ("from=seq:7", Some(Start::Seq(7))),
            ("from=time:1970-01-01T00:00:01Z", Some(Start::Time(1000))),
        ] {
            assert_eq!(
                parse(query).unwrap(),
                Selection { from, ..Selection::default() },
                "{query}"
            );
        }
        assert_eq!(parse("type=a,b&type=c*").unwrap().types.len(), 3);
        assert_eq!(parse("until=now").unwrap().until, Some(End::Now));
        for query in
            ["from=-1", "until=all", "from=time:x", "from=1&from=2", "max=0", "max=x", "type=%FF"]
        {
            assert_eq!(parse(query).unwrap_err().status, 400, "{query}");
        }
    }

    #[test]
    fn only_a_position_with_a_space_gets_the_hint_about_plus() {
        assert!(parse("from=soon+01:00").unwrap_err().hint.contains("%2B"));
        for query in ["from=soon", "until=all", "from=soon%2B01:00"] {
            assert_eq!(parse(query).unwrap_err().hint, "", "{query}");
        }
    }
}
