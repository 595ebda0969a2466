//! The filters of a run. A predicate prints as CloudEvents SQL for the cluster, and evaluates itself
//! for the invariants, which therefore share no code with the product's evaluator.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::content::Content;

/// A condition on an event's [`Content`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Predicate {
    Equals(Text, String),
    OneOf(Text, Vec<String>),
    StartsWith(Text, String),
    Exists(Text),
    Above(Number, i64),
    Not(Box<Predicate>),
    And(Box<Predicate>, Box<Predicate>),
    Or(Box<Predicate>, Box<Predicate>),
}

/// An attribute or JSON path whose value is a text.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Text {
    Region,
    Tier,
}

/// An attribute or JSON path whose value is a number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Number {
    Weight,
    Total,
    Count,
}

impl Predicate {
    /// Whether the content passes. `None` is unknown, as in SQL: a missing value decides the result.
    pub fn evaluate(&self, content: &Content) -> Option<bool> {
        Some(match self {
            Predicate::Equals(text, value) => text.read(content)? == value,
            Predicate::OneOf(text, values) => values.contains(&text.read(content)?.to_string()),
            Predicate::StartsWith(text, start) => text.read(content)?.starts_with(start),
            Predicate::Exists(text) => text.read(content).is_some(),
            Predicate::Above(number, limit) => number.read(content)? > *limit as f64,
            Predicate::Not(inner) => !inner.evaluate(content)?,
            Predicate::And(left, right) => !any([left, right].map(|it| it.fails(content)))?,
            Predicate::Or(left, right) => any([left, right].map(|it| it.evaluate(content)))?,
        })
    }

    fn fails(&self, content: &Content) -> Option<bool> {
        self.evaluate(content).map(|passes| !passes)
    }
}

/// Whether one of the two is true.
fn any(truths: [Option<bool>; 2]) -> Option<bool> {
    if truths.contains(&Some(true)) { Some(true) } else { truths[0].and(truths[1]) }
}

/// Prints the expression. Texts are not escaped, so they must not contain `'`, `\`, `%` or `_`.
impl fmt::Display for Predicate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Predicate::Equals(text, value) => write!(f, "{} = '{value}'", text.path()),
            Predicate::OneOf(text, values) => {
                write!(f, "{} IN ('{}')", text.path(), values.join("', '"))
            }
            Predicate::StartsWith(text, start) => write!(f, "{} LIKE '{start}%'", text.path()),
            Predicate::Exists(text) => write!(f, "EXISTS {}", text.path()),
            Predicate::Above(number, limit) => write!(f, "{} > {limit}", number.path()),
            Predicate::Not(inner) => write!(f, "NOT ({inner})"),
            Predicate::And(left, right) => write!(f, "({left}) AND ({right})"),
            Predicate::Or(left, right) => write!(f, "({left}) OR ({right})"),
        }
    }
}

impl Text {
    fn path(self) -> &'static str {
        match self {
            Text::Region => "region",
            Text::Tier => "data.customer.tier",
        }
    }

    fn read(self, content: &Content) -> Option<&'static str> {
        match self {
            Text::Region => content.region,
            Text::Tier => content.data?.tier,
        }
    }
}

impl Number {
    fn path(self) -> &'static str {
        match self {
            Number::Weight => "weight",
            Number::Total => "data.total",
            Number::Count => "data.items[1].count",
        }
    }

    fn read(self, content: &Content) -> Option<f64> {
        Some(match self {
            Number::Weight => content.weight? as f64,
            Number::Total => content.data?.total? as f64 + 0.5,
            Number::Count => content.data?.count? as f64,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Predicate::*;
    use super::*;
    use crate::history::content::Data;

    #[test]
    fn predicates_print_and_evaluate() {
        let data = Some(Data { tier: None, total: Some(7), count: Some(7) });
        let content = Content { region: Some("eu-north"), weight: None, data };
        let yes = || Box::new(StartsWith(Text::Region, "eu".into()));
        let no = || Box::new(Equals(Text::Region, "eu".into()));
        let unknown = || Box::new(Above(Number::Weight, 1));
        let regions = vec!["uk".into(), "eu-north".into()];
        for (predicate, text, result) in [
            (OneOf(Text::Region, regions), "region IN ('uk', 'eu-north')", Some(true)),
            (Exists(Text::Tier), "EXISTS data.customer.tier", Some(false)),
            (Above(Number::Total, 7), "data.total > 7", Some(true)),
            (Above(Number::Count, 7), "data.items[1].count > 7", Some(false)),
            (Not(no()), "NOT (region = 'eu')", Some(true)),
            (Not(unknown()), "NOT (weight > 1)", None),
            (And(no(), unknown()), "(region = 'eu') AND (weight > 1)", Some(false)),
            (And(unknown(), no()), "(weight > 1) AND (region = 'eu')", Some(false)),
            (And(unknown(), yes()), "(weight > 1) AND (region LIKE 'eu%')", None),
            (Or(unknown(), no()), "(weight > 1) OR (region = 'eu')", None),
            (Or(yes(), unknown()), "(region LIKE 'eu%') OR (weight > 1)", Some(true)),
            (Or(unknown(), yes()), "(weight > 1) OR (region LIKE 'eu%')", Some(true)),
        ] {
            assert_eq!(
                (predicate.to_string(), predicate.evaluate(&content)),
                (text.into(), result)
            );
        }
    }
}
