//! The modules of release 11c9717, each with the names that it had. These lists never grow.

pub mod admin {
    pub use crate::compat::functions::{hear_member, serve};
    pub use crate::operations::admin::{
        AdminContext as Office, AdminHandler as Desk, Caller, LocalNode as Local, Options,
        UnavailableHandler as Closed,
    };
}

pub mod bridge {
    pub use crate::adapters::bridge::{
        BridgeCounts as Counts, BridgeState as State, BridgeStatus as Progress, Describe, Handle,
        LegBacklog as Waiting, LegState, StatusTable as Board,
    };
    pub use crate::compat::functions::{Home, keep};
}

pub mod consensus {
    pub use crate::compat::functions::start;
    pub use crate::compat::methods::Done;
    pub use crate::core::consensus::{
        Audit, Changes, ClientRoute as Route, DiskSpace as Room, LEADER_WAIT, Leadership, Member,
        MemberInfo, MembershipError, Options, Pace, PayloadError, PeerError, ProposeError,
        RaftRuntime, Replica, ReplicaStatus, Role, SnapshotCounts, SpaceOptions, StartError,
        Timing, route, serve_peer,
    };

    pub mod offline {
        pub use crate::core::consensus::offline::{
            BackupHead, BackupReader, BackupWriter, Content, Destination as Target,
            DumpedChannel as ChannelInside, DumpedCommand as CommandInside,
            DumpedConsumer as ConsumerInside, DumpedEntry as EntryInside,
            DumpedPublish as PublishInside, DumpedRegisters as Registers,
            DumpedSegment as SegmentShown, DumpedSnapshot as SnapshotInside,
            DumpedState as StateInside, DumpedStore as StoreInside, LogExtent as Known, LogFilter,
            LogItem, LostEvents as Lost, OfflineError, RecoveredChannel as ChannelLeft, Recovery,
            Restored, SourceNode as Origin, dump_log, dump_store, recover, restore,
        };
    }
}

pub mod delivery {
    pub use crate::compat::cluster::{BestEffort, Cluster, Done, start};
    pub use crate::core::delivery::{
        Changes, Connection, ConsumerId, Driver, Handle, Heads, Outbox, Outgoing, Output,
        ProxyStats, Request, SessionId, Stats, Transient,
    };
    pub use aqueduct_pure::compat::World;
}

pub mod dispatch {
    pub use crate::core::dispatch::{
        Action, Attachment, ConsumerKey, Delivery, Departure, Dispatcher, Mode, Pull, Settlement,
        TurnStats,
    };
    pub use aqueduct_pure::compat::{Facts, ProxyFacts, SlotFacts};
}

pub mod env {
    pub use crate::support::env::{
        BusyPoll, Runtime, Ticks, TokioRuntime, Watch, WatchSender as Publisher, watch,
    };

    pub mod disk {
        pub use crate::support::env::disk::{
            Disk, Keep, MemDisk, OpenFile, RealDisk, directory_of, free_bytes,
        };
    }
}

pub mod intake {
    pub use crate::core::intake::{Full, Intake, LaneTurns, Submitter as Party};
}

pub mod machine {
    pub use crate::core::machine::{
        Admin, Admins, Batch, BatchError, Bridge, Channel, ClusterReportRecord as Sighting,
        Command, DeadLetter, DeadLetterCounts as LetterCounts, DeadLetterEffect as LetterFate,
        DeadLetterRun as LetterRun, DeliveryAttributes as Mark, EVENT_PREFIX_BYTES,
        ImportBinding as Mooring, Lane, LaneTarget, LiveRun, Loss, Machine, PayloadLocation, Proxy,
        Publish, PublishRun, Published, ReplayTo, ReporterId as Speaker, SEQUENCE_BLOCK, Settle,
        SettlePart, Settled, Slot, SnapshotError as ImageError, Tally, Target, block_holds, events,
        payload_location, payload_locations,
    };
    pub use aqueduct_pure::compat::Reply;
}

pub mod planted {
    #[cfg(feature = "planted-bugs")]
    pub use crate::support::planted::plant;
    pub use crate::support::planted::{Bug, Shows, planted};
}

pub mod relay {
    pub use crate::adapters::relay::{RELAYED_WAIT, Relay};
}

pub mod schedule {
    pub use crate::core::fairness::{
        DEADLINE_IMPLIED_MS, DEADLINE_OVERDUE_MS_MAX, Policy, Precedence as Claim, RoundRobin,
        Scheduler, WEIGHT_MAX,
    };
}

pub mod session {
    pub use crate::compat::cluster::serve;
    pub use crate::compat::view::View;
    pub use crate::core::session::{
        ChannelView, Connected, ConsumerLimitView as PlacesView, Effect, End, Options, Pending,
        ProxyView, Refusals, Refused, Session, SessionParams as Terms, SubscriberCount as Audience,
        SupplierKey as Seat, SupplierLimitView as SeatingView, Suppliers,
        unknown_member_cluster as unknown_guest,
    };
}

pub mod storage {
    pub use crate::core::storage::{
        BALLAST, Ballast, CorruptFile as Patient, CorruptSegment as Wounded, Damage, Done, Entry,
        EventStore, FileInfo, HighWaterMark as Mark, Identity, Inspector as Look, Keys,
        LogPiece as Piece, LogState, LogStore, NewDataDir as Fresh, Opened, Options, Owner, Pinned,
        Received, RegisterLook, Registers, Released, Salvaged, SegmentSummary as SegmentInside,
        SnapshotInfo, SnapshotWriter, SpillSegments as Anteroom, Staging, StagingDir as Site,
        Storage, StorageError, WriterMode as Drive, clear, finish_clearing, is_in_use, open,
        open_on, peek,
    };

    pub mod events {
        pub use crate::core::storage::events::{
            CorruptEvent as Lost, CorruptFile as Patient, CorruptSegment as Wounded, Damage,
            EventStore, FileCheck, FileInfo, Keys, Pinned, Received, Salvaged,
            SegmentSummary as SegmentInside, SnapshotInfo, SnapshotWriter,
            SpillSegments as Anteroom, Staging, salvage,
        };

        pub mod record {
            pub use crate::core::storage::events::record::{
                FIXED_BYTES, decode, encode, len, measure, next,
            };
        }
    }

    pub mod log {
        pub use crate::core::storage::log::{
            Done, Entry, HighWaterMark as Mark, LogPiece as Piece, LogState, LogStore,
            WriterMode as Drive,
        };
    }

    pub mod register {
        pub use crate::core::storage::register::Register;
    }
}

/// Release 92f3b9c7 has this type in its documented settings.
pub mod tls {
    pub use crate::node::TlsMode;
}
