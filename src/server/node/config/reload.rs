//! The changes that are valid at a start but refused in a reload, because they would open a running
//! node or lock everybody out of it.

use super::check_tls::{Shown, shown};
use super::{Finding, Level, Settings};
use crate::support::tls::{CertificateInfo, TlsMode};

/// The errors of going from the running settings and certificates to the next.
pub fn check_reload(
    (running, in_force): (&Settings, &[CertificateInfo]),
    (next, new): (&Settings, &[CertificateInfo]),
) -> Vec<Finding> {
    let mut errors = Vec::new();
    let mut refuse = |key: &str, message: String| {
        errors.push(Finding { level: Level::Error, key: key.into(), message });
    };
    for (key, before, after) in [
        ("client_token_file", &running.client_token_file, &next.client_token_file),
        ("cluster_token_file", &running.cluster_token_file, &next.cluster_token_file),
    ] {
        if before.is_some() && after.is_none() {
            refuse(key, "removing a token lets everybody in, and takes a restart".into());
        }
    }
    let is_off = |settings: &Settings| settings.effective_tls_mode() == TlsMode::Off;
    if !is_off(running) && is_off(next) && next.tls_mode.is_none() {
        let text =
            "removing the certificate turns TLS off: if you want that, set tls_mode = \"off\"";
        refuse("tls_cert_file", text.into());
    }
    let before = shown(in_force, running);
    for Shown { certificate, key, host } in shown(new, next) {
        let was_named = |old: &Shown| old.key == key && old.certificate.names_host(&host);
        if !certificate.names_host(&host) && before.iter().any(was_named) {
            let text = format!(
                "the new certificate no longer names {host}, at which others reach '{key}': issue \
                 one that does"
            );
            refuse(certificate.setting, text);
        }
    }
    errors
}
