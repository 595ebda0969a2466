//! Which tokens pass, and as whom.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use proptest::prelude::*;
use serde_json::json;

use super::super::fuzz::check_oidc;
use super::super::limits::LEEWAY;
use super::super::{Issuers, Verified, is_jwt, now, rules};
use super::mock::{KEYS, Mock, Signer, encode};
use super::{HOUR, Node, assert_refused, claims, file, parsed, valid_token};
use crate::types::limits::JWT_BYTES_MAX;
use crate::types::{Code, Identity};

/// The modulus of an RSA key whose private half was discarded. ring cannot generate one.
const RSA_MODULUS: &str = "\
    3RkMY9eAUxnSS2yHfwM5sP1VyOyhhVRizCHwLfZPstNVuHhRTQEM-nsaEfjb_xYxbleYFi0TXlBn4QWWoMlsXmcsrr76\
    3UiJx3nABQRNDu6-ATrra8Tlm1ROKMKBVgI0SZxwvxguf6Cl9-jJ1pi-44ndxXtkB9spI7wdMZv_vK6J4DsGzko0JxwR\
    kY5BRMziuWiv0PAxcP8OdOx9Nv9Yk0amiwBq-hOtmRWLtOh4_MyrhK2G2sQSZBibt6YEC-seZPOHGe3_eF0PWYCY4tyA\
    OhoBjmAzfey63pbppW4_PeAAbwCtVAmuZtEfC0bM2_2YjlLjMS4oNEEieG6Sx0UuEw";
/// Signed with that key by OpenSSL, for `https://issuer.test`. It expires in 2100.
const RSA_TOKEN: &str = "\
    eyJhbGciOiJSUzI1NiIsImtpZCI6InJzYSJ9.eyJpc3MiOiJodHRwczovL2lzc3Vlci50ZXN0IiwiYXVkIjoiYXF1ZWR\
    1Y3QiLCJzdWIiOiJhZGEiLCJleHAiOjQxMDI0NDQ4MDAsImdyb3VwcyI6WyJvcHMiXX0.dV-VMTqcETgjL8qbGkajdKR\
    thqy5RQUNBAR02dK2M6tiCyNvA5fIzXNH4lm_cTh161bK47ZOUZ-hbAlWgorJN-VBbeU0kjG45fzz17rPemHtgTwh5Qs\
    Jw7r16lLHyQ5dJzE_0Ku1bOKGkkbXWZbBDjKoOL21cjdSW2otBeY3PM1lZ7Ipm8cpSydH5pYGg2EmJ2gAJc6Kl4vyVL1\
    mPGYsB6svuOysA1My5a9LjLsk3PVioQZXi5FQq5x92lJJVQbZOc_xWhfYU9IGYEHbjklIabKpEzcGfVxlStHjUQtj3sV\
    McyWk991f37c4qQ_XvOFAC4Cs4uBeEKCjNgNQfqb1RQ";

#[test]
fn only_three_parts_that_begin_with_an_object_are_a_jwt() {
    for header in ["{\"alg\":\"RS256\"}", "{ }", "{\n}"] {
        assert!(is_jwt(&format!("{}.e30.", encode(header))), "{header}");
    }
    for token in ["", "aqu_0123", "a.b.c", "eyJ.b", "eyJ.b.c.d.e"] {
        assert!(!is_jwt(token), "{token}");
    }
}

#[tokio::test]
async fn a_valid_token_gives_its_user_identity_and_end() {
    let mock = Mock::start().await;
    let node = Node::start(&file(&mock.url, "name_claim = 'email'")).await;
    let given = claims(&mock, json!({"email": "ada@example.com", "aud": ["x", "aqueduct"]}));
    let verified = node.verify(&mock.signer.sign(&given)).await.unwrap();
    assert_eq!(verified.user.as_str(), "ops");
    assert_eq!(verified.identity, Identity::new("corp", "ada", "ada@example.com"));
    assert_eq!(given["exp"], (verified.expires - LEEWAY).as_secs());
    assert_eq!(node.issuers.check_trust(&verified), Ok(()));
    assert_eq!(node.verify(&valid_token(&mock)).await.unwrap().identity.name, "ada");

    let expired = Verified { expires: now(), ..verified };
    let cause = "the JWT of 'ada@example.com' expired";
    assert_refused(node.issuers.check_trust(&expired), Code::Unauthorized, cause);
    let old = claims(&mock, json!({"email": "ada@example.com", "exp": 1}));
    assert_refused(node.verify(&mock.signer.sign(&old)).await, Code::Unauthorized, cause);
    assert_refused(Issuers::none().verify(&valid_token(&mock)).await, Code::Unauthorized, "trust");
}

