//! The header of an encoded event, borrowed: the same layout as [`Header`](crate::types::Header).

use smallvec::SmallVec;

use super::eval::Problem;
use super::number::Number;
use super::value::Scalar;

/// A borrowed [`Value`](crate::types::Value).
#[derive(Debug, Clone, Copy)]
pub(super) enum Stored<'a> {
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(&'a [u8]),
}

pub(super) type Entry<'a> = (&'a [u8], Stored<'a>);

/// Texts stay bytes until they are read, since checking their UTF-8 is most of the work of a scan.
#[derive(Debug, Default)]
pub(super) struct HeaderRef<'a> {
    pub domain: &'a [u8],
    pub kind: &'a [u8],
    pub name: &'a [u8],
    /// The variable header, and then the fields.
    entries: SmallVec<[Entry<'a>; 10]>,
    first_field: usize,
}

/// Reads the encoding of postcard. Unlike serde, it does not check the UTF-8 of names.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    #[inline]
    fn varint(&mut self) -> Option<u64> {
        let mut number = 0;
        for shift in (0..64).step_by(7) {
            let byte = *self.0.split_off_first()?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(number);
            }
        }
        None
    }

    #[inline]
    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = usize::try_from(self.varint()?).ok()?;
        self.0.split_off(..length)
    }

    #[inline]
    fn value(&mut self) -> Option<Stored<'a>> {
        match self.varint()? {
            0 => self.varint().map(|truth| Stored::Bool(truth != 0)),
            1 => self
                .varint()
                .map(|zigzag| Stored::Int((zigzag >> 1) as i64 ^ -((zigzag & 1) as i64))),
            2 => Some(Stored::Float(f64::from_le_bytes(self.0.split_off(..8)?.try_into().ok()?))),
            3 => self.bytes().map(Stored::Text),
            _ => None,
        }
    }
}

impl<'a> HeaderRef<'a> {
    /// Returns `None` if the section is malformed.
    #[inline]
    pub fn scan(section: &'a [u8]) -> Option<HeaderRef<'a>> {
        let (mut header, mut input) = (HeaderRef::default(), Input(section));
        if section.is_empty() {
            return Some(header);
        }
        (header.domain, header.kind, header.name) =
            (input.bytes()?, input.bytes()?, input.bytes()?);
        for _ in ["variable", "fields"] {
            header.first_field = header.entries.len();
            for _ in 0..input.varint()? {
                header.entries.push((input.bytes()?, input.value()?));
            }
        }
        Some(header)
    }

    pub fn variable(&self) -> &[Entry<'a>] {
        &self.entries[..self.first_field]
    }

    pub fn fields(&self) -> &[Entry<'a>] {
        &self.entries[self.first_field..]
    }

    /// The texts of this name in the variable header that are not empty.
    pub fn texts(&self, name: &'static str) -> impl Iterator<Item = &'a str> {
        self.variable().iter().filter_map(move |entry| match *entry {
            (known, Stored::Text(text @ [_, ..])) if known == name.as_bytes() => {
                str::from_utf8(text).ok()
            }
            _ => None,
        })
    }
}

/// The first value of this name.
pub(super) fn first<'a>(entries: &[Entry<'a>], name: &str) -> Option<Stored<'a>> {
    entries.iter().find(|(known, _)| *known == name.as_bytes()).map(|(_, value)| *value)
}

impl<'a> Stored<'a> {
    /// Whether an attribute of a CloudEvent can have this value.
    pub fn is_attribute_value(self) -> bool {
        match self {
            Stored::Bool(_) | Stored::Text(_) => true,
            Stored::Int(integer) => i32::try_from(integer).is_ok(),
            Stored::Float(_) => false,
        }
    }

    /// The value. A float that is not finite is a text, such as `NaN`.
    #[inline]
    pub fn scalar(self, steps: &mut usize) -> Result<Scalar<'a>, Problem> {
        Ok(match self {
            Stored::Bool(truth) => Scalar::Bool(truth),
            Stored::Int(integer) => Scalar::integer(integer),
            Stored::Float(float) => {
                *steps += 128;
                let number = Number::of_float(float);
                number.map_or_else(|| Scalar::text(float.to_string()), Scalar::Number)
            }
            Stored::Text(text) => {
                *steps += text.len();
                Scalar::text(str::from_utf8(text).map_err(|_| Problem::MalformedHeader)?)
            }
        })
    }
}
