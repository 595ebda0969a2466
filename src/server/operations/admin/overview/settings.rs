//! The warnings about this node's files, whose faults would otherwise show only in its log or at a sign-in.

use crate::operations::admin::context::AdminContext;
use crate::types::advice;
use crate::wire::admin::SettingWarning;

/// The most missing users that a warning names.
const NAMED_MAX: usize = 5;

pub(super) fn warnings(admin: &AdminContext) -> Vec<SettingWarning> {
    let (node, issuers) = (admin.me(), admin.local().issuers());
    let mut warnings = Vec::new();
    let mut warn =
        |message, hint: &str| warnings.push(SettingWarning::new(node, message, hint.into()));
    if admin.local().has_reload_failed() {
        warn(
            format!(
                "node {node} could not reload its files, so its former tokens, certificates and rules are in force"
            ),
            "the node's log names the fault",
        );
    }
    for (issuer, why) in issuers.failures() {
        warn(
            format!("node {node} cannot fetch the keys of the issuer '{issuer}': {why}"),
            "check the issuer, and its settings in oidc_file; earlier keys serve for 24 hours",
        );
    }
    let mut missing = issuers.users();
    admin.replica().read(|machine| missing.retain(|name| machine.user(name).is_none()));
    if !missing.is_empty() {
        let names = Vec::from_iter(missing.iter().take(NAMED_MAX).map(|name| format!("'{name}'")));
        warn(
            format!(
                "rules of node {node} name users that do not exist, such as {}",
                names.join(", ")
            ),
            concat!("correct its oidc_file, or run ", advice!(user_add), " with --no-token"),
        );
    }
    warnings
}
