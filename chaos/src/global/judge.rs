//! Cross-cluster invariants, checked for each supplier and each cluster that its events reach.
//!
//! ```text
//! crossed-kept              an event acknowledged in one cluster is in all of them
//! crossed-not-back          no event returns to a cluster that it has passed through
//! crossed-once              an event is stored once in each channel
//! crossed-in-order          a supplier's events are stored in publish order
//! crossed-nothing-invented  every stored event was published and meant for that cluster
//! ```

use std::collections::BTreeSet;

use super::traffic::{Published, Read, body};
use crate::verdict::Violation;

/// The most events that one violation lists.
const NAMED: usize = 5;

/// Selects, by number, the events of a supplier that should reach a cluster.
pub type Wanted<'a> = &'a dyn Fn(u64) -> bool;

/// Selects all events.
pub const ALL: Wanted = &|_| true;

/// Events of `published` that were acknowledged and wanted, and are not in `read`.
pub fn missing(cluster: &str, published: &Published, read: &Read, wanted: Wanted) -> Vec<String> {
    let acked = published.acked.iter().filter(|number| wanted(**number));
    let bodies = acked.map(|number| body(cluster, *number));
    bodies.filter(|body| !read.places.contains_key(body)).collect()
}

/// Checks the events published in `origin` against those read in `place`.
pub fn judge(
    origin: &str,
    published: &Published,
    place: &str,
    read: &Read,
    wanted: Wanted,
) -> Vec<Violation> {
    let mut broken = Vec::new();
    let mut say = |invariant: &str, what: Vec<String>| {
        if !what.is_empty() {
            let named = what.iter().take(NAMED).cloned().collect::<Vec<_>>().join(", ");
            let detail = format!("{} in {place}, such as: {named}", what.len());
            broken.push(Violation { invariant: invariant.into(), at: 0, detail });
        }
    };
    say("crossed-kept", missing(origin, published, read, wanted));
    let known = published.acked.iter().chain(&published.unknown).copied();
    let known = known.filter(|number| wanted(*number));
    let mut numbers: Vec<u64> = known.collect();
    numbers.sort_unstable();
    let bodies: BTreeSet<String> = numbers.iter().map(|number| body(origin, *number)).collect();
    let prefix = format!("{origin} ");
    let own = || read.places.iter().filter(|(body, _)| body.starts_with(&prefix));
    let back = own().filter(|(_, places)| places.iter().any(|at| at.path.contains(&read.home)));
    say("crossed-not-back", back.map(|(body, places)| format!("{body} at {places:?}")).collect());
    let doubled = own().filter(|(_, places)| places.len() > 1);
    say("crossed-once", doubled.map(|(body, places)| format!("{body} at {places:?}")).collect());
    let invented = own().filter(|(body, _)| !bodies.contains(*body));
    say("crossed-nothing-invented", invented.map(|(body, _)| body.clone()).collect());
    let placed = numbers.iter().filter_map(|number| {
        let body = body(origin, *number);
        let first = read.places.get(&body)?.first()?.seq;
        Some((first, body))
    });
    let placed: Vec<_> = placed.collect();
    let turned = placed.windows(2).filter(|pair| pair[0].0 > pair[1].0);
    say(
        "crossed-in-order",
        turned.map(|pair| format!("{} after {}", pair[0].1, pair[1].1)).collect(),
    );
    broken
}

#[cfg(test)]
mod tests {
    use aqueduct::types::ClusterId;

    use super::super::traffic::Place;
    use super::*;

    #[test]
    fn each_invariant_can_be_broken() {
        let published = Published { acked: vec![0, 1, 3], unknown: vec![2], refused: 1 };
        let read_of = |read: &[(&str, &[u64])], path: &[u64]| {
            let path: Vec<ClusterId> = path.iter().copied().map(ClusterId).collect();
            let place = |seq: &u64| Place { seq: *seq, path: path.clone() };
            let places = |(body, at): &(&str, &[u64])| {
                (body.to_string(), at.iter().map(place).collect::<Vec<_>>())
            };
            Read { home: ClusterId(2), places: read.iter().map(places).collect() }
        };
        let judged_if = |read: &Read, wanted: Wanted| {
            let broken = judge("north", &published, "south", read, wanted);
            broken.into_iter().map(|violation| violation.invariant).collect::<Vec<_>>()
        };
        let judged = |read: &[(&str, &[u64])]| judged_if(&read_of(read, &[1, 3]), ALL);
        let good: &[(&str, &[u64])] = &[("north 0", &[4]), ("north 1", &[5]), ("north 3", &[9])];
        assert_eq!(judged(good), [""; 0]);
        assert_eq!(judged(&[good, &[("north 2", &[6]), ("south 7", &[1, 2])]].concat()), [""; 0]);
        assert_eq!(judged(&good[1..]), ["crossed-kept"]);
        assert_eq!(judged(&[good, &[("north 3", &[9, 12])]].concat()), ["crossed-once"]);
        assert_eq!(judged(&[good, &[("north 8", &[12])]].concat()), ["crossed-nothing-invented"]);
        assert_eq!(judged(&[good, &[("north 1", &[10])]].concat()), ["crossed-in-order"]);
        assert_eq!(judged_if(&read_of(good, &[1, 2, 3]), ALL), ["crossed-not-back"]);
        assert_eq!(judged_if(&read_of(&good[1..], &[1]), &|number| number > 0), [""; 0]);
        let unwanted = judged_if(&read_of(good, &[1]), &|number| number > 0);
        assert_eq!(unwanted, ["crossed-nothing-invented"]);
    }
}
