//! The clusters that an event is addressed to.

use super::event::header_section;
use super::{EventBytes, Name, Value};

/// The clusters that an event is addressed to: the comma-separated names in its header `to`.
/// Bridges use it to decide whether to forward the event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recipients(Vec<Name>);

impl Recipients {
    /// The name of the variable header entry that lists the recipients.
    pub const HEADER: &str = "to";
    /// The postcard encoding of that name.
    const ENTRY: &[u8] = b"\x02to";

    /// Reads the recipients of an event. `None` means that the event is for every cluster: it has no
    /// such header, or one that is no list of names.
    pub fn of(event: &EventBytes) -> Option<Recipients> {
        // Few events have recipients, so search the raw bytes before parsing the header.
        let section = header_section(event.as_bytes());
        if !section.windows(Self::ENTRY.len()).any(|bytes| bytes == Self::ENTRY) {
            return None;
        }
        let variable = event.header().ok()?.variable;
        let (_, to) = variable.into_iter().find(|(name, _)| name == Self::HEADER)?;
        let Value::Text(to) = to else { return None };
        let names = to.split(',').map(str::trim).filter(|name| !name.is_empty());
        let names: Vec<Name> = names.map(Name::new).collect::<Result<_, _>>().ok()?;
        (!names.is_empty()).then_some(Recipients(names))
    }

    /// Whether `cluster` is a recipient.
    pub fn includes(&self, cluster: &Name) -> bool {
        self.0.contains(cluster)
    }

    /// Whether `cluster` is the only recipient.
    pub fn is_only(&self, cluster: &Name) -> bool {
        self.0.iter().all(|name| name == cluster)
    }
}
