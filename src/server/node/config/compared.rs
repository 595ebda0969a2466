//! The settings that must be equal on all nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use humantime::format_duration;

use super::Settings;

impl Settings {
    /// Their values by key, empty if unset. Nodes of different releases compare these texts, so keep
    /// their form. Monitors read them, so they hold no secret.
    pub(crate) fn compared(&self) -> BTreeMap<String, String> {
        // The same contents may have another path on each machine.
        let presence = |file: &Option<PathBuf>| if file.is_some() { "set" } else { "" }.to_string();
        let allowed: BTreeSet<_> =
            self.webhook_allow.iter().map(|entry| entry.trim().to_ascii_lowercase()).collect();
        let values = [
            ("audit_interval", format_duration(self.consensus.audit_interval).to_string()),
            ("client_token_file", presence(&self.client_token_file)),
            ("cluster_name", self.cluster_name.clone().unwrap_or_default()),
            ("election_timeout", format_duration(self.consensus.election_timeout).to_string()),
            ("event_bytes_max", self.event_bytes_max.to_string()),
            ("metrics_proxies_max", self.metrics_proxies_max.to_string()),
            ("oidc_file", presence(&self.oidc_file)),
            ("sqs_account", self.effective_sqs_account().into()),
            ("tls_bridge_ca_file", presence(&self.tls_bridge_ca_file)),
            ("webhook_allow", Vec::from_iter(allowed).join(", ")),
            ("webhook_ca_file", presence(&self.webhook_ca_file)),
        ];
        values.into_iter().map(|(key, value)| (key.into(), value)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::load_settings;

    #[test]
    fn values_are_compared_by_their_meaning() {
        for (key, value, equal, other) in [
            ("event_bytes_max", "1MiB", "1048576", "1048577"),
            ("election_timeout", "1.5s", "1500", "1501"),
            ("sqs_account", "", "123456789012", "000000000000"),
            ("webhook_allow", "a.test,b.test", "B.test,a.test,a.test", "a.test"),
            ("webhook_ca_file", "/a.pem", "/b.pem", ""),
        ] {
            let compared = |text: &str| {
                load_settings(None, [], &[(key, text.into())]).unwrap().settings.compared()
            };
            assert_eq!(compared(value), compared(equal), "{key}");
            assert_ne!(compared(value)[key], compared(other)[key], "{key}");
        }
    }
}
