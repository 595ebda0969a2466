//! Checks the TLS settings: that the files are usable, and that the certificates fit this node.

use std::time::{SystemTime, UNIX_EPOCH};

use super::check::{Findings, check_private, is_remote};
use super::{Finding, Level, Settings};
use crate::node::listeners::{self, Listener, Protocol};
use crate::support::tls::{CertificateInfo, NodeTls, TlsError, TlsMode};
use crate::types::advice;

pub(super) fn check_tls(settings: &Settings, findings: &mut Findings) {
    let mode = settings.effective_tls_mode();
    if mode != TlsMode::Required {
        check_plain_tokens(settings, findings);
    }
    let certificates = match NodeTls::new(&settings.tls_files()) {
        Ok(tls) => tls.certificates(),
        Err(error) => {
            let Finding { key, message, .. } = tls_finding(&error);
            return findings.error(&key, message);
        }
    };
    if mode == TlsMode::Off {
        return;
    }
    for certificate in &certificates {
        check_expiry(certificate, findings);
    }
    for Shown { certificate, key, host } in shown(&certificates, settings) {
        if !certificate.names_host(&host) {
            let text = format!(
                "the certificate names {} but not {host}, at which others reach '{key}': issue one \
                 that does, or set advertise_{key}",
                certificate.names.join(", ")
            );
            findings.warn(certificate.setting, text);
        }
    }
    // Without a file of its own, a key is in its certificate's file.
    for (key, file, certificate) in [
        ("tls_key_file", &settings.tls_key_file, &settings.tls_cert_file),
        ("tls_peer_key_file", &settings.tls_peer_key_file, &settings.tls_peer_cert_file),
    ] {
        if let Some(path) = file.as_ref().or(certificate.as_ref()) {
            check_private(findings, key, path);
        }
    }
    if settings.tls_ca_file.is_none() {
        let text = "not set, so only nodes that have this very certificate can be in the cluster";
        findings.warn("tls_ca_file", text);
    }
}

/// The error as a finding about its setting.
pub fn tls_finding(error: &TlsError) -> Finding {
    let key = error.setting.unwrap_or("tls_cert_file").into();
    Finding { level: Level::Error, key, message: error.to_string() }
}

/// Tokens cross a network in clear only if `tls_mode` says so.
fn check_plain_tokens(settings: &Settings, findings: &mut Findings) {
    // QUIC is always encrypted.
    let takes_token = |(listener, address): &(&Listener, &str)| {
        listener.protocol == Protocol::Tcp
            && listener.token(settings).is_some_and(|(_, is_set)| is_set)
            && is_remote(address)
    };
    let keys: Vec<_> =
        listeners::enabled(settings).filter(takes_token).map(|(l, _)| l.key).collect();
    let mut peers = settings.join.iter().chain(&settings.initial_cluster);
    let place = if !keys.is_empty() {
        format!("at {}", keys.join(", "))
    } else if settings.cluster_token_file.is_some() && peers.any(|peer| is_remote(peer)) {
        "to the other nodes".into()
    } else {
        return;
    };
    let exposed = format!("cross the network without encryption {place}");
    match settings.tls_mode {
        None => findings.error(
            "tls_mode",
            format!(
                "tokens and events would {exposed}: set tls_cert_file and tls_key_file ({} makes \
                 them), or set tls_mode = \"off\" if you trust that network",
                advice!(cert_init)
            ),
        ),
        Some(TlsMode::Optional) => findings.warn(
            "tls_mode",
            format!("tokens and events may {exposed}: set \"required\" once everybody uses TLS"),
        ),
        Some(_) => findings.ok("tls_mode", format!("off, so tokens and events {exposed}")),
    }
}

fn check_expiry(certificate: &CertificateInfo, findings: &mut Findings) {
    let CertificateInfo { setting, path, .. } = certificate;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    match certificate.expiry_warning(now) {
        Some(warning) => findings.warn(setting, warning),
        None => {
            findings
                .ok(setting, format!("{} is valid until {}", path.display(), certificate.end()));
        }
    }
}

/// A certificate, and a listener at which callers get it.
pub struct Shown<'a> {
    pub certificate: &'a CertificateInfo,
    /// The listener's setting.
    pub key: &'static str,
    /// The host that its callers dial.
    pub host: String,
}

/// Which of `certificates` is shown at each advertised address.
pub fn shown<'a>(certificates: &'a [CertificateInfo], settings: &Settings) -> Vec<Shown<'a>> {
    let config = &settings.advertised();
    let of = |setting| certificates.iter().find(|certificate| certificate.setting == setting);
    let own = of("tls_cert_file");
    let listeners = [
        ("listen", &config.listen, &config.advertise_listen, own),
        ("admin", &config.admin, &config.advertise_admin, own),
        ("peer", &config.peer, &config.advertise_peer, of("tls_peer_cert_file").or(own)),
    ];
    let shown = listeners.into_iter().filter_map(|(key, address, advertised, certificate)| {
        let certificate = certificate?;
        Some(Shown { certificate, key, host: advertised_host(address, advertised.as_deref()) })
    });
    shown.collect()
}

