//! The registry's limits and reviews, and what the log shows of a request. The decisions are tested
//! on a real cluster, in `tests/cluster`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::FutureExt;

use super::*;
use crate::types::{
    BridgeSpec, Code, Identity, MemberCluster, Name, Rejection, Rights, TokenDigest, User,
};
use crate::wire::SignedIn;
use crate::wire::admin::{AdminServiceRequest as Request, Target};

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn token(user: &str) -> TokenDigest {
    TokenDigest::of_new_user([user.len() as u8; 32]).1
}

fn user(user: &str, consume: &str, max_connections: Option<u32>) -> Principal {
    let mut rights = Rights::default();
    (rights.consume, rights.max_connections) = (consume.parse().unwrap(), max_connections);
    Principal::User(Arc::new(User::new(name(user), rights, token(user))))
}

fn client(principal: Principal) -> Client {
    let token = (principal != Principal::Root).then(|| token(principal.name().as_str()));
    let (name, addr, adapter) = ("test".into(), "here".into(), "tcp".into());
    Client { principal, token, sign_in: None, name, addr, adapter, via: None }
}

/// A client of user `ops` with a JWT, whose check fails once `has_expired` is set.
fn client_with_jwt(sub: &str, has_expired: &Arc<AtomicBool>) -> Client {
    let signed_in = SignedIn { user: name("ops"), identity: Identity::new("corp", sub, sub) };
    let internal = InternalTokens::default().issue(signed_in).unwrap();
    let (token, has_expired) = (Some(internal.digest), has_expired.clone());
    let sign_in = SignIn::verified(internal, std::time::Duration::MAX, move || {
        match has_expired.load(Ordering::Relaxed) {
            true => Err(Rejection::new(Code::Unauthorized, "expired")),
            false => Ok(()),
        }
    });
    Client { token, sign_in: Some(sign_in), ..client(user("ops", "", None)) }
}

#[test]
fn a_review_closes_a_connection_whose_jwt_has_ended_or_whose_user_is_gone() {
    let ops = Some(user("ops", "", None));
    for kind in [Kind::Data, Kind::Admin, Kind::Relay] {
        for (expires, principal, words) in [(true, &ops, "expired"), (false, &None, "user 'ops'")] {
            let (connections, has_expired) = (Connections::default(), Arc::default());
            let open =
                connections.register(client_with_jwt("ann", &has_expired), kind, 10).unwrap();
            connections.review(&|_| ops.clone(), &|_| None);
            assert_eq!(open.closed().now_or_never(), None);
            has_expired.store(expires, Ordering::Relaxed);
            connections.review(&|_| principal.clone(), &|_| None);
            let reason = open.closed().now_or_never().unwrap();
            assert!(
                reason.code == Code::Unauthorized && reason.message.contains(words),
                "{reason}"
            );
        }
    }
}

#[test]
fn a_record_names_the_identity_and_fits_whatever_its_characters() {
    let record = Record::new(Change::of_attach(&name("orders"), &name("billing")), None, None);
    let data = |sub: &str| record.data(&client_with_jwt(sub, &Arc::default()));
    let identity = serde_json::json!({ "issuer": "corp", "sub": "<ann>", "name": "<ann>" });
    assert_eq!(data("<ann>")["identity"], identity);
    assert_eq!(data("<ann>")["user"], "ops");
    assert!(data(&"\u{1}".repeat(9_000)).to_string().len() < 2_000);
    assert!(record.data(&client(Principal::Root)).get("identity").is_none());
}

#[test]
fn a_hint_suggests_no_more_rights_than_are_needed() {
    let ann = user("ann", "", None);
    let refusal = ann.decide(Need::Consume(&name("orders"), &name("billing"))).unwrap_err();
    assert!(refusal.hint.contains("--consume orders/billing`"), "{refusal:?}");
    assert_eq!(ann.decide(Need::Operator).unwrap_err().hint, "ask an operator to do this");
}

#[test]
fn a_user_gets_its_own_limit_or_half_of_the_node() {
    for (principal, most) in
        [(user("a", "", Some(2)), 2), (user("a", "", None), 5), (Principal::Root, 10)]
    {
        let connections = Connections::default();
        let open =
            |principal: &Principal| connections.register(client(principal.clone()), Kind::Data, 10);
        let mut held: Vec<_> = (0..10).map_while(|_| open(&principal).ok()).collect();
        assert_eq!(held.len(), most, "{principal}");
        assert!(open(&user("other", "", None)).is_ok());
        held.pop();
        assert!(open(&principal).is_ok(), "a closed connection frees its place");
    }
}

