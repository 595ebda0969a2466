//! The names of the objects in a cluster's folder.

use std::fmt;

use crate::server::offline::BackupHead;

pub const FILES: &str = "files";
pub const PLANS: &str = "plans";
pub const BASES: &str = "bases";
pub const LOG: &str = "log";

/// The last entry of a base, and the node that it was taken from.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct BaseId {
    pub index: u64,
    pub node: u64,
}

impl BaseId {
    pub fn of(head: &BackupHead) -> BaseId {
        BaseId { index: head.last_index, node: head.node_id.0 }
    }
}

/// The entries of a piece of the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Piece {
    pub first: u64,
    pub last: u64,
}

/// Names a key, and tells nothing about it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyId(pub u64);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Object {
    /// Nodes use the names of segments again, so the length and the checksum are part of the name.
    File {
        name: String,
        len: u64,
        /// With a key, this is a keyed digest of the checksum.
        crc: u32,
        key: Option<KeyId>,
    },
    Plan(BaseId),
    Base(BaseId),
    Log(Piece),
}

impl Object {
    /// Takes exactly what `Display` writes.
    pub fn parse(path: &str) -> Option<Object> {
        let (kind, name) = path.split_once('/')?;
        let (front, back) = name.rsplit_once('-')?;
        let numbers = || front.parse::<u64>().ok().zip(back.parse::<u64>().ok());
        let object = match kind {
            FILES => {
                let (name, len) = front.rsplit_once('-')?;
                let is_ours = ["snap-", "seg-", "page-"].iter().any(|kind| name.starts_with(kind));
                let (crc, key) = match back.split_once('.') {
                    Some((crc, key)) => (crc, Some(KeyId(u64::from_str_radix(key, 16).ok()?))),
                    None => (back, None),
                };
                let crc = u32::from_str_radix(crc, 16).ok().filter(|_| is_ours)?;
                Object::File { name: name.into(), len: len.parse().ok()?, crc, key }
            }
            PLANS => numbers().map(|(index, node)| Object::Plan(BaseId { index, node }))?,
            BASES => numbers().map(|(index, node)| Object::Base(BaseId { index, node }))?,
            LOG => {
                let (first, last) = numbers()?;
                (0 < first && first <= last && last < u64::MAX)
                    .then_some(Object::Log(Piece { first, last }))?
            }
            _ => return None,
        };
        (object.to_string() == path).then_some(object)
    }
}

/// Indexes have 20 digits, so that a store lists them in order.
impl fmt::Display for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Object::File { name, len, crc, key } => {
                write!(f, "{FILES}/{name}-{len}-{crc:08x}")?;
                key.map_or(Ok(()), |key| write!(f, ".{key}"))
            }
            Object::Plan(BaseId { index, node }) => write!(f, "{PLANS}/{index:020}-{node}"),
            Object::Base(BaseId { index, node }) => write!(f, "{BASES}/{index:020}-{node}"),
            Object::Log(Piece { first, last }) => write!(f, "{LOG}/{first:020}-{last:020}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_our_own_names_are_objects() {
        let id = BaseId { index: 9, node: 2 };
        let file = |key| Object::File { name: "seg-01-02".into(), len: 7, crc: 10, key };
        for object in [
            file(None),
            file(Some(KeyId(11))),
            Object::Plan(id),
            Object::Base(id),
            Object::Log(Piece { first: 1, last: 5 }),
        ] {
            assert_eq!(Object::parse(&object.to_string()), Some(object.clone()));
            assert_eq!(Object::parse(&format!("{object}.bak")), None);
        }
        for path in ["log/1-5", "files/photo-7-0000000a", "notes.txt", "bases/"] {
            assert_eq!(Object::parse(path), None, "{path}");
        }
    }
}
