//! The identity register: which node of which cluster owns the directory.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::error::StorageError;
use super::register::Register;
use crate::support::env::disk::Disk;
use crate::types::{ClusterId, NodeId};

/// The format version of a new directory. Versions 1 to 4 were never released.
const FORMAT: u32 = 5;
/// The format from the log's first journal on. An older build would overlook the entries in it.
const FORMAT_WITH_JOURNAL: u32 = 6;
const PATH: &str = "identity";

/// The node that a directory is opened or created for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Owner {
    pub cluster: ClusterId,
    pub node: NodeId,
}

/// The node that owns a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    pub cluster: ClusterId,
    pub node: NodeId,
    /// Increases with every start, so that peers can detect a restart. A running node presents a
    /// random number instead, which also tells it from a copy.
    pub incarnation: u64,
}

#[derive(Serialize, Deserialize)]
struct Stored {
    cluster: u64,
    node: u64,
    incarnation: u64,
}

/// The open identity register.
pub(super) struct IdentityRegister {
    register: Register,
    dir: String,
}

impl IdentityRegister {
    pub fn open(disk: Arc<dyn Disk>, dir: &str) -> Result<IdentityRegister, StorageError> {
        Ok(IdentityRegister { register: Register::open(disk, PATH)?, dir: dir.to_owned() })
    }

    /// The identity, if there is one. A newer format is refused.
    pub fn read(&self) -> Result<Option<Identity>, StorageError> {
        self.register.value().map(|value| decode(value, &self.dir)).transpose()
    }

    /// Reads the identity without writing, so the directory may be in use.
    pub fn peek(disk: &dyn Disk, dir: &str) -> Result<Option<Identity>, StorageError> {
        Register::peek(disk, PATH)?.map(|value| decode(&value, dir)).transpose()
    }

    /// Saves the identity. Durable on return.
    pub fn write(&mut self, identity: Identity) -> Result<(), StorageError> {
        self.write_as(self.format(), identity)
    }

    /// Makes builds that know no journal refuse the directory. Durable on return.
    pub fn allow_journal(&mut self) -> Result<(), StorageError> {
        match self.read()? {
            None => Err(StorageError::Empty { dir: self.dir.clone() }),
            Some(_) if self.format() == FORMAT_WITH_JOURNAL => Ok(()),
            Some(identity) => self.write_as(FORMAT_WITH_JOURNAL, identity),
        }
    }

    fn format(&self) -> u32 {
        let stored = self.register.value().and_then(|value| value.first_chunk());
        stored.map_or(FORMAT, |format| u32::from_le_bytes(*format))
    }

    fn write_as(&mut self, format: u32, identity: Identity) -> Result<(), StorageError> {
        let Identity { cluster, node, incarnation } = identity;
        let stored = Stored { cluster: cluster.0, node: node.0, incarnation };
        let mut bytes = format.to_le_bytes().to_vec();
        let body = postcard::to_stdvec(&stored)
            .map_err(|error| StorageError::corrupt("an identity", error.to_string()))?;
        bytes.extend_from_slice(&body);
        self.register.write_both(&bytes)
    }

    /// Fails if the directory belongs to another node or cluster.
    pub fn check(&self, found: Identity, owner: Owner) -> Result<(), StorageError> {
        if (found.cluster, found.node) == (owner.cluster, owner.node) {
            return Ok(());
        }
        Err(StorageError::Foreign {
            dir: self.dir.clone(),
            found_cluster: found.cluster,
            found_node: found.node,
            cluster: owner.cluster,
            node: owner.node,
        })
    }
}

fn decode(value: &[u8], dir: &str) -> Result<Identity, StorageError> {
    let damaged = |detail: String| StorageError::corrupt("register identity", detail);
    let (format, rest) =
        value.split_first_chunk::<4>().ok_or_else(|| damaged("it is cut short".into()))?;
    let found = u32::from_le_bytes(*format);
    if found > FORMAT_WITH_JOURNAL {
        return Err(StorageError::newer(
            format!("data directory {dir}"),
            found,
            FORMAT_WITH_JOURNAL,
        ));
    }
    if found < FORMAT {
        return Err(StorageError::OlderFormat { dir: dir.to_owned(), found, known: FORMAT });
    }
    let stored: Stored = postcard::from_bytes(rest).map_err(|e| damaged(e.to_string()))?;
    let Stored { cluster, node, incarnation } = stored;
    Ok(Identity { cluster: ClusterId(cluster), node: NodeId(node), incarnation })
}
