//! What `oidc_file` may say, and how its faults are reported.

use super::super::OidcSettings;
use super::super::limits::ISSUERS_MAX;
use super::{CONSOLE, HOUR, file, file_setting, parsed};
use crate::types::limits::SETTINGS_BYTES_MAX;

const URL: &str = "https://issuer.test";

#[test]
fn settings_have_their_defaults_and_a_file_may_have_no_issuer() {
    let settings = parsed(&file(URL, CONSOLE));
    let (issuer, console) = (&settings.issuers[0], settings.issuers[0].console.as_ref().unwrap());
    assert_eq!(issuer.max_lifetime, 24 * HOUR);
    assert_eq!(console.scopes, ["openid", "profile", "email"]);
    assert_eq!(console.redirect_url.as_str(), "https://console.test");
    assert_eq!(parsed("# None yet.\n"), OidcSettings::default());
}

#[test]
fn discovery_needs_https_or_loopback_and_ignores_a_final_slash() {
    for url in ["https://issuer.test/a/", "http://localhost:81", "http://[::1]", "http://127.0.0.1"]
    {
        let found = parsed(&file(url, "")).issuers[0].discovery_url().unwrap();
        let base = url.trim_end_matches('/');
        assert_eq!(found.as_str(), format!("{base}/.well-known/openid-configuration"));
    }
    parsed(&file("kubernetes/serviceaccount", "jwks_url = 'https://keys.test'"));
}

#[test]
fn a_file_that_windows_has_saved_means_the_same() {
    let text = format!("\u{feff}{}", file(URL, CONSOLE).replace('\n', "\r\n"));
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for bytes in [text.as_bytes(), &utf16] {
        assert_eq!(OidcSettings::parse(bytes), Ok(parsed(&file(URL, CONSOLE))));
    }
}

#[test]
fn each_fault_is_reported_with_its_place_and_without_a_secret() {
    let good = file(URL, "");
    let (changed, with) = (|old: &str, new: &str| good.replace(old, new), |more| file(URL, more));
    let numbered = |n: usize| file(&format!("{URL}/{n}"), "").replace("corp", &format!("corp{n}"));
    let wrong_client = CONSOLE.replace("'aqueduct'", "'console'");
    let (no_openid, secret) =
        (format!("{CONSOLE}scopes = []"), format!("{CONSOLE}secret = 's3cr3t'"));
    for (text, cause) in [
        (changed("[[issuer]]", "[[issuers]]"), "line 1: unknown field `issuers`"),
        (changed("[[issuer]]", "[issuer]"), "the name of a table in [[ ]]"),
        (changed("['other', 'aqueduct']", "'aqueduct'"), "line 4: invalid type"),
        (changed("name = 'corp'\n", ""), "missing field `name`"),
        (changed("'corp'", "'my corp'"), "issuer 'my corp': name"),
        (changed("'corp'", "corp"), "line 2: "),
        (changed("https", "http"), "only for loopback"),
        (changed("https://", ""), "a whole URL"),
        (changed("https://", "https://me:s3cr3t@"), "no user or password"),
        (changed(".test", ".test/.well-known/openid-configuration"), "exactly the claim `iss`"),
        (changed("['other', 'aqueduct']", "[]"), "`audiences` needs"),
        (changed("'other'", "''"), "`audiences` needs"),
        (changed("user = 'ops'", "user = 'Root'"), "line 5: no rule may name root"),
        (changed("user = 'ops'", "user = 'a b'"), "the user of a rule is invalid"),
        (changed("groups = 'ops'", ""), "`when` is empty"),
        (changed("groups = 'ops'", "realm = {}"), "`realm` is empty"),
        (changed("groups = 'ops'", "groups = ''"), "`groups` is empty"),
        (changed("groups = 'ops'", "groups = ['a']"), "one rule for each value"),
        (changed("groups = 'ops'", "version = 1.0"), "needs quotes"),
        (changed("when = { groups = 'ops' }, ", ""), "missing field `when`"),
        (with("max_lifetime = 3600"), "with a unit"),
        (with("max_lifetime = 'long'"), "not a duration"),
        (with("max_lifetime = '0s'"), "is zero"),
        (with("jwks_url = 'http://keys.test'"), "only for loopback"),
        (with("bearer_file = 'token'"), "only to `jwks_url`"),
        (file(URL, &wrong_client), "add it to `audiences`"),
        (file(URL, &no_openid), "add \"openid\""),
        (file(URL, &secret), "line 9: unknown field `secret`"),
        (good.repeat(2), "the same name"),
        (format!("{good}{}", changed("corp", "second")), "the same url"),
        (format!("{}{CONSOLE}{}{CONSOLE}", numbered(1), numbered(2)), "keep one"),
        ((0..=ISSUERS_MAX).map(numbered).collect(), "more than 32 issuers"),
        ("#".repeat(SETTINGS_BYTES_MAX + 1), "larger than 64 KiB"),
        ("a\0".into(), "save the file as UTF-8"),
    ] {
        let fault = OidcSettings::parse(text.as_bytes()).expect_err(cause);
        assert!(fault.contains(cause) && !fault.contains("s3cr3t"), "{cause}: {fault}");
    }
}

#[test]
fn the_files_that_an_issuer_names_are_checked_when_it_is_read() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("oidc.toml");
    assert!(OidcSettings::read(&path).unwrap_err().starts_with("cannot read"));
    for (before, setting, contents) in [
        ("", "ca_file", "no certificate"),
        ("jwks_url = 'https://keys.test'\n", "bearer_file", "two\nlines"),
        (CONSOLE, "client_secret_file", "\n"),
    ] {
        let more = format!("{before}{}", file_setting(dir.path(), setting, contents));
        std::fs::write(&path, file(URL, &more)).unwrap();
        let fault = OidcSettings::read(&path).unwrap_err();
        assert!(fault.contains("oidc.toml: issuer 'corp': ") && fault.contains(setting), "{fault}");
    }
}
