//! The default CloudEvents `source` and `id` of a channel's events.

use crate::types::{
    ChannelId, CloudDefaults, ClusterId, Event, EventBytes, Header, Name, Seq, Value, limits,
};

/// The channel that events come from, which gives the `source` of those that have none.
#[derive(Debug, Clone, Default)]
pub struct Origin {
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
    pub(crate) fn restored(
        cluster: ClusterId,
        channel: &Name,
        id: ChannelId,
        predecessors: &[(Seq, ClusterId)],
    ) -> Origin {
        let source = |cluster: ClusterId| format!("/clusters/{cluster}/channels/{channel}/{id}");
        let former = predecessors.iter().map(|(last, cluster)| (*last, source(*cluster)));
        Origin { source: source(cluster), former: former.collect() }
    }

    /// The default `source` of the event `seq`.
    pub(super) fn source(&self, seq: Seq) -> &str {
        self.former_source(seq).unwrap_or(&self.source)
    }

    fn former_source(&self, seq: Seq) -> Option<&str> {
        let found = self.former.iter().find(|(last, _)| (1..=*last).contains(&seq));
        found.map(|(_, source)| source.as_str())
    }

    /// The event `seq` as it is delivered. Clients derive the defaults from this cluster and `seq`, so
    /// they are written into an event of a predecessor, and into the replay of the event `first`.
    pub(crate) fn delivered(&self, event: EventBytes, seq: Seq, first: Option<Seq>) -> EventBytes {
        match (first, self.former_source(seq)) {
            (Some(first), _) => self.identified(event, first),
            (None, Some(_)) => self.with_defaults(event, seq, &["source"]),
            (None, None) => event,
        }
    }

    /// Takes out what [`Origin::delivered`] has written into a predecessor's event `seq` of `channel`.
    pub(crate) fn remove_defaults(event: &mut Event, channel: &Name, seq: Seq) {
        let variable = &mut event.header.variable;
        let is_default = |(name, value): &(String, Value), suffix: &str| {
            let Value::Text(text) = value else { return false };
            let parts: Vec<&str> = text.strip_suffix(suffix).unwrap_or("").split('/').collect();
            name == "source"
                && matches!(parts[..], ["", "clusters", _, "channels", of, _] if of == channel.as_str())
        };
        let added = match &variable[..] {
            // A bridge has written them.
            _ if event.route.is_some() => 0,
            [.., source] if is_default(source, CloudDefaults::OWN_ID_SUFFIX) => 1,
            [.., source, (name, Value::Text(id))]
                if name == "id" && is_default(source, "") && *id == seq.to_string() =>
            {
                2
            }
            _ => 0,
        };
        variable.truncate(variable.len() - added);
    }

    /// Writes into an event the `id` and `source` that it has by default at sequence `first`, so
    /// that it keeps them under another sequence. An event that has no room for them is unchanged.
    pub(crate) fn identified(&self, event: EventBytes, first: Seq) -> EventBytes {
        match self.former_source(first) {
            Some(_) => self.identified_everywhere(event, first),
            None => self.with_defaults(event, first, &["id"]),
        }
    }

    /// Like [`Origin::identified`], so that the event keeps them in another channel too.
    pub(crate) fn identified_everywhere(&self, event: EventBytes, seq: Seq) -> EventBytes {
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
