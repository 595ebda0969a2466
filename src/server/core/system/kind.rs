//! The types of the events in `@system`.

use std::fmt;

/// What happened. Each kind is one CloudEvents `type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Kind {
    LeaderElected,
    LeaderOverloaded,
    NodeJoined,
    NodeLeft,
    NodeQuarantined,
    NodeDiskShort,
    HostUp,
    HostDown,
    HostDraining,
    BridgeUp,
    BridgeDown,
    AccessDenied,
    DefinitionChanged,
    NodeStateDiffers,
    SettingDiffers,
    ScheduleBlocked,
    OperationPerformed,
}

impl Kind {
    /// All kinds.
    pub const ALL: &[Kind] = &[
        Kind::LeaderElected,
        Kind::LeaderOverloaded,
        Kind::NodeJoined,
        Kind::NodeLeft,
        Kind::NodeQuarantined,
        Kind::NodeDiskShort,
        Kind::HostUp,
        Kind::HostDown,
        Kind::HostDraining,
        Kind::BridgeUp,
        Kind::BridgeDown,
        Kind::AccessDenied,
        Kind::DefinitionChanged,
        Kind::NodeStateDiffers,
        Kind::SettingDiffers,
        Kind::ScheduleBlocked,
        Kind::OperationPerformed,
    ];

    /// The CloudEvents `type`.
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::LeaderElected => "aqueduct.leader.elected",
            Kind::LeaderOverloaded => "aqueduct.leader.overloaded",
            Kind::NodeJoined => "aqueduct.node.joined",
            Kind::NodeLeft => "aqueduct.node.left",
            Kind::NodeQuarantined => "aqueduct.node.quarantined",
            Kind::NodeDiskShort => "aqueduct.node.disk_short",
            Kind::HostUp => "aqueduct.host.up",
            Kind::HostDown => "aqueduct.host.down",
            Kind::HostDraining => "aqueduct.host.draining",
            Kind::BridgeUp => "aqueduct.bridge.up",
            Kind::BridgeDown => "aqueduct.bridge.down",
            Kind::AccessDenied => "aqueduct.access.denied",
            Kind::DefinitionChanged => "aqueduct.definition.changed",
            Kind::NodeStateDiffers => "aqueduct.node.state_differs",
            Kind::SettingDiffers => "aqueduct.setting.differs",
            Kind::ScheduleBlocked => "aqueduct.schedule.blocked",
            Kind::OperationPerformed => "aqueduct.operation.performed",
        }
    }

    /// The kind with this CloudEvents `type`.
    pub fn named(name: &str) -> Option<Kind> {
        Kind::ALL.iter().copied().find(|kind| kind.as_str() == name)
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
