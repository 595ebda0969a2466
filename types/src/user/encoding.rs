//! The encodings of [`Rights`].
//!
//! Logs and snapshots hold rights in a binary form that has no field for `hosts`. Its last field is an
//! `Option`, which is encoded like an enum of two variants. A third variant carries the hosts, so rights
//! without any keep their bytes and their state hash.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{Rights, UserRole};
use crate::ChannelSet;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Text {
    publish: ChannelSet,
    consume: ChannelSet,
    manage: ChannelSet,
    role: Option<UserRole>,
    max_connections: Option<u32>,
    hosts: ChannelSet,
}

type Binary = (ChannelSet, ChannelSet, ChannelSet, Option<UserRole>, Last);

#[derive(Serialize, Deserialize)]
enum Last {
    Nothing,
    MaxConnections(u32),
    WithHosts(Option<u32>, ChannelSet),
}

impl Serialize for Rights {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let Rights { publish, consume, manage, role, max_connections, hosts } = self.clone();
        if to.is_human_readable() {
            return Text { publish, consume, manage, role, max_connections, hosts }.serialize(to);
        }
        let last = match hosts.is_empty() {
            true => max_connections.map_or(Last::Nothing, Last::MaxConnections),
            false => Last::WithHosts(max_connections, hosts),
        };
        (publish, consume, manage, role, last).serialize(to)
    }
}

impl<'de> Deserialize<'de> for Rights {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Rights, D::Error> {
        if from.is_human_readable() {
            let Text { publish, consume, manage, role, max_connections, hosts } =
                Text::deserialize(from)?;
            return Ok(Rights { publish, consume, manage, role, max_connections, hosts });
        }
        let (publish, consume, manage, role, last) = Binary::deserialize(from)?;
        let (max_connections, hosts) = match last {
            Last::Nothing => (None, ChannelSet::default()),
            Last::MaxConnections(most) => (Some(most), ChannelSet::default()),
            Last::WithHosts(most, hosts) => (most, hosts),
        };
        Ok(Rights { publish, consume, manage, role, max_connections, hosts })
    }
}
