//! The values that clients and servers share: names, events, QoS properties and rejections.
//!
//! Most programs need [`Event`], [`Name`], [`Start`], [`Qos`] and [`Rejection`]. Constructors and parsers
//! validate their input.

pub(crate) use aqueduct_types::*;
#[doc(inline)]
pub use aqueduct_types::{
    AccessKey, BridgeSpec, BridgeUpdate, Cause, ChannelId, ChannelPattern, ChannelPatternError,
    ChannelSet, CloudDefaults, CloudEventError, ClusterId, Code, ConsumeSet, Counts, DedupKey,
    Definition, Direction, Domain, Event, EventBytes, EventError, EventIdentity, EventQos,
    EventType, ExpectedLoss, FilterError, FilterErrors, Forecast, ForecastWarning, Header,
    HopPosition, HostLoad, HostState, Identity, JobPage, JobQuery, JobReport, JobState, LaneId,
    Lease, Leg, LegUpdate, Level, LossKind, MemberCluster, MoveSpec, MoveState, MoveTask, Name,
    NameError, NodeId, OnFilterError, Outcome, PatternError, Payload, Placement, Property,
    PropertyValue, PropertyValues, Provenance, Provenances, ProxyActivity, ProxyCondition, ProxyId,
    ProxyPattern, ProxyPatternError, ProxySet, ProxyUpdate, Qos, QosKey, QosSetting, QosSource,
    QosValues, QueueName, QuotaResource, QuotaSpec, QuotaUsage, Rejection, Right, Rights, Route,
    Seq, SeqRange, SeqRanges, SettingError, Side, Start, Subscription, Tenure, Timestamp,
    TokenDigest, TransactionItem, TypePattern, TypeRef, User, UserRole, Value, Webhook,
    WebhookMode, WebhookSecret, WebhookSecretError, WebhookUrl, WebhookUrlError,
};
