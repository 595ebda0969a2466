//! Which clusters an event is for.

use super::event::header_section;
use super::{EventBytes, Name, Value};

/// The clusters that an event is for, as bridges know them: the names in its header `to`, separated by
/// commas.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recipients(Vec<String>);

impl Recipients {
    /// The entry of the variable header that is the address.
    pub const HEADER: &str = "to";
    /// How the name of that entry is encoded.
    const ENTRY: &[u8] = b"\x02to";

    /// Reads it from an event; `None`: the event is for every cluster.
    pub fn of(event: &EventBytes) -> Option<Recipients> {
        // Nearly no event has one: it is parsed only where it may be.
        let section = header_section(event.as_bytes());
        if !section.windows(Self::ENTRY.len()).any(|bytes| bytes == Self::ENTRY) {
            return None;
        }
        let variable = event.header().ok()?.variable;
        let (_, to) = variable.into_iter().find(|(name, _)| name == Self::HEADER)?;
        let Value::Text(to) = to else { return None };
        let names = to.split(',').map(str::trim).filter(|name| !name.is_empty());
        Some(Recipients(names.map(String::from).collect())).filter(|address| !address.0.is_empty())
    }

    /// Whether the cluster of this name is among them.
    pub fn includes(&self, cluster: &Name) -> bool {
        self.0.iter().any(|name| name == cluster.as_str())
    }

    /// Whether that cluster is the only one.
    pub fn is_only(&self, cluster: &Name) -> bool {
        self.0.iter().all(|name| name == cluster.as_str())
    }
}