#[test]
fn the_last_connections_are_for_users_that_have_few() {
    for kind in [Kind::Data, Kind::Relay, Kind::Http] {
        let connections = Connections::default();
        connections.set_shared(true);
        let open =
            |principal: &Principal| connections.register(client(principal.clone()), kind, 100);
        let flood = |principal: Principal| -> Vec<_> {
            (0..100).map_while(|_| open(&principal).ok()).collect()
        };
        let held = [user("a", "", None), Principal::Root, user("b", "", None)].map(flood);
        assert_eq!(held.each_ref().map(Vec::len), [50, 40, 6], "{kind:?}");
        let refusal = open(&Principal::Root).unwrap_err();
        assert!(refusal.message.ends_with("user 'a' has the most: 50"), "{refusal}");
        assert!(open(&user("shop", "", None)).is_ok());
        assert!(connections.register(client(Principal::Root), Kind::Admin, 100).is_ok());
        drop(held);
        assert_eq!(connections.total(kind), 0);
    }
}

#[test]
fn a_review_closes_what_has_lost_a_right_or_its_token() {
    let (one, two) = (Some(user("a", "x", None)), Some(user("a", "x,y", None)));
    for (kind, reviews, closed) in [
        (Kind::Data, vec![one.clone()], None),
        (Kind::Data, vec![two.clone()], None),
        (Kind::Data, vec![Some(user("a", "y", None))], Some(Code::NotAllowed)),
        (Kind::Data, vec![two.clone(), one.clone()], Some(Code::NotAllowed)),
        (Kind::Data, vec![None], Some(Code::Unauthorized)),
        (Kind::Admin, vec![Some(user("a", "y", None))], None),
        (Kind::Admin, vec![None], Some(Code::Unauthorized)),
    ] {
        let connections = Connections::default();
        let open = connections.register(client(user("a", "x", None)), kind, 10).unwrap();
        let root = connections.register(client(Principal::Root), kind, 10).unwrap();
        for now in &reviews {
            connections.review(&|_| now.clone(), &|_| None);
        }
        let reason = open.closed().now_or_never().map(|reason| reason.code);
        assert_eq!(reason, closed, "{kind:?} {reviews:?}");
        assert_eq!(root.closed().now_or_never(), None);
    }
}

#[test]
fn the_log_shows_names_and_no_secret() {
    let wish = BridgeSpec { token: "secret".into(), ..BridgeSpec::default() };
    let target = Target::Proxy { channel: name("orders"), proxy: name("billing") };
    for (request, shown) in [
        (Request::DefineBridge { name: name("hq"), wish }, "DefineBridge name=hq"),
        (
            Request::RotateUser {
                name: name("a"),
                token: token("a"),
                overlap_ms: 5,
                validity: None,
            },
            "RotateUser name=a overlap_ms=5",
        ),
        (Request::Leave {}, "Leave"),
        (
            Request::CancelJobById {
                channel: name("q"),
                proxy: name("p"),
                id: "ann".into(),
                from: None,
            },
            "CancelJobById channel=q proxy=p",
        ),
        (
            Request::Purge {
                channel: name("q"),
                proxy: name("p"),
                filter: Some("id = 'ann'".into()),
                cursor: None,
            },
            "Purge channel=q proxy=p filter=(not shown)",
        ),
    ] {
        assert_eq!(summary(&request), shown);
    }
    let text = summary(&Request::Suspend { target, suspended: true });
    assert!(
        ["orders", "billing", "suspended=true"].iter().all(|part| text.contains(part)),
        "{text}"
    );
}

#[test]
fn a_record_that_is_too_large_keeps_its_user_and_its_short_values() {
    let change = Change::of_attach(&name("orders"), &name("billing"));
    let mut record = Record::new(change, None, None);
    record.new = serde_json::json!({ "filter": "x".repeat(9_000), "suspended": true });
    let data = record.data(&client(user("ann", "orders", None)));
    assert_eq!(data["new"], serde_json::json!({ "filter": "(too long)", "suspended": true }));
    assert_eq!(data["user"], "ann");
    assert_eq!(data["truncated"], true);
}

#[test]
fn a_member_gets_no_dead_letters_of_a_channel_that_it_was_not_given() {
    for (granted, channel, may) in [
        ("shop.*", "shop.dead", false),
        ("shop", "shop.dead", false),
        ("shop.*", "shop.eu.dead", true),
        ("shop.dead", "shop.dead", true),
        ("*", "shop.dead", true),
    ] {
        let member = MemberCluster {
            name: name("eu"),
            token: token("eu"),
            cluster: None,
            publish: Default::default(),
            consume: granted.parse().unwrap(),
        };
        let (channel, proxy) = (name(channel), name("reader"));
        let meets = Principal::Cluster(Arc::new(member)).meets(Need::Consume(&channel, &proxy));
        assert_eq!(meets, may, "{granted} {channel}");
    }
}
