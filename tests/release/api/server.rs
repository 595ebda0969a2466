//! Hidden server types to which a new feature is likely to add a field or a variant.

use aqueduct::dispatch::ProxyFacts;
use aqueduct::machine::Reply::{self, *};
use aqueduct::machine::{Command, Publish};

const _: fn(&Command) -> Option<&Publish> = Command::events;

const _: fn(Reply) = |reply| match reply {
    Rejected(_) | TenureBegun { .. } | ChannelCreated { .. } | ProxyReady { .. } => {}
    LaneOpened { .. } | Published(_) | Settled(_) | Checkpoint { .. } | Changed { .. } => {}
    Done | Letters(_) | Held { .. } | Expired(_) | BridgeDefined { .. } => {}
};

const _: fn(ProxyFacts) -> ProxyFacts = |facts| {
    let ProxyFacts { channel, revision, service, rests, picks, holder, fencing, start_seq } = facts;
    ProxyFacts { channel, revision, service, rests, picks, holder, fencing, start_seq }
};
