//! Admin values about what must be equal on all nodes.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::types::NodeId;

/// A state or a setting that must be equal on all nodes, and is not.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct NodeDifference {
    /// The key of the setting, or `None` if the replicated state differs.
    pub setting: Option<String>,
    /// The one node whose state differs, or all whose settings were compared.
    pub nodes: Vec<NodeId>,
    /// What differs.
    pub message: String,
    /// What follows from it, and what to do.
    pub hint: String,
}

/// A file of a node that does not have the effect that its author intended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct SettingWarning {
    pub node: NodeId,
    /// What is wrong.
    pub message: String,
    /// What to do.
    pub hint: String,
}

impl SettingWarning {
    /// Creates the warning.
    pub fn new(node: NodeId, message: String, hint: String) -> SettingWarning {
        SettingWarning { node, message, hint }
    }
}

/// The values that one node gives to another for comparison.
#[doc(hidden)]
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(default)]
#[non_exhaustive]
pub struct ComparedValues {
    /// The settings that must be equal, by key.
    pub settings: BTreeMap<String, String>,
    /// The log index and the state hash of the latest checkpoints, the oldest first.
    #[cfg_attr(feature = "openapi", schema(value_type = Vec<Vec<u64>>))]
    pub hashes: Vec<(u64, u64)>,
    /// Whether a ledger did not add up at the last of them.
    pub ledger_wrong: bool,
    /// What is wrong with its own settings.
    pub setting_warnings: Vec<SettingWarning>,
}
