//! What the simulation and the tests use of the private modules. It may change in any release.

pub use aqueduct_client::unstable as client;

pub mod bridge {
    pub use crate::adapters::bridge::{BridgeStatus, Handle, Options, StatusTable, supervise};
}

pub mod consensus {
    pub use crate::core::consensus::{
        ClientRoute, LEADER_WAIT, Member, Options, Pace, ProposeError, RaftRuntime, Replica,
        SpaceOptions, StartError, route, serve_peer, start,
    };
}

pub mod cron {
    pub use crate::core::cron::set_command;
    pub use crate::core::machine::Schedule;
}

pub mod delivery {
    pub use crate::core::delivery::{BestEffort, Handle, ProxyStats, start};
}

pub mod env {
    pub use crate::support::env::{Runtime, TokioRuntime, Watch, WatchSender, disk, watch};
}

pub mod filter {
    pub use crate::core::filter::{Filter, Origin, Subject, limits};
}

/// For the targets in `fuzz/`.
#[cfg(fuzzing)]
pub mod fuzz {
    pub use crate::adapters::http::sqs::fuzz::{check_sqs_parameters, is_sqs_request_signed};
    pub use crate::core::consensus::offline::fuzz::restore_in_memory;
    pub use crate::core::filter::fuzz::find_in_json;
    pub use crate::core::filter::{Members, Selector, SelectorSet};
}

pub mod http {
    pub use crate::adapters::http::limits;
}

pub mod intake {
    pub use crate::core::intake::SourceId;
}

pub mod local {
    use crate::cli::local::LocalCluster;

    /// Sets the number of worker threads of the nodes that are added from now on.
    pub fn set_worker_threads(cluster: &mut LocalCluster, count: usize) {
        cluster.program.worker_threads = Some(count);
    }
}

pub mod machine {
    pub use crate::core::machine::{
        Batch, Bridge, Channel, Command, Machine, Proxy, Reply, SubjectKey, Target,
    };

    /// Whether some chunk has dropped the slots that nobody waits for.
    pub fn has_thin_chunks(machine: &Machine) -> bool {
        machine.channels().any(Channel::has_thin_chunks)
    }
}

pub mod planted {
    pub use crate::support::planted::{Bug, Shows};
}

pub mod relay {
    pub use crate::adapters::relay::{RELAYED_WAIT, Relay};
}

pub mod session {
    pub use crate::core::session::{Options, Refusals, SubscriberCount, Suppliers, serve};
}

pub mod storage {
    pub use crate::core::storage::{
        BALLAST, Ballast, Identity, LogStore, Opened, Options, Owner, WriterMode, open_on, peek,
    };
}

pub mod tls {
    pub use crate::support::tls::{NodeTls, Port, TlsFiles, TlsMode, init_certificates};
}

pub mod version {
    pub use crate::support::version::set_commit;
}

pub mod webhook {
    pub use crate::adapters::webhook::limits;
}
