//! The query of a listing or a stream.

use std::time::{SystemTime, UNIX_EPOCH};

use crate::adapters::http::ApiError;
use crate::types::{Start, TypePattern, parse};

/// Which events a request asks for.
#[derive(Debug, Default, PartialEq)]
pub struct Selection {
    pub from: Option<Start>,
    pub max: Option<u64>,
    pub types: Vec<TypePattern>,
    pub filter: Option<String>,
}

impl Selection {
    /// Reads the parameters of a query. An empty value, as a form sends it, counts as none.
    pub fn parse(parameters: Vec<(String, String)>) -> Result<Selection, ApiError> {
        let mut selection = Selection::default();
        for (name, value) in parameters {
            let value = value.trim();
            let is_repeated = match name.as_str() {
                "from" | "max" | "type" | "filter" if value.is_empty() => false,
                "from" => selection.from.replace(start(value)?).is_some(),
                "max" => selection.max.replace(count(value)?).is_some(),
                "filter" => selection.filter.replace(value.into()).is_some(),
                "type" => {
                    for pattern in parse::list(value) {
                        selection.types.push(pattern.parse().map_err(|why| invalid("type", &why))?);
                    }
                    false
                }
                _ => {
                    return Err(ApiError::malformed(format!("there is no parameter '{name}'"))
                        .hint("the parameters are from, max, type and filter"));
                }
            };
            if is_repeated {
                return Err(invalid(&name, &"it appears twice"));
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

fn start(text: &str) -> Result<Start, ApiError> {
    let wrong = || {
        invalid("from", &format_args!("'{text}' is not a position"))
            .hint("use all, new, a sequence, or a time such as time:-1h")
    };
    let (kind, value) = text.split_once(':').map_or((text, None), |(k, v)| (k, Some(v.trim())));
    match (kind.trim().to_ascii_lowercase().as_str(), value) {
        ("new", None) => Ok(Start::New),
        ("all", None) => Ok(Start::All),
        (seq, None) | ("seq", Some(seq)) => seq.parse().map(Start::Seq).map_err(|_| wrong()),
        ("time", Some(time)) => {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            let moment = parse::moment(time, now.as_millis() as u64)
                .map_err(|why| invalid("from", &why).hint("in a query, write + as %2B"))?;
            Ok(Start::Time(moment.millis))
        }
        _ => Err(wrong()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(query: &str) -> Result<Selection, ApiError> {
        let pair = |(name, value): (&str, &str)| (name.to_string(), value.to_string());
        Selection::parse(
            query.split('&').filter_map(|part| part.split_once('=')).map(pair).collect(),
        )
    }

    #[test]
    fn queries_are_read_or_refused() {
        for (query, from) in [
            ("from=&max=&type=&filter=", None),
            ("from=ALL", Some(Start::All)),
            ("from=new", Some(Start::New)),
            ("from=7", Some(Start::Seq(7))),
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
        for query in ["from=-1", "from=time:x", "from=1&from=2", "max=0", "max=x", "limit=1"] {
            assert_eq!(parse(query).unwrap_err().status, 400, "{query}");
        }
    }
}
