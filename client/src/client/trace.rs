//! Carries the caller's trace in the attributes of an event, with any version of OpenTelemetry.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use tracing::Span;

use crate::types::{Event, EventBytes, Value};

/// The attributes of the W3C's trace context.
const ATTRIBUTES: [&str; 2] = ["traceparent", "tracestate"];

pub(super) type Carrier = HashMap<String, String>;

/// The program's functions that write the current trace, and give a span its parent.
#[derive(Clone)]
pub(super) struct Propagation {
    pub inject: Arc<dyn Fn(&mut Carrier) + Send + Sync>,
    pub extract: Arc<Extract>,
}

type Extract = dyn Fn(&Span, &Carrier) + Send + Sync;

impl Propagation {
    /// Adds the current trace, unless the event has one.
    pub fn add_to(&self, event: &mut Event) {
        let attributes = &mut event.header.fields;
        if attributes.iter().any(|(name, _)| name == ATTRIBUTES[0]) {
            return;
        }
        let mut carrier = Carrier::new();
        (self.inject)(&mut carrier);
        let present = ATTRIBUTES.into_iter().filter_map(|name| carrier.remove_entry(name));
        attributes.extend(
            present
                .filter(|(_, text)| !text.is_empty())
                .map(|(name, text)| (name, Value::Text(text))),
        );
    }

    /// Makes a job's span a part of its event's trace.
    pub fn continue_in(&self, span: &Span, event: &EventBytes) {
        let attributes = event.header().map(|header| header.fields).unwrap_or_default();
        let carried = attributes.into_iter().filter_map(|(name, value)| match value {
            Value::Text(text) if ATTRIBUTES.contains(&name.as_str()) => Some((name, text)),
            _ => None,
        });
        (self.extract)(span, &carried.collect());
    }
}

impl fmt::Debug for Propagation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Propagation")
    }
}
