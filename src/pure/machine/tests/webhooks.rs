//! Webhooks where scripts do not reach: their limit, the hash, snapshots and restores.

use super::batch;
use super::filters::{PROXY, World};
use super::random_webhooks::{create, secret, url};
use crate::machine::{Command, Machine, Reply, WEBHOOKS_MAX, WebhookUpdate};
use crate::types::{ChannelId, ClusterId, Code, Name, Timestamp, Webhook, WebhookMode};

const CHANNEL: ChannelId = ChannelId(2);

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn webhook() -> Webhook {
    Webhook::new(url(0), secret(0), name("root"))
}

fn update() -> WebhookUpdate {
    WebhookUpdate { url: Some(url(0)), secret: Some(secret(0)), mode: None, owner: name("root") }
}

fn set(update: WebhookUpdate) -> Command {
    Command::SetWebhook { proxy: PROXY, update: Box::new(update) }
}

#[test]
fn the_number_of_webhooks_is_limited() {
    let mut world = World::new(None);
    let nth = |n: usize| create(CHANNEL, name(&format!("w{n}")), webhook());
    world.apply(set(update())).unwrap();
    (1..WEBHOOKS_MAX).for_each(|n| drop(world.apply(nth(n)).unwrap()));
    assert_eq!(world.apply(nth(0)), Err(Code::NotAllowed));
    assert_eq!(world.machine.all_proxies().count(), WEBHOOKS_MAX, "no proxy is left behind");
    assert!(world.apply(nth(1)).and(world.apply(set(update()))).is_ok(), "a repeat needs no room");
    world.apply(Command::RemoveWebhook { proxy: PROXY }).unwrap();
    assert!(matches!(world.apply(nth(0)), Ok(Reply::ProxyReady { created: true, .. })));
    assert_eq!(world.apply(set(update())), Err(Code::NotAllowed));
}

#[test]
fn the_proxies_of_bridges_and_unnamed_consumers_have_no_webhook() {
    let mut world = World::new(None);
    for reserved in [name("bridge.hq"), Name::own(7, 1)] {
        assert_eq!(world.apply(create(CHANNEL, reserved, webhook())), Err(Code::NotAllowed));
    }
}

#[test]
fn every_part_of_a_webhook_is_hashed() {
    let updates = [
        update(),
        WebhookUpdate { url: Some(url(1)), ..update() },
        WebhookUpdate { secret: Some(secret(1)), ..update() },
        WebhookUpdate { mode: Some(WebhookMode::Binary), ..update() },
        WebhookUpdate { owner: name("ann"), ..update() },
    ];
    let hash = |update: &WebhookUpdate| {
        let mut world = World::new(None);
        world.apply(set(update.clone())).unwrap();
        world.machine.hash()
    };
    let hashes: std::collections::BTreeSet<u64> = updates.iter().map(hash).collect();
    assert_eq!(hashes.len(), updates.len());
}

#[test]
fn only_a_state_with_a_webhook_needs_snapshot_version_11() {
    let mut world = World::new(None);
    let version = |world: &World| world.machine.encode()[4];
    world.apply(Command::RemoveWebhook { proxy: PROXY }).unwrap_err();
    assert_eq!(version(&world), 5);
    world.apply(set(update())).unwrap();
    assert_eq!(version(&world), 11);
    world.apply(Command::RemoveWebhook { proxy: PROXY }).unwrap();
    assert_eq!(version(&world), 10);
}

#[test]
fn a_restored_cluster_has_the_webhooks_of_its_backup() {
    let mut world = World::new(None);
    world.apply(set(update())).unwrap();
    world.machine.renumber_proxies(ClusterId(9));
    let restored = Machine::decode(&world.machine.encode()).unwrap();
    let found: Vec<_> =
        restored.webhooks().map(|(proxy, webhook)| (proxy.name(), &**webhook)).collect();
    assert_eq!(found, [(&name("p"), &webhook())]);
    assert!(restored.proxy(PROXY).is_none());
}

#[test]
fn debug_output_has_no_credentials() {
    let mut machine = World::new(None).machine;
    let batch = batch(machine.tenure(), Timestamp(0), vec![set(update())]);
    machine.apply_batch(9, &batch);
    let text = format!("{batch:?} {machine:?}");
    assert!(text.contains("shop.test"), "{text}");
    assert!(["whsec_", "me:pw", "token=t"].iter().all(|hidden| !text.contains(hidden)), "{text}");
}