/// The host that others dial. Without an advertised address that is the IP address that is bound.
fn advertised_host(address: &str, advertised: Option<&str>) -> String {
    let bound =
        || Some(std::net::ToSocketAddrs::to_socket_addrs(address).ok()?.next()?.to_string());
    let dialled = advertised.map(String::from).or_else(bound).unwrap_or_else(|| address.into());
    let host = dialled.rsplit_once(':').map_or(dialled.as_str(), |(host, _)| host);
    host.trim_matches(['[', ']']).into()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::super::{check_settings, load_settings};
    use super::*;
    use crate::support::tls::init_certificates;

    /// Only checked: nothing listens or dials.
    #[test]
    fn tokens_beyond_loopback_need_a_certificate_or_the_mode_off() {
        for (given, wanted) in [
            ("client_token_file=t cluster_token_file=t", None),
            ("listen=0.0.0.0 insecure_bind=true", None),
            ("client_token_file=t listen=0.0.0.0", Some(Level::Error)),
            ("client_token_file=t http=0.0.0.0 insecure_bind=true", Some(Level::Error)),
            ("client_token_file=t rpc=0.0.0.0", Some(Level::Error)),
            ("cluster_token_file=t peer=0.0.0.0", Some(Level::Error)),
            ("cluster_token_file=t join=192.0.2.1", Some(Level::Error)),
            ("client_token_file=t listen=0.0.0.0 tls_mode=off", Some(Level::Ok)),
        ] {
            let pairs = given.split(' ').filter_map(|pair| pair.split_once('='));
            let flags: Vec<_> = pairs.map(|(key, text)| (key, text.to_string())).collect();
            let found = check_settings(&load_settings(None, [], &flags).unwrap().settings);
            let level = found.iter().find(|f| f.key == "tls_mode").map(|f| f.level);
            assert_eq!(level, wanted, "{given}: {found:?}");
        }
    }

    #[test]
    fn faults_of_tls_settings_are_found() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| Some(dir.path().join(name));
        for (name, days) in [("good", 90), ("brief", 29)] {
            init_certificates(&dir.path().join(name), &["127.0.0.1".to_string()], days).unwrap();
        }
        let with = |settings: &mut Settings, name: &str| {
            settings.tls_cert_file = path(&format!("{name}/node.pem"));
            settings.tls_key_file = path(&format!("{name}/node.key"));
            settings.tls_ca_file = path(&format!("{name}/ca.pem"));
        };
        let mut good = Settings::default();
        with(&mut good, "good");
        let faults = |settings: &Settings| {
            let all = check_settings(settings).into_iter();
            all.filter(|found| found.level > Level::Ok && found.key != "data_dir")
                .collect::<Vec<_>>()
        };
        assert_eq!(faults(&good), []);
        let open = std::fs::Permissions::from_mode(0o644);
        std::fs::set_permissions(dir.path().join("brief/node.key"), open).unwrap();

        type Change<'a> = &'a dyn Fn(&mut Settings);
        let cases: [(Level, &str, &str, Change); 8] = [
            (Level::Warn, "tls_cert_file", "expires at", &|s| with(s, "brief")),
            (Level::Warn, "tls_key_file", "chmod 600", &|s| with(s, "brief")),
            (Level::Warn, "tls_cert_file", "but not node-1", &|s| {
                s.advertise_peer = Some("node-1:7401".into());
            }),
            (Level::Warn, "tls_ca_file", "this very certificate", &|s| s.tls_ca_file = None),
            (Level::Warn, "tls_mode", "without encryption at listen", &|s| {
                (s.listen, s.tls_mode) = ("0.0.0.0:1".into(), Some(TlsMode::Optional));
                s.client_token_file = path("token");
            }),
            (Level::Error, "tls_key_file", "not the key", &|s| {
                s.tls_key_file = path("brief/node.key")
            }),
            (Level::Error, "tls_ca_file", "missing.pem", &|s| s.tls_ca_file = path("missing.pem")),
            (Level::Error, "tls_mode", "tls_cert_file is not set", &|s| s.tls_cert_file = None),
        ];
        for (level, key, wanted, change) in cases {
            let mut settings = good.clone();
            change(&mut settings);
            let found = faults(&settings);
            let is_it =
                |f: &Finding| f.level == level && f.key == key && f.message.contains(wanted);
            assert!(found.iter().any(is_it), "{key}, {wanted}: {found:?}");
        }
    }
}
