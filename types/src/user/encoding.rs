//! The encodings of [`Rights`].
//!
//! Logs and snapshots hold rights in a binary form that has no field for hosts or proxies. Its last field
//! is an `Option`, which is encoded like an enum of two variants. Further variants carry what came
//! later, so rights without any keep their bytes and their state hash.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{ProxySet, Rights, UserRole};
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
    #[serde(skip_serializing_if = "ProxySet::is_empty")]
    consume_proxies: ProxySet,
    #[serde(skip_serializing_if = "ChannelSet::is_empty")]
    read: ChannelSet,
    #[serde(skip_serializing_if = "ChannelSet::is_empty")]
    append: ChannelSet,
}

type Binary = (ChannelSet, ChannelSet, ChannelSet, Option<UserRole>, Last);

#[derive(Serialize, Deserialize)]
enum Last {
    Nothing,
    MaxConnections(u32),
    WithHosts(Option<u32>, ChannelSet),
    WithProxies(Option<u32>, ChannelSet, ProxySet),
    WithRead(Option<u32>, ChannelSet, ProxySet, ChannelSet),
    WithAppend(Option<u32>, ChannelSet, ProxySet, ChannelSet, ChannelSet),
}

impl Serialize for Rights {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let Rights {
            publish,
            consume,
            manage,
            role,
            max_connections,
            hosts,
            consume_proxies,
            read,
            append,
        } = self.clone();
        if to.is_human_readable() {
            return Text {
                publish,
                consume,
                manage,
                role,
                max_connections,
                hosts,
                consume_proxies,
                read,
                append,
            }
            .serialize(to);
        }
        let last = if !append.is_empty() {
            Last::WithAppend(max_connections, hosts, consume_proxies, read, append)
        } else if !read.is_empty() {
            Last::WithRead(max_connections, hosts, consume_proxies, read)
        } else if !consume_proxies.is_empty() {
            Last::WithProxies(max_connections, hosts, consume_proxies)
        } else if !hosts.is_empty() {
            Last::WithHosts(max_connections, hosts)
        } else {
            max_connections.map_or(Last::Nothing, Last::MaxConnections)
        };
        (publish, consume, manage, role, last).serialize(to)
    }
}

impl<'de> Deserialize<'de> for Rights {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Rights, D::Error> {
        if from.is_human_readable() {
            let Text {
                publish,
                consume,
                manage,
                role,
                max_connections,
                hosts,
                consume_proxies,
                read,
                append,
            } = Text::deserialize(from)?;
            return Ok(Rights {
                publish,
                consume,
                manage,
                role,
                max_connections,
                hosts,
                consume_proxies,
                read,
                append,
            });
        }
        let (publish, consume, manage, role, last) = Binary::deserialize(from)?;
        let first = Rights { publish, consume, manage, role, ..Rights::default() };
        Ok(match last {
            Last::Nothing => first,
            Last::MaxConnections(most) => Rights { max_connections: Some(most), ..first },
            Last::WithHosts(max_connections, hosts) => Rights { max_connections, hosts, ..first },
            Last::WithProxies(max_connections, hosts, consume_proxies) => {
                Rights { max_connections, hosts, consume_proxies, ..first }
            }
            Last::WithRead(max_connections, hosts, consume_proxies, read) => {
                Rights { max_connections, hosts, consume_proxies, read, ..first }
            }
            Last::WithAppend(max_connections, hosts, consume_proxies, read, append) => {
                Rights { max_connections, hosts, consume_proxies, read, append, ..first }
            }
        })
    }
}
