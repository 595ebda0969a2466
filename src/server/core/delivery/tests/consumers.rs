//! The listing of consumers by session.

use super::super::{ConsumerSource, Outbox, start};
use super::*;

#[tokio::test]
async fn a_listing_of_several_pages_counts_everything_once() {
    let mut rig = Rig::new();
    let channel = rig.cluster.read(default_channel);
    let proxies: Vec<ProxyId> =
        (0..30).map(|n| rig.named_proxy(&format!("p{n}"), Qos::default())).collect();
    rig.publish(&["a"; 1000]);
    let handle = start(rig.cluster.clone(), rig.cluster.time());
    let sessions = [(); 3].map(|()| handle.connect(Outbox::default()));
    let attach = async |session: usize, number: usize, attachment, events| {
        let consumer = ConsumerId { session: sessions[session].id(), handle: number as u32 };
        let (member, mode) = (ConsumerIdentity::default(), Mode::Push { events, bytes: 1 << 20 });
        handle
            .ask(Request::Attach { consumer, attachment, mode, member, dead_letters: false })
            .await;
    };
    for (number, proxy) in proxies.iter().enumerate() {
        attach(0, number, Attachment::Durable(*proxy), 900).await;
    }
    let in_flight = async {
        while handle
            .stats(proxies.clone())
            .await
            .proxies
            .values()
            .any(|proxy| proxy.in_flight < 900)
        {}
    };
    tokio::time::timeout(std::time::Duration::from_secs(60), in_flight).await.unwrap();
    let types = crate::types::Subscription::default();
    let plain = Attachment::Volatile { channel, next_seq: 1001, types, resumes: None };
    let idle = rig.named_proxy("idle", Qos::default());
    attach(1, 0, plain, 1).await;
    for number in 1..5 {
        attach(1, number, Attachment::Durable(idle), 1).await;
    }

    let listing = handle.consumers(2).await;
    let counts: Vec<_> =
        listing.values().map(|session| (session.count, session.in_flight)).collect();
    assert_eq!(counts, [(30, 27_000), (5, 0)]);
    let listed = |n: usize| listing[&sessions[n].id()].listed.values().copied().collect::<Vec<_>>();
    assert_eq!(listed(0), [0, 1].map(|n| (ConsumerSource::Proxy(proxies[n]), 900)));
    assert_eq!(
        listed(1),
        [(ConsumerSource::Channel(channel), 0), (ConsumerSource::Proxy(idle), 0)]
    );
}

#[test]
fn a_page_of_consumers_ends_before_the_next() {
    let mut rig = Rig::new();
    let proxy = rig.proxy(Qos::default());
    (1..=3).for_each(|session| rig.attach(session, Attachment::Durable(proxy), PUSH));
    let id = |session| ConsumerId { session: SessionId(session), handle: 7 };
    for (first, sessions, next) in [(0, vec![1, 2], Some(id(3))), (3, vec![3], None)] {
        let page = rig.driver.consumer_page(id(first), 2);
        let found: Vec<u64> = page.items.iter().map(|(consumer, _)| consumer.session.0).collect();
        assert_eq!((found, page.next), (sessions, next));
    }
}