#[tokio::test]
async fn clocks_may_differ_by_the_leeway_and_times_may_have_fractions() {
    let mock = Mock::start().await;
    let node = Node::start(&file(&mock.url, "max_lifetime = '1h'")).await;
    let now = now().as_secs();
    for changes in [
        json!({"exp": now - 10}),
        json!({"nbf": now + 50}),
        json!({"exp": now + HOUR.as_secs() + 50}),
        json!({"exp": now as f64 + 100.5}),
    ] {
        node.verify(&mock.signer.sign(&claims(&mock, changes))).await.unwrap();
    }
}

#[tokio::test]
async fn a_bad_token_is_refused_with_its_cause_and_causes_no_fetch() {
    let mock = Mock::start().await;
    let node = Node::start(&file(&mock.url, "")).await;
    let (good, now) = (claims(&mock, json!({})), now().as_secs());
    let with = |changes| mock.signer.sign(&claims(&mock, changes));
    let by = |alg: &str| mock.signer.sign_as(&json!({"alg": alg, "kid": "first"}), &good);
    let (token, stranger) = (valid_token(&mock), Signer::new("first"));
    let (signed, signature) = token.rsplit_once('.').unwrap();
    let header = signed.split_once('.').unwrap().0;
    let other_claims = encode(claims(&mock, json!({"sub": "eve"})).to_string());
    let keys_url = format!("{}{KEYS}", mock.url);
    let own_key = json!({"alg": "ES256", "kid": "first", "jwk": stranger.jwk(), "jku": keys_url});
    let critical = json!({"alg": "ES256", "kid": "first", "crit": ["x"], "x": 1});
    for (token, cause) in [
        (by("none"), "`none`"),
        (by("HS256"), "algorithm HS256"),
        (by("PS256"), "algorithm PS256"),
        (by("RS256"), "its key's is ES256"),
        (stranger.sign(&good), "signature"),
        (stranger.sign_as(&own_key, &good), "signature"),
        (format!("{signed}."), "signature"),
        (format!("{header}.{other_claims}.{signature}"), "signature"),
        (format!("{signed}.!"), "malformed"),
        (format!("{header}.{}.{signature}", encode("[1]")), "malformed"),
        (signed.into(), "malformed"),
        (mock.signer.sign_as(&critical, &good), "malformed"),
        (with(json!({"iss": format!("{}/", mock.url)})), "does not trust"),
        (with(json!({"iss": "a\nb"})), "issuer 'a\\nb'"),
        (with(json!({"iss": [mock.url]})), "claim `iss`"),
        (with(json!({"iss": null})), "claim `iss`"),
        (with(json!({"aud": "shop"})), "audience 'shop'"),
        (with(json!({"aud": ["a", "b"]})), "audience 'a, b'"),
        (with(json!({"aud": []})), "audience ''"),
        (with(json!({"aud": null})), "claim `aud`"),
        (with(json!({"sub": null})), "claim `sub`"),
        (with(json!({"sub": ""})), "claim `sub`"),
        (with(json!({"sub": "x".repeat(513)})), "`sub` is longer"),
        (with(json!({"exp": null})), "claim `exp`"),
        (with(json!({"exp": "tomorrow"})), "claim `exp`"),
        (with(json!({"exp": -1})), "claim `exp`"),
        (with(json!({"exp": 1e300})), "claim `exp`"),
        (with(json!({"exp": now - 61})), "of 'ada' expired 1m"),
        (with(json!({"exp": now + 25 * HOUR.as_secs()})), "`max_lifetime`"),
        (with(json!({"exp": i64::MAX})), "`max_lifetime`"),
        (with(json!({"nbf": now + 600})), "not valid yet"),
        (with(json!({"nbf": "now"})), "claim `nbf`"),
        (with(json!({"groups": ["dev"]})), "no rule"),
        (with(json!({"padding": "x".repeat(JWT_BYTES_MAX)})), "the limit is 16384"),
    ] {
        assert_refused(node.verify(&token).await, Code::Unauthorized, cause);
    }
    assert_eq!(mock.requests(KEYS).len(), 1);
}

