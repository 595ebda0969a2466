//! Forgeries for the invariants between clusters, which judge the traffic at the end of a run.

use aqueduct_chaos::global::judge::{ALL, judge};
use aqueduct_chaos::global::traffic::{Place, Published, Read, body};
use aqueduct_chaos::history::{Record, What};

use crate::history::records;

const ORIGIN: &str = "m1";
const DESTINATION: &str = "global";

/// Changes what the destination has stored.
type Forge = fn(&mut Read);

const FORGERIES: &[(&str, Forge)] = &[
    ("crossed-kept", |read| drop(read.places.remove(&body(ORIGIN, 0)))),
    ("crossed-not-back", |read| {
        let home = read.home;
        places(read, 0)[0].path.push(home);
    }),
    ("crossed-once", |read| store_at_the_end(read, 0)),
    ("crossed-nothing-invented", |read| store_at_the_end(read, u64::MAX)),
    ("crossed-in-order", |read| {
        let first = places(read, 0).clone();
        *places(read, 0) = std::mem::replace(places(read, 1), first);
    }),
];

fn places(read: &mut Read, number: u64) -> &mut Vec<Place> {
    read.places.entry(body(ORIGIN, number)).or_default()
}

fn store_at_the_end(read: &mut Read, number: u64) {
    let seq = read.places.len() as u64 + 1;
    let path = places(read, 0)[0].path.clone();
    places(read, number).push(Place { seq, path });
}

fn traffic(cluster: &str) -> (Published, Read) {
    let of_cluster = |record: Record| match record.what {
        What::Note { key, text, .. } if key == "traffic" && record.by == cluster => Some(text),
        _ => None,
    };
    let text = records("sim-global").into_iter().find_map(of_cluster).expect(cluster);
    serde_json::from_str(&text).unwrap()
}

#[test]
fn real_traffic_passes_and_its_forgeries_fail() {
    let (published, _) = traffic(ORIGIN);
    let (_, real) = traffic(DESTINATION);
    let broken = |read: &Read| -> Vec<String> {
        let violations = judge(ORIGIN, &published, DESTINATION, read, ALL);
        violations.into_iter().map(|violation| violation.invariant).collect()
    };
    assert_eq!(broken(&real), [""; 0]);
    for (invariant, forge) in FORGERIES {
        let mut forged = real.clone();
        forge(&mut forged);
        assert_eq!(broken(&forged), [*invariant]);
    }
}
