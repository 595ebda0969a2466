//! Checks the settings of QUIC, RPC, CORS, SQS, bridges, webhooks and datagrams. The rule that a client port beyond
//! loopback needs a token is in `check`.

use super::Settings;
use super::check::{Findings, check_token, is_remote};
use crate::adapters::datagram::{AllowedSenders, Datagrams};
use crate::adapters::http::AllowedOrigins;
use crate::adapters::webhook::{AllowList, Policy};
use crate::support::tls::{HttpProxy, TlsMode};
use crate::types::{TokenDigest, advice};

pub(super) fn check_adapters(settings: &Settings, findings: &mut Findings) {
    if settings.quic.is_some() && settings.effective_tls_mode() == TlsMode::Off {
        let text = concat!(
            "QUIC is always encrypted, and TLS is off: set tls_cert_file and tls_key_file (",
            advice!(cert_init),
            " makes them), with a tls_mode other than \"off\""
        );
        findings.error("quic", text);
    }
    let account = settings.effective_sqs_account();
    if account.len() != 12 || !account.bytes().all(|byte| byte.is_ascii_digit()) {
        findings.error("sqs_account", "write 12 digits, such as \"123456789012\"");
    }
    if let Some(Err(why)) = settings.bridge_http_proxy.as_deref().map(HttpProxy::parse) {
        findings.error("bridge_http_proxy", why);
    }
    check_origins(settings, findings);
    check_webhooks(settings, findings);
    check_datagrams(settings, findings);
}

fn check_origins(settings: &Settings, findings: &mut Findings) {
    match AllowedOrigins::parse(&settings.cors_allow) {
        Err(why) => findings.error("cors_allow", why),
        Ok(origins) if origins.allows_any() && settings.client_token_file.is_none() => {
            let text = "without a client token, \"*\" would let every web page administer this \
                        cluster: name the origins, or set client_token_file";
            findings.error("cors_allow", text);
        }
        Ok(_) => {}
    }
}

fn check_webhooks(settings: &Settings, findings: &mut Findings) {
    if let Err(why) = AllowList::parse(&settings.webhook_allow) {
        findings.error("webhook_allow", why);
    }
    let Some(path) = &settings.webhook_ca_file else { return };
    match Policy::new(AllowList::default(), Some(path)) {
        Ok(_) => findings.ok("webhook_ca_file", format!("read {}", path.display())),
        Err(why) => findings.error("webhook_ca_file", why),
    }
}

fn check_datagrams(settings: &Settings, findings: &mut Findings) {
    match Datagrams::channel(settings.udp_channel.as_deref()) {
        Err((key, why)) => findings.error(key, why),
        Ok(name) if name.is_system() => {
            findings.error("udp_channel", "only the cluster itself publishes to '@system'");
        }
        Ok(_) => {}
    }
    let allowed = AllowedSenders::parse(&settings.udp_allow);
    let allowed = allowed.map_err(|why| findings.error("udp_allow", why)).unwrap_or_default();
    check_token(findings, "udp_token_file", settings.udp_token_file.as_deref());
    let token = settings.udp_token_file.as_deref().map(crate::node::token::read);
    if matches!(token, Some(Ok(token)) if TokenDigest::of_user(&token).is_none()) {
        let text =
            concat!("this is not the token of a user, such as ", advice!(user_add), " prints");
        findings.warn("udp_token_file", text);
    }
    let Some(address) = &settings.udp else {
        if settings.udp_channel.is_some() || !settings.udp_allow.is_empty() {
            findings.warn("udp", "not set, so no datagrams are taken: set it to HOST:PORT");
        }
        return;
    };
    if settings.udp_allow.is_empty() {
        let text = "datagrams carry no token, so `udp` needs the addresses or networks of its \
                    senders: set udp_allow, such as [\"127.0.0.1\", \"10.1.0.0/16\"]";
        findings.error("udp_allow", text);
    } else if is_remote(address) && allowed.allows_everybody() {
        findings.warn("udp_allow", format!("anyone who reaches {address} can publish"));
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Finding, Level, check_settings, load_settings};

    /// Only checked: nothing listens at these addresses.
    #[test]
    fn faults_of_adapter_settings_are_found() {
        use Level::{Error, Warn};
        let findings = |given: &'static str| {
            let pairs = given.split(' ').filter_map(|pair| pair.split_once('='));
            let flags: Vec<_> = pairs.map(|(key, text)| (key, text.to_string())).collect();
            check_settings(&load_settings(None, [], &flags).unwrap().settings)
        };
        for (given, level, key, wanted) in [
            ("quic=127.0.0.1", Error, "quic", "tls_cert_file"),
            ("quic=0.0.0.0", Error, "quic", "without a client_token_file"),
            ("rpc=0.0.0.0", Error, "rpc", "without a client_token_file"),
            ("rpc=0.0.0.0 insecure_bind=true", Warn, "rpc", "allowed by insecure_bind"),
            ("rpc=127.0.0.1:7400", Error, "rpc", "taken by 'listen'"),
            ("rpc=127.0.0.1:port", Error, "rpc", "write HOST:PORT"),
            ("quic=127.0.0.1:9 udp=127.0.0.1:9", Error, "udp", "taken by 'quic'"),
            ("http=0.0.0.0", Warn, "http", "the HTTP API is off"),
            ("http=0.0.0.0 insecure_bind=true", Warn, "http", "allowed by insecure_bind"),
            ("cors_allow=shop.example", Error, "cors_allow", "https://shop.example.com"),
            ("sqs_account=shop", Error, "sqs_account", "12 digits"),
            ("cors_allow=*", Error, "cors_allow", "set client_token_file"),
            ("webhook_allow=10.0.0.0/99", Error, "webhook_allow", "10.0.0.0/99"),
            ("webhook_ca_file=/nonexistent/ca.pem", Error, "webhook_ca_file", "ca.pem"),
            ("udp=127.0.0.1", Error, "udp_allow", "set udp_allow"),
            ("udp=127.0.0.1 udp_allow=*", Error, "udp_allow", "'*' is not an IP address"),
            ("udp=0.0.0.0 udp_allow=0.0.0.0/0", Warn, "udp_allow", "anyone who reaches"),
            ("udp_channel=logs", Warn, "udp", "no datagrams are taken"),
            ("udp_channel=a/b", Error, "udp_channel", "a/b"),
            ("udp_channel=@system", Error, "udp_channel", "only the cluster"),
            ("udp_token_file=/nonexistent/token", Error, "udp_token_file", "cannot read"),
        ] {
            let found = findings(given);
            let is_it =
                |f: &Finding| f.level == level && f.key == key && f.message.contains(wanted);
            assert!(found.iter().any(is_it), "{given}: {found:?}");
        }
        let found = findings("udp=127.0.0.1:7400 udp_allow=localhost webhook_allow=localhost");
        assert!(found.iter().all(|f| f.level == Level::Ok || f.key == "data_dir"), "{found:?}");
    }
}
