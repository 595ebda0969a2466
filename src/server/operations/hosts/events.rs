//! The events about hosts in `@system`.

use serde_json::json;

use crate::core::system::{Announcer, Kind};
use crate::types::HostState;
use crate::wire::admin::HostEntry;

/// Announces the state that a host is in now.
pub(super) fn announce(announcer: &Announcer, host: &HostEntry) {
    let kind = match host.state {
        HostState::Up => Kind::HostUp,
        HostState::Draining => Kind::HostDraining,
        _ => Kind::HostDown,
    };
    let HostEntry { name, pool, service, drained, reason, .. } = host;
    let data = json!({
        "host": name, "pool": pool, "service": service, "drained": drained, "reason": reason,
    });
    announcer.announce(kind, name.as_str(), data);
}
