//! Decides whether a node in service is ready. A ready node takes part in its cluster, so a rolling
//! restart may go on to the next one.

use crate::core::consensus::{Member, Participation, ReplicaStatus};

/// A node that lags by more log entries than this is not ready.
const BEHIND_MAX: u64 = 10_000;

/// What readiness follows from.
pub struct Facts<'a> {
    pub own: &'a Member,
    pub status: &'a ReplicaStatus,
    pub participation: &'a Participation,
    /// Why there is no leader, once that is known.
    pub outage: Option<&'a str>,
}

/// Whether the node is ready; if not, the reason.
pub fn readiness(Facts { own, status, participation, outage }: Facts) -> Result<(), String> {
    if let Some(failure) = &status.failure {
        return Err(format!("failed: {failure}"));
    }
    // With large entries, a node can need a snapshot while it lags by fewer than `BEHIND_MAX`.
    if let Some(percent) = status.snapshots.receiving {
        return Err(format!("receiving a snapshot, {percent} %"));
    }
    let Some(missed_until) = participation.missed_until else {
        return Err(match outage {
            Some(why) => format!("no leader is known: {why}"),
            None => "no leader is known".into(),
        });
    };
    // Also count commits that the node has only heard of: it may be waiting for a snapshot.
    let committed = status.committed.max(status.committed_anywhere).max(missed_until);
    let behind = committed.saturating_sub(status.applied);
    if behind > BEHIND_MAX || status.applied < missed_until {
        return Err(format!("{behind} log entries behind"));
    }
    match participation.voters.iter().find(|voter| voter.id == own.id) {
        None => Err("not a voter yet".into()),
        // The leader may still be using the old address.
        Some(recorded) if recorded != own => {
            Err(format!("the cluster has not recorded this node's new address {}", own.peer_addr))
        }
        Some(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::consensus::{DiskSpace, Role, SnapshotCounts};
    use crate::core::storage::Damage;

    #[test]
    fn only_a_node_that_takes_part_is_ready() {
        let own = Member { peer_addr: "new:1".into(), ..Member::default() };
        type Change = fn(&mut ReplicaStatus, &mut Participation);
        let cases: [(Change, _); 8] = [
            (|_, _| (), Ok(())),
            (|s, _| s.snapshots.receiving = Some(29), Err("receiving a snapshot, 29 %")),
            (|_, p| p.missed_until = None, Err("no leader is known: the cause")),
            (|s, _| s.committed_anywhere += BEHIND_MAX, Err("10001 log entries behind")),
            (|_, p| p.missed_until = Some(8), Err("3 log entries behind")),
            (|s, _| s.failure = Some("disk gone".into()), Err("failed: disk gone")),
            (|_, p| p.voters.clear(), Err("not a voter yet")),
            (
                |_, p| p.voters[0].peer_addr = "old:1".into(),
                Err("the cluster has not recorded this node's new address new:1"),
            ),
        ];
        for (change, wanted) in cases {
            let mut status = ReplicaStatus {
                role: Role::Follower,
                term: 1,
                leader: None,
                tenure: None,
                applied: 5,
                committed: 6,
                committed_anywhere: 6,
                last_log: 5,
                purged: 0,
                snapshot_index: 0,
                log_bytes: 0,
                store_bytes: 0,
                scrubbed_bytes: 0,
                damage: Damage::default(),
                room: DiskSpace::default(),
                snapshots: SnapshotCounts::default(),
                failure: None,
            };
            let mut part = Participation { missed_until: Some(5), voters: vec![own.clone()] };
            change(&mut status, &mut part);
            let outage = Some("the cause");
            let facts = Facts { own: &own, status: &status, participation: &part, outage };
            assert_eq!(readiness(facts), wanted.map_err(str::to_string));
        }
    }
}
