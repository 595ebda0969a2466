//! The values that clients and servers share: ids, names, events, QoS properties, limits and
//! rejections.
//!
//! Most programs need [`Event`], [`Name`], [`Start`], [`Qos`] and [`Rejection`].
//!
//! This is the lowest layer: nothing here uses the network, the disk, a clock or a runtime.
//! Constructors and parsers validate their input, so later code need not check it again.
#![deny(clippy::disallowed_types, clippy::disallowed_methods)]

#[macro_use]
mod advice;

mod access_key;
mod address;
mod backoff;
mod bridge;
mod bridge_update;
mod cloud_event;
mod content_hash;
mod dedup_key;
mod delay;
mod digits;
mod effective_qos;
mod event;
mod event_type;
mod forecast;
mod host;
mod id;
mod identity;
mod job;
mod json_size;
mod key_rate;
mod lease;
pub mod limits;
mod member_cluster;
mod moves;
mod name;
mod named_job;
mod node_trouble;
mod order_key;
mod outcome;
pub mod parse;
mod pasted_token;
mod qos;
mod quota;
mod ranges;
mod redacted;
mod rejection;
mod route;
#[cfg(feature = "openapi")]
mod schemas;
mod shortened;
mod side;
mod start;
mod subject;
mod subscription;
mod transaction;
mod user;
mod webhook;

pub use access_key::AccessKey;
pub use address::Recipients;
#[doc(hidden)]
pub use advice::{fill_advice, first_proxy_hint};
pub use backoff::RedeliveryDelays;
pub use bridge::{BridgeSpec, Direction, Leg, PinnedClusters};
pub use bridge_update::{BridgeUpdate, LegUpdate, ProxyUpdate};
pub use cloud_event::{CloudDefaults, CloudEventError};
pub use dedup_key::DedupKey;
pub use delay::Delay;
pub use effective_qos::{ChannelQos, Discard, History, LaneQos, Order, ProxyQos, Scheduling};
pub use event::{Event, EventBytes, EventError, EventQos, Header, Payload, Value};
pub use event_type::{EventType, PatternError, TypeId, TypePattern, TypeRef};
pub use forecast::{ExpectedLoss, Forecast, ForecastWarning, LossKind};
pub use host::{
    HOST_DOWN_AFTER_MS, HOST_FORGET_AFTER_MS, HOST_REPORT_EVERY_MS, HOST_TEXT_BYTES_MAX, HOSTS_MAX,
    HostLoad, HostState, WEIGHT_MAX, host_of_node, is_host_of_node,
};
pub use id::{
    BridgeId, ChannelId, ClusterId, ConsumerIdentity, EntryId, GroupId, LaneId, NodeId, Opener,
    PayloadKey, ProxyId, Seq, Tenure, Timestamp,
};
pub use identity::Identity;
pub use job::{
    EventIdentity, JobPage, JobQuery, JobReport, JobState, ProxyActivity, ProxyCondition,
};
pub use key_rate::KeyRate;
pub use lease::Lease;
pub use member_cluster::{
    ChannelPattern, ChannelPatternError, ChannelSet, MemberCluster, TokenDigest,
};
#[doc(hidden)]
pub use moves::{MoveSpec, MoveState, MoveTask, Provenance, Provenances, QueueName};
pub use name::{Name, NameError};
pub use order_key::OrderKey;
pub use outcome::{Counts, Outcome};
pub use qos::{
    Definition, Domain, Level, Property, PropertyValue, PropertyValues, Qos, QosChange, QosKey,
    QosSetting, QosSource, QosValues, SettingError,
};
pub use quota::{QuotaResource, QuotaSpec, QuotaUsage};
pub use ranges::{SeqRange, SeqRanges};
pub use rejection::{Cause, Code, Rejection};
pub use route::{HopPosition, Route};
pub use side::Side;
pub use start::Start;
pub use subscription::{FilterError, FilterErrors, Interest, OnFilterError, Subscription};
pub use transaction::{Placement, TransactionItem};
pub use user::{
    ConsumeSet, ProxyPattern, ProxyPatternError, ProxySet, Right, Rights, User, UserRole, Validity,
};
pub use webhook::{
    Webhook, WebhookMode, WebhookSecret, WebhookSecretError, WebhookUrl, WebhookUrlError,
};

/// What the other packages of Aqueduct share with this one. It may change in any release.
#[doc(hidden)]
pub mod unstable {
    pub use crate::advice::{ADVICE, Advice};
    pub use crate::cloud_event::attributes::is_reserved_attribute;
    pub use crate::cloud_event::data::Data as CloudData;
    pub use crate::cloud_event::json::split_cloud_event;
    pub use crate::content_hash::{ContentHash, FIRST_ACCEPTED};
    pub use crate::digits::grouped;
    pub use crate::json_size::JsonSize;
    pub use crate::named_job::{JOB_ATTRIBUTE, read_job};
    pub use crate::node_trouble::NodeTrouble;
    pub use crate::order_key::{read_key, read_subject_and_id};
    pub use crate::pasted_token::bare_token;
    pub use crate::qos::key::FOREVER;
    pub use crate::qos::{QosEntry, is_attempts};
    pub use crate::shortened::{shorten, shortened};
    pub use crate::subject::read_subject;
}
