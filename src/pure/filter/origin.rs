//! The default CloudEvents `source` and `id` of a channel's events.

use crate::types::{
    ChannelId, CloudDefaults, ClusterId, EventBytes, Header, Name, Seq, Value, limits,
};

/// The channel that events come from, which gives the `source` of those that have none.
#[derive(Debug, Clone, Default)]
pub struct Origin {
    /// What follows the cluster in a source.
    path: String,
    source: String,
    /// The sources from before restores, oldest first, each after its last sequence.
    former: Vec<(Seq, String)>,
}

impl Origin {
    /// The origin of the events of a channel.
    pub fn new(cluster: ClusterId, channel: &Name, id: ChannelId) -> Origin {
        Origin::restored(cluster, channel, id, &[])
    }

    /// Like [`Origin::new`]. Each of the `predecessors` accepted the events up to its sequence.
    pub fn restored(
        cluster: ClusterId,
        channel: &Name,
        id: ChannelId,
        predecessors: &[(Seq, ClusterId)],
    ) -> Origin {
        let path = format!("channels/{channel}/{id}");
        let source = format!("/clusters/{cluster}/{path}");
        let mut origin = Origin { path, source, former: Vec::new() };
        origin.set_predecessors(predecessors);
        origin
    }

    /// Takes the predecessors that a consumer was told of.
    pub fn set_predecessors(&mut self, predecessors: &[(Seq, ClusterId)]) {
        let path = &self.path;
        let sources = predecessors
            .iter()
            .map(|(last, cluster)| (*last, format!("/clusters/{cluster}/{path}")));
        self.former = sources.collect();
    }

    /// The default `source` of the event `seq`. With the sequence as `id` it is unique for all time,
    /// because a re-created channel and a restored cluster get new ids.
    pub fn source(&self, seq: Seq) -> &str {
        let former = self.former.iter().find(|(last, _)| (1..=*last).contains(&seq));
        former.map_or(self.source.as_str(), |(_, source)| source.as_str())
    }

    /// The event `seq` as it is delivered. If it is a replay of the event `first`, it gets the `id` and
    /// `source` that it had then by default, unless it has no room for them.
    pub fn delivered(&self, event: EventBytes, seq: Seq, first: Option<Seq>) -> EventBytes {
        match first {
            Some(first) if self.source(first) == self.source(seq) => {
                self.with_defaults(event, first, &["id"])
            }
            Some(first) => self.identified_everywhere(event, first),
            None => event,
        }
    }

    /// Writes into the event `seq` its default `id` and `source`, so that it keeps them in any channel.
    pub fn identified_everywhere(&self, event: EventBytes, seq: Seq) -> EventBytes {
        self.with_defaults(event, seq, &["source", "id"])
    }

    /// Adds both attributes, as far as they are missing, unless the event has those that are `needed`.
    fn with_defaults(&self, event: EventBytes, seq: Seq, needed: &[&str]) -> EventBytes {
        let Ok(mut decoded) = event.decode() else { return event };
        let variable = &mut decoded.header.variable;
        let has = |wanted: &str| {
            variable.iter().any(|(name, value)| {
                let is_valid =
                    |text: &str| !text.is_empty() && Header::is_valid_attribute(name, text);
                name == wanted && matches!(value, Value::Text(text) if is_valid(text))
            })
        };
        let (has_id, has_source) = (has("id"), has("source"));
        if needed.iter().all(|name| has(name)) {
            return event;
        }
        if !has_source {
            let suffix = if has_id { CloudDefaults::OWN_ID_SUFFIX } else { "" };
            variable.push(("source".into(), Value::Text([self.source(seq), suffix].concat())));
        }
        if !has_id {
            variable.push(("id".into(), Value::Text(seq.to_string())));
        }
        let fits = |encoded: &EventBytes| encoded.len() <= limits::EVENT_BYTES_CEILING;
        decoded.encode().ok().filter(fits).unwrap_or(event)
    }
}