#[tokio::test]
async fn an_rsa_key_verifies_rs256_also_with_a_leading_zero() {
    let mock = Mock::start().await;
    let more = format!("jwks_url = '{}{KEYS}'\nmax_lifetime = '40000d'", mock.url);
    let node = Node::start(&file("https://issuer.test", &more)).await;
    let modulus = BASE64_URL_SAFE_NO_PAD.decode(RSA_MODULUS).unwrap();
    for n in [encode(&modulus), encode([vec![0], modulus.clone()].concat())] {
        // A key of another kind with the same id comes both before and after it.
        let namesake = Signer::new("rsa").jwk();
        let rsa = json!({"kty": "RSA", "kid": "rsa", "n": n, "e": "AQAB"});
        mock.publish(&[namesake.clone(), rsa, namesake]);
        assert_eq!(node.fetch().await, None);
        assert_eq!(node.verify(RSA_TOKEN).await.unwrap().identity.sub, "ada");
        let forged = format!("{}.{}", RSA_TOKEN.rsplit_once('.').unwrap().0, encode([1; 256]));
        assert_refused(node.verify(&forged).await, Code::Unauthorized, "signature");
    }
}

#[tokio::test]
async fn unusable_keys_are_skipped_and_a_token_without_kid_needs_a_single_key() {
    let mock = Mock::start().await;
    let with = |field: &str, value: &str| {
        let mut jwk = Signer::new("skipped").jwk();
        jwk[field] = value.into();
        jwk
    };
    let secret = json!({"kty": "oct", "k": "c2VjcmV0"});
    let skipped = [with("use", "enc"), with("crv", "P-384"), with("x", "!"), secret, json!(7)];
    mock.publish(&[skipped.as_slice(), &[mock.signer.jwk()]].concat());
    let node = Node::start(&file(&mock.url, "")).await;
    assert_eq!(node.issuers.list()[0].published().unwrap().keys.count(), 1);
    let token = mock.signer.sign_as(&json!({"alg": "ES256"}), &claims(&mock, json!({})));
    node.verify(&token).await.unwrap();

    mock.publish(&[mock.signer.jwk(), Signer::new("second").jwk()]);
    node.fetch().await;
    assert_refused(node.verify(&token).await, Code::Unauthorized, "without `kid`");
}

#[test]
fn the_first_rule_whose_claims_all_match_names_the_user() {
    let settings = parsed(
        r#"[[issuer]]
        name = "corp"
        url = "https://issuer.test"
        audiences = ["aqueduct"]
        rules = [
          { when = { email = "ada@example.com" }, user = "ada" },
          { when = { groups = "ops", level = 2, staff = true }, user = "senior" },
          { when = { groups = "ops" }, user = "ops" },
          { when = { "kubernetes.io".namespace = "shop" }, user = "shop" },
          { when = { realm_access.roles = "audit" }, user = "audit" },
        ]"#,
    );
    for (claims, user) in [
        (json!({"email": "ada@example.com", "email_verified": true, "groups": "ops"}), Some("ada")),
        (json!({"email": "ada@example.com", "email_verified": false}), None),
        (json!({"email": "ada@example.com", "email_verified": "false"}), None),
        (json!({"email": "ada@example.com", "groups": "ops"}), Some("ops")),
        (json!({"groups": ["a", "ops"], "level": 2, "staff": true}), Some("senior")),
        (json!({"groups": ["ops"], "level": "2", "staff": true}), Some("ops")),
        (json!({"groups": ["devops", "Ops"]}), None),
        (json!({"groups": "dev ops"}), None),
        (json!({"kubernetes.io": {"namespace": "shop"}}), Some("shop")),
        (json!({"realm_access": {"roles": ["a", "audit"]}}), Some("audit")),
        (json!({"realm_access": "audit", "roles": "audit"}), None),
        (json!({}), None),
    ] {
        let found = rules::user_of(&settings.issuers[0].rules, claims.as_object().unwrap());
        assert_eq!(found.map(|name| name.as_str()), user, "{claims}");
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_damage_to_a_token_or_its_keys_panics(at in 0..700_usize, byte in any::<u8>()) {
        let key = json!({"kty": "RSA", "kid": "rsa", "n": encode([0xff; 256]), "e": "AQAB"});
        let mut input = format!("{RSA_TOKEN}\n{}", json!({"keys": [key]})).into_bytes();
        input[at] = byte;
        check_oidc(&input);
    }
}
