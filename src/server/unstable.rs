//! What the command line, the simulation and the tests use of the private modules. It may change in
//! any release.

pub use aqueduct_client::unstable as client;

pub use crate::core::{filter, intake, offline};
pub use crate::operations::agent;
pub use crate::support::{
    actions, env, event_times, http_client, planted, qos_warnings, reports, version,
};

pub mod access {
    pub use crate::core::access::{is_recorded, new_webhook_secret};
}

pub mod bridge {
    pub use crate::adapters::bridge::{BridgeStatus, Handle, StatusTable};
}

pub mod consensus {
    pub use crate::core::consensus::{
        ClientRoute, LEADER_WAIT, Member, Options, Pace, ProposeError, RaftRuntime, Replica,
        SpaceOptions, StartError, route, serve_peer,
    };
}

pub mod cron {
    pub use crate::core::cron::{definition, set_command};
    pub use crate::core::machine::Schedule;
}

pub mod delivery {
    pub use crate::core::delivery::{Handle, JobRun, ProxyStats, committed_cancellation};
}

/// For the targets in `fuzz/`.
#[cfg(fuzzing)]
pub mod fuzz {
    pub use crate::adapters::http::sqs::fuzz::{check_sqs_parameters, is_sqs_request_signed};
    pub use crate::core::filter::fuzz::find_in_json;
    pub use crate::core::filter::{Members, Selector, SelectorSet};
    pub use crate::core::offline::fuzz::restore_in_memory;
    pub use crate::core::oidc::fuzz::check_oidc;
}

pub mod http {
    pub use crate::adapters::http::limits;
}

pub mod machine {
    pub use crate::core::machine::{
        Batch, Bridge, Calendar, Channel, Command, DeadLetterEffect, Machine, Proxy,
        RecordedOutcome, Removed, ReplayTo, Reply, SnapshotError, SubjectKey, Target, USERS_MAX,
        WEBHOOK_REDELIVERY_DELAY, WEBHOOKS_MAX, WebhookUpdate, is_of_bridge,
    };

    /// Whether some chunk has dropped the slots that nobody waits for.
    pub fn has_thin_chunks(machine: &Machine) -> bool {
        machine.channels().any(Channel::has_thin_chunks)
    }
}

pub mod node {
    pub use crate::node::assembly::{BridgeAccess, Node, Options, Unanswered};
    pub use crate::node::listeners::LISTENERS;
    pub use crate::node::{HANDSHAKE_TIME_MAX, HANDSHAKES_MAX, config};

    pub mod notify {
        pub use crate::node::notify::*;
    }
}

pub mod storage {
    pub use crate::core::storage::events::{EVENTS_DIR, is_snapshot};
    pub use crate::core::storage::key_index::KEYS_DIR;
    pub use crate::core::storage::{
        BALLAST, Ballast, FileInfo, Identity, LogStore, Opened, Options, Owner, StorageError,
        WriterMode, open_on, peek,
    };
}

pub mod tls {
    pub use crate::support::tls::{
        CERTIFICATE_DAYS_MAX, Issued, NodeTls, Port, TlsFiles, TlsMode, init_certificates,
        network_of_environment,
    };
}

pub mod oidc {
    pub use crate::core::oidc::limits;
}

pub mod webhook {
    pub use crate::adapters::webhook::limits;
}
