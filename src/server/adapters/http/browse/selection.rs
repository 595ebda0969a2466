//! The query of a listing or a stream.

use std::time::{SystemTime, UNIX_EPOCH};

use axum::http::Uri;

use crate::adapters::http::ApiError;
use crate::adapters::http::query::{ACCESS_TOKEN, parameters};
use crate::adapters::http::warning::Warnings;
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
    pub fn parse(uri: &Uri, warnings: &mut Warnings) -> Result<Selection, ApiError> {
        let mut selection = Selection::default();
        for parameter in parameters(uri).filter(|parameter| parameter.name != ACCESS_TOKEN) {
            if !["from", "max", "type", "filter"].contains(&parameter.name.as_str()) {
                warnings.add(parameter.ignored("from, max, type and filter"));
                continue;
            }
            let is_repeated = match (parameter.name.as_str(), parameter.value()?.trim()) {
                (_, "") => false,
                ("from", value) => selection.from.replace(start(value)?).is_some(),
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
        warnings.check_filter(selection.filter.as_deref());
        warnings.check_start(selection.from.unwrap_or_default());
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
        Selection::parse(&format!("/?{query}").parse().unwrap(), &mut Warnings::default())
    }

    #[test]
    fn queries_are_read_or_refused() {
        for (query, from) in [
            ("from=&max=&type=&filter=", None),
            ("_=%FF&from=ALL", Some(Start::All)),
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
        for query in ["from=-1", "from=time:x", "from=1&from=2", "max=0", "max=x", "type=%FF"] {
            assert_eq!(parse(query).unwrap_err().status, 400, "{query}");
        }
    }
}
