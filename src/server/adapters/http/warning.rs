//! Warnings in answers: the request was carried out, but probably not as its author meant.

use serde::Serialize;
use utoipa::ToSchema;

use crate::core::filter::ParseError;
use crate::support::qos_warnings;
use crate::types::{ForecastWarning, QosKey};
use crate::wire::admin::QosSpec;

/// The warnings of one answer. Further ones are left out.
const WARNINGS_MAX: usize = 8;

/// A likely mistake in a request.
#[derive(Debug, Clone, PartialEq, Serialize, ToSchema)]
pub struct Warning {
    /// The cause.
    message: String,
    /// What to do instead. May be empty.
    hint: String,
    /// For a filter, two lines for a font of fixed width: the expression, and carets under the place.
    #[serde(skip_serializing_if = "Option::is_none")]
    pointer: Option<String>,
}

impl Warning {
    pub fn new(message: impl Into<String>, hint: impl Into<String>) -> Warning {
        Warning { message: message.into(), hint: hint.into(), pointer: None }
    }
}

impl From<&ParseError> for Warning {
    fn from(error: &ParseError) -> Warning {
        Warning { pointer: Some(error.pointer()), ..Warning::new(error.to_string(), error.hint()) }
    }
}

/// Likely mistakes in a request that was carried out.
#[derive(Debug, Default, PartialEq, Serialize, ToSchema)]
pub struct Warnings(Vec<Warning>);

impl Warnings {
    /// Checks the units of properties, as the request has written them. Its numbers are milliseconds.
    pub fn check_units(&mut self, spec: &QosSpec) {
        self.add_all(qos_warnings::of_values(spec));
        for (name, ms) in spec {
            let key = name.parse::<QosKey>().ok();
            if let Some((key, loss)) = key.and_then(|key| Some((key, key.loss_without_unit(ms)?))) {
                let message =
                    format!("{key}={ms} has no unit, so it is milliseconds: {loss} after {ms} ms");
                self.add(Warning::new(
                    message,
                    format!("write \"{ms}s\" for seconds, or \"{ms}ms\""),
                ));
            }
        }
    }

    /// Adds the warnings of a forecast.
    pub fn add_forecast(&mut self, warnings: Vec<ForecastWarning>) {
        self.add_all(warnings.into_iter().map(|warning| (warning.message, warning.hint)));
    }

    /// Adds messages, each with its hint.
    pub fn add_all(&mut self, warnings: impl IntoIterator<Item = (String, String)>) {
        for (message, hint) in warnings {
            self.add(Warning::new(message, hint));
        }
    }

    pub fn add(&mut self, warning: Warning) {
        if self.0.len() < WARNINGS_MAX && !self.0.contains(&warning) {
            self.0.push(warning);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Warning> {
        self.0.iter()
    }

    /// `value` with these warnings.
    pub fn about<T>(self, value: T) -> Warned<T> {
        Warned { value, warnings: self }
    }
}

/// An answer, and the warnings about its request.
#[derive(Serialize, ToSchema)]
pub struct Warned<T> {
    #[serde(flatten)]
    value: T,
    #[serde(skip_serializing_if = "Warnings::is_empty")]
    #[schema(required = false)]
    warnings: Warnings,
}
