//! Many proxies that each want other events.

use super::*;
use crate::core::machine::Batch;

/// Proxy `n` wants the events that [`wanted_by`] makes for it, by type or by filter.
fn selective(count: i64, by_type: bool) -> (Filtering, Vec<ProxyId>) {
    let mut rig = Filtering::new();
    let channel = rig.rig.cluster.read(default_channel);
    let proxies = (0..count).map(|n| {
        let types = match by_type {
            true => [format!("t{n}").parse().unwrap()].into_iter().collect(),
            false => subscription(&format!("n = {n}")),
        };
        let (name, start, qos) = (Name::new(format!("p{n}")).unwrap(), Start::All, Qos::default());
        let reply =
            rig.apply(Command::CreateProxy { channel, name, start, admin: None, qos, types });
        rig.poll();
        let Reply::ProxyReady { proxy, .. } = reply else { panic!("{reply:?}") };
        proxy
    });
    let proxies = proxies.collect();
    (rig, proxies)
}

fn wanted_by(n: i64) -> Event {
    let mut event = event(Some(n));
    event.header.kind = format!("t{n}");
    event
}

/// Publishes an event, and waits until the other proxies propose to settle it.
fn publish_and_pause(rig: &mut Filtering, n: i64) {
    rig.publish(&[wanted_by(n)]);
    rig.run();
    rig.rig.cluster.time().advance(limits::FILTER_PAUSE_MS);
    rig.poll();
}

#[test]
fn an_event_for_one_of_a_thousand_costs_few_bytes_of_log() {
    for by_type in [true, false] {
        let (mut rig, proxies) = selective(1000, by_type);
        for (seq, n) in (1..).zip([7, 500, 999]) {
            publish_and_pause(&mut rig, n);
            let bytes: usize =
                rig.proposals.iter().map(|(command, _)| Batch::command_bytes(command)).sum();
            assert!((1..100).contains(&bytes), "{bytes} bytes for event {seq}");
            rig.run();
            let waiting: Vec<_> = proxies.iter().filter(|id| rig.is_pending(**id, seq)).collect();
            assert_eq!(waiting, [&proxies[n as usize]]);
        }
        assert_eq!([0, 7].map(|n| rig.count(proxies[n], Outcome::Filtered)), [3, 2]);
    }
}

#[test]
fn a_proxy_that_changes_or_goes_meanwhile_holds_up_no_others() {
    for (by_type, is_deleted) in [(true, true), (true, false), (false, true), (false, false)] {
        let (mut rig, proxies) = selective(5, by_type);
        publish_and_pause(&mut rig, 0);
        assert!(
            rig.proposals.iter().any(|(command, _)| matches!(command, Command::SettleUnwanted(_)))
        );
        let (target, add) = (Target::Proxy(proxies[1]), vec!["t0".parse().unwrap()]);
        rig.apply(match (is_deleted, by_type) {
            (true, _) => Command::DeleteProxy { proxy: proxies[1] },
            (false, true) => Command::Subscribe { target, add, remove: Vec::new() },
            (false, false) => Command::SetFilter { target, filter: Some("n = 0".into()) },
        });
        rig.run();
        let pending: Vec<bool> = proxies.iter().map(|id| rig.is_pending(*id, 1)).collect();
        assert_eq!(pending, [true, !is_deleted, false, false, false]);
    }
}

#[test]
fn a_channel_names_the_proxies_behind_its_latest_definitions() {
    let (mut rig, proxies) = selective(300, false);
    let cluster = rig.rig.cluster.clone();
    let id = cluster.read(default_channel);
    let since =
        |known| cluster.read(|machine| machine.channel(id).unwrap().redefined_proxies(known));
    let count = cluster.read(|machine| machine.channel(id).unwrap().definitions());
    assert_eq!((since(count - 2), since(0)), (Some(proxies[298..].to_vec()), None));
    rig.set_filter(proxies[4], None);
    rig.apply(Command::DeleteProxy { proxy: proxies[5] });
    assert_eq!(since(count), Some(proxies[4..6].to_vec()));
}
