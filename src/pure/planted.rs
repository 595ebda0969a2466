//! Deliberate bugs that prove that the checks can fail; `scripts/mutants` tries each.
//!
//! They exist only in builds with the feature `planted-bugs`, and at most one is active in a
//! process: the one named by the environment variable `AQUEDUCT_PLANTED` or chosen by `plant`. In
//! other builds [`planted`] is a constant `false`, so the guarded code is compiled out.
//!
//! Each bug is a statement of its own, such as `if planted(Bug::X) { return; }`, and never a term
//! inside the condition that it breaks. Its description is the mistaken reasoning that could lead
//! to it.

macro_rules! bugs {
    ($($bug:ident, $name:literal, $shows:expr, $mistake:literal, $caught:literal;)*) => {
        /// A planted bug: what its author got wrong, and what should find it.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Bug {
            $(
                #[doc = $mistake]
                #[doc = concat!(" Found by: ", $caught, ".")]
                $bug,
            )*
        }

        impl Bug {
            /// All of them.
            pub const ALL: &[Bug] = &[$(Bug::$bug),*];

            /// Its name in `AQUEDUCT_PLANTED`.
            pub const fn name(self) -> &'static str {
                match self { $(Bug::$bug => $name,)* }
            }

            /// What its author got wrong.
            pub const fn mistake(self) -> &'static str {
                match self { $(Bug::$bug => $mistake,)* }
            }

            /// The property that it violates.
            pub const fn caught_by(self) -> &'static str {
                match self { $(Bug::$bug => $caught,)* }
            }

            /// The kind of check that finds it.
            pub const fn shows(self) -> Shows {
                match self { $(Bug::$bug => $shows,)* }
            }
        }
    };
}

/// The kind of check that finds a planted bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shows {
    /// In simulated clusters.
    Simulation,
    /// In simulated clusters that exchange events.
    World,
    /// Only in real processes on real disks: in this scenario.
    Scenario(&'static str),
    /// Only in a history too rare to wait for: in this test of the library, which plays it.
    Test(&'static str),
}

use Shows::{Scenario, Simulation, Test, World};

bugs! {
    // Acknowledging and syncing.
    AckBeforeCommit, "ack-before-commit", Simulation,
        "A session answers a publish once it is proposed: why wait for the log?",
        "no acknowledged event is lost";
    SilenceIsConsent, "silence-is-consent", Simulation,
        "An append that got no answer counts as stored: it will get there.",
        "no acknowledged event is lost, committed entries are immutable";
    SyncSkipped, "sync-skipped", Simulation,
        "The log writer leaves syncing to the kernel, and acknowledges what it wrote.",
        "no acknowledged event is lost, an undamaged node serves";
    ProbesCarryBodies, "probes-carry-bodies",
        Test("consensus::tests::elections::a_new_leader_reads_nothing_that_its_followers_have"),
        "Whatever openraft wants to send is read and sent.",
        "failover does not take longer with a long log";
    ReadEndsAtMemory, "read-ends-at-memory",
        Test("consensus::tests::elections::an_append_from_the_disk_goes_on_into_memory"),
        "A follower gets what one read brings: the rest comes with the next append.",
        "a follower catches up while others publish";
    TailLeavesFollower, "tail-leaves-follower", Test("consensus::tests::elections::a_follower_that_lags_a_little_is_served_from_memory"),
        "The newest entries are in memory, and who needs older ones gets them from the disk.",
        "a follower keeps up under full load";
    BacklogInMemory, "backlog-in-memory", Scenario("backlog-beyond-memory"),
        "Events stay in memory: somebody may want them.",
        "memory is bounded";
    DeadSegmentsStay, "dead-segments-stay", Scenario("backlog-beyond-memory"),
        "A segment of which nothing is needed has nothing to be copied, so it is left alone.",
        "the space of what is settled comes back";
    ScrubBeforeStart, "scrub-before-start", Scenario("backlog-beyond-memory"),
        "A node should not serve what is damaged, so its files are scrubbed before it takes part.",
        "a restart does not take longer with a backlog";
    PurgedLogStays, "purged-log-stays", Scenario("unacked-events-do-not-fill-the-disk"),
        "Once the floor of the log is saved, what lies below it is as good as gone.",
        "disk use follows what is pending";
    FlushTrusted, "flush-trusted", Scenario("coordinated-power-failure"),
        "sled has a flush, so no fdatasync of our own is needed.",
        "no acknowledged event is lost";
    VoteNotPersisted, "vote-not-persisted", Simulation,
        "A vote is kept in memory only: elections are rare, and a restarted node can vote anew.",
        "one leader per term and node, committed entries are immutable";
    TruncateNotDurable, "truncate-not-durable", Simulation,
        "Truncated entries are forgotten in memory, and overwritten on disk some day.",
        "committed entries are immutable, an undamaged node serves";
    FloorAfterDelete, "floor-after-delete", Simulation,
        "A purge deletes first and writes its floor when the space is free.",
        "an undamaged node serves";
    FilesNotSynced, "files-not-synced", Simulation,
        "Segments and snapshots are not synced before the manifest names them.",
        "an undamaged node serves, no acknowledged event is lost";

    // Full disks.
    ShortLeaderStays, "short-leader-stays", Scenario("short-disks"),
        "A majority has room, so whoever leads may as well go on.",
        "a leader whose disk is short hands over";
    StalledLeaderStays, "stalled-leader-stays", Simulation,
        "A majority answers the heartbeats, so the leader works.",
        "a leader whose entries do not commit gives way";
    GateShutsAll, "gate-shuts-all", Scenario("short-disks"),
        "Where there is no room nothing goes into the log, whatever it is.",
        "settlements go on from the reserve";
    FloorIgnored, "floor-ignored", Scenario("short-disks"),
        "The disk is looked at, and never found short: there is always some room left.",
        "publishes are refused before a disk is full";
    FullIsWritten, "full-is-written", Simulation,
        "The log writer takes an append for written for which there was no space: it will be, when there is.",
        "no acknowledged event is lost, an undamaged node serves";

    // Damage.
    MarkIgnored, "mark-ignored", Simulation,
        "A log that ends before its high-water mark is taken for a torn one.",
        "a damaged node never serves, votes or leads";
    LogCrcIgnored, "log-crc-ignored", Simulation,
        "The checksum of a log record is not compared.",
        "bytes unchanged, committed entries are immutable, equal hashes";
    EventCrcIgnored, "event-crc-ignored", Simulation,
        "The checksum of a relocated event is not compared.",
        "nothing is delivered that was not published";
    SnapshotCrcIgnored, "snapshot-crc-ignored", Test("storage::tests::damage::every_flipped_bit_and_every_truncation"),
        "A snapshot's checksums and state hash are not compared.",
        "a flipped bit in any file is detected";
    RepairUnchecked, "repair-unchecked", Simulation,
        "A member sends the event next to the one asked for, and what arrives is taken as it comes.",
        "every node stores what was published";

    ScrubSkipsSegments, "scrub-skips-segments", Simulation,
        "Events are checked when they are read, so a scrub need not look at segments.",
        "damage is found and repaired although nobody reads";
    ScrubChasesLog, "scrub-chases-log", Test("consensus::tests::damage::a_scrub_comes_round_although_the_log_grows_faster_than_it_is_read"),
        "A scrub reads the log to its end, wherever that is by then.",
        "damage is found and repaired while events are published";
    RejoinUnasked, "rejoin-unasked", Scenario("rejoin-after-damage"),
        "A damaged node is of no use to its cluster: it clears its disk at once, and joins anew.",
        "no node gives its data up before its removal is committed";
    CopyDisplacesOriginal, "copy-displaces-original", Scenario("cloned-directories"),
        "A process that has a member's data directory is that member, wherever it runs.",
        "a copy never displaces a node that answers";
    RejoinOneLook, "rejoin-one-look", Test("node::rejoin::tests::one_look_is_not_enough"),
        "A member that does not list the node any more has let it go: one look is enough.",
        "no node gives its data up before its removal is committed";

    DivergenceIgnored, "divergence-ignored", Scenario("reverted-disks"),
        "Every leader has all committed entries, so nobody compares them.",
        "no two ready nodes differ at one index";
    DivergedRejoins, "diverged-rejoins", Scenario("reverted-disks"),
        "A node that has diverged is quarantined, so it rejoins as a damaged one does.",
        "a node that has diverged keeps its data";

    SyncRetried, "sync-retried", Scenario("failing-syncs"),
        "A sync of the log that fails is tried once more: disks have their moments.",
        "nothing goes on in a file whose sync has failed";
    SyncRepeated, "sync-repeated",
        Test("storage::log::tests::what_a_failed_sync_left_in_memory_counts_once_it_is_on_the_disk"),
        "A node that starts syncs what the one before it left: then it is on the disk.",
        "nothing counts that is in memory alone";

    // Backups, recovery, transfers and versions.
    BackupOfBefore, "backup-of-before", Scenario("backups-under-load"),
        "There is a snapshot already, so that one is backed up.",
        "a backup has what was acknowledged before";
    LogNotRecovered, "log-not-recovered", Scenario("lost-quorum"),
        "A new incarnation begins with the last snapshot: what comes after it may not be committed.",
        "no acknowledged event is lost";
    TransferBeginsAnew, "transfer-begins-anew",
        Test("storage::events::tests::transfer::another_sender_brings_what_the_first_did_not"),
        "What came of a snapshot that is not whole is tidied away with everything nobody needs.",
        "what has arrived need not come again";
    NextSenderBeginsAnew, "next-sender-begins-anew", Scenario("streamed-catch-up"),
        "Another sender has another snapshot, so what came of the first one goes.",
        "what has arrived need not come again";
    VersionIgnored, "version-ignored", Scenario("newer-formats"),
        "A format is known by its magic bytes, so nobody looks at its version.",
        "what a newer build wrote is refused";

    // Time.
    ClockLosesCommits, "clock-loses-commits", Simulation,
        "A stamp in the log that is later than the stored one is news, so the clock restarts from it.",
        "every stamp lies between the sending and the acknowledgement";

    // The machine and its snapshots.
    WallClockInApply, "wall-clock-in-apply", Simulation,
        "Apply takes the time from the node's clock instead of from the entry.",
        "equal hashes at equal index";
    LanesNotInSnapshot, "lanes-not-in-snapshot", Simulation,
        "The table of lanes was forgotten when snapshots were written.",
        "equal hashes at equal index, a lane publishes once";
    RelocationSkipsOne, "relocation-skips-one", Simulation,
        "An off-by-one leaves the first event in the log, which is purged then.",
        "no acknowledged event is lost, no consumer is stuck";
    OlderSnapshotForgotten, "older-snapshot-forgotten",
        Test("storage::events::tests::a_payload_goes_only_when_neither_snapshot_needs_it"),
        "Segments are kept for the current snapshot only: nobody reads the one before it.",
        "every node stores what was published";
    PayloadDeletedByApply, "payload-deleted-by-apply", Simulation,
        "When everything is settled, apply purges the log: nobody will ask for it.",
        "an undamaged node serves, no consumer is stuck";
    InstallKeepsOldFacts, "install-keeps-old-facts", Simulation,
        "A snapshot is installed only into an empty machine.",
        "equal hashes at equal index";
    InstallForgetsSegment, "install-forgets-segment", Simulation,
        "Of the segments that an installed snapshot needs the last one is not named in the manifest.",
        "an undamaged node serves, every node stores what was published";
    LaneReopensOneBack, "lane-reopens-one-back", Simulation,
        "A lane taken over again forgets its last event, accepted but perhaps not answered.",
        "a lane publishes once across failover";
    SettledTwice, "settled-twice", Simulation,
        "An event settled out of order is counted again when the floor passes it.",
        "the ledger is exact";

    // Leadership.
    StatusWithoutReadIndex, "status-without-read-index", Simulation,
        "A linearizable read is answered from what this node has applied.",
        "status that claims to be linearizable is";
    StaleSubjectRead, "stale-subject-read", Simulation,
        "Every node has each subject's last event, so it answers without asking the leader or a majority.",
        "a read of a subject is linearizable";
    ServesBeforeTenure, "serves-before-tenure", Simulation,
        "A leader serves at once, from a machine that has not applied what was committed before.",
        "a confirmed ack stays settled, one sequence per event";

    DeathUnnoticed, "death-unnoticed", Scenario("quick-failovers"),
        "That a leader's connection has ended says little: whether it is gone is for timeouts to find.",
        "a dead leader is replaced at once";
    LateAcksAwaited, "late-acks-awaited", Scenario("failovers-with-a-backlog"),
        "A new leader delivers a second later: acks of the tenure before come first, and less is repeated.",
        "consumers are served at once after a failover";
    PatienceIsFlat, "patience-is-flat", Scenario("narrow-links"),
        "A second is ample for an append, whatever its size.",
        "a slow link is slow, and no more than that";
    SilenceWaitedOut, "silence-waited-out", Scenario("silent-leaders"),
        "An election is due when the patience with a leader ends, twice the longest timeout.",
        "a silent leader is replaced in time";
    SuccessorUntold, "successor-untold", Scenario("quick-transfers"),
        "A leader that hands over just stops: its successor will notice.",
        "a hand-over takes no timeout";
    AlarmTrusted, "alarm-trusted", Scenario("false-alarms"),
        "A leader whose connection has ended is gone: dialling it again would only take time.",
        "a false alarm deposes nobody";

    // Delivery.
    SettlesWrongProxy, "settles-wrong-proxy", Simulation,
        "All settlements go to the proxy of the first consumer attached.",
        "no acknowledged event is lost, a confirmed ack stays settled";
    RedeliveryUnmarked, "redelivery-unmarked", Simulation,
        "Only deliveries of this leader count: what the one before delivered is not marked.",
        "duplicates are marked";
    InFlightSkipped, "in-flight-skipped", Simulation,
        "A new leader goes on after what the one before had delivered, settled or not.",
        "no consumer is stuck";
    ExpiredDelivered, "expired-delivered", Simulation,
        "Whether an event has ended is not looked at again when its turn comes.",
        "nothing is delivered after its end";
    NackLosesEvent, "nack-loses-event", Simulation,
        "A negative acknowledgement ends a delivery, and nobody makes another.",
        "no consumer is stuck";
    LeasesUnrecorded, "leases-unrecorded", Simulation,
        "Leases need records only before a handover: after a crash their consumers claim them.",
        "a lease outlives its leader";
    HandoverUnprepared, "handover-unprepared", Scenario("slow-jobs"),
        "Leases that last have records, so a planned handover needs no step of its own.",
        "a lease outlives its leader";
    LeasesNeverEnd, "leases-never-end", Simulation,
        "A lease that ran out is not acted on: its consumer will come back.",
        "no consumer is stuck";
    CreditWakesNobody, "credit-wakes-nobody", Simulation,
        "Credit granted to a consumer that had run out does not put it back into the round.",
        "no consumer is stuck";
    MemoryFirst, "memory-first", Simulation,
        "What is in memory is written before what must be read from disk.",
        "first deliveries are in order";

    // Bridges.
    SentIsSettled, "sent-is-settled", World,
        "A bridge acknowledges what it has sent: the other cluster will have it.",
        "an event is settled when the other cluster has it";
    TakenUnaccepted, "taken-unaccepted", World,
        "What came over a bridge is noted as taken first, and then there is no room for it.",
        "no event is lost between clusters";
    CrossedTwice, "crossed-twice", World,
        "A lane knows what it had, so a channel need not know what came over a bridge.",
        "no event comes twice";
    WantsAll, "wants-all", World,
        "A bridge asks the other cluster for a channel; what of it is wanted is looked at here.",
        "nothing comes that was not to come there";
    OneHistory, "one-history", Test("machine::tests::scripts::every_script_has_its_trace"),
        "An event that has the sequence of one that was taken is a repeat of that, whatever became of its sender.",
        "no event is lost between clusters";
    ImportBeginsAnew, "import-begins-anew", World,
        "An import whose proxy is gone makes another as it made the first.",
        "no event is lost between clusters";
    FormerForgotten, "former-forgotten", World,
        "A channel knows what came over a bridge, whichever proxy it came from.",
        "no event comes twice";
    LostIsDelivered, "lost-is-delivered", World,
        "What went to a lost connection goes again when its end is noticed: new events need not wait.",
        "events arrive in the order of their supplier";
    OriginOnly, "origin-only", World,
        "An event came from where it was published: nothing else counts as a cluster it has been in.",
        "no event is sent back to a cluster";

    // Quality of service.
    StartForgotten, "start-forgotten", Simulation,
        "A new leader does not look at the start times of what its predecessor had accepted.",
        "nothing is delivered before its start";
    DelayForgotten, "delay-forgotten", Test("dispatch::tests::scripts::scenarios"),
        "Whatever is unsettled when a leader begins is ready to go.",
        "nothing goes again before its delay is over";
    UrgentMissed, "urgent-missed", Simulation,
        "How far a proxy has come in its order is not set back when something more urgent arrives.",
        "first deliveries are in order, no consumer is stuck";
    PriorityLost, "priority-lost", Test("dispatch::tests::property::follows_the_rules"),
        "An event that is given back goes to the end of its proxy's order.",
        "what goes again goes at its own place";
    OrderDropsWindow, "order-drops-window", Simulation,
        "With a new order a proxy begins anew, and forgets what is at its consumers.",
        "duplicates are marked, and justified";
    SuspensionIgnored, "suspension-ignored", Simulation,
        "A suspension keeps new consumers from attaching: nothing else is to be done.",
        "a suspended consumer gets nothing";
    DiscardsInFlight, "discards-in-flight", Test("dispatch::tests::property::follows_the_rules"),
        "A discard policy chooses among all that is unsettled: what is in flight may fail, too.",
        "what a client has is left to it";
    KeysIgnored, "keys-ignored", Test("dispatch::tests::property::follows_the_rules"),
        "Consumers take events in their order, so those of one key are in order, too.",
        "one event of a key is out at a time";
    RestEndsWithEvents, "rest-ends-with-events", Test("dispatch::tests::key_rates::a_trickle_is_limited_too"),
        "A key without events needs no state, so its rest is forgotten too.",
        "two deliveries of a key are one interval apart";
    RebuildEndsRests, "rebuild-ends-rests", Test("dispatch::tests::key_rates::rests_outlast_a_rebuild"),
        "The state of the keys follows from the window, so a rebuild begins with nothing.",
        "two deliveries of a key are one interval apart";
    BatchIgnoresRest, "batch-ignores-rest", Test("dispatch::tests::key_rates::a_batch_has_one_event_of_a_key"),
        "A key that was open for the first event of a batch is open for the others.",
        "two deliveries of a key are one interval apart";
    RetryStaysParked, "retry-stays-parked", Test("dispatch::tests::key_rates::a_retry_waits_for_the_rate_and_then_goes_first"),
        "The end of a rest opens the key, and that is all that its events wait for.",
        "a key with a backlog is served after its rest";
    HolderIgnored, "holder-ignored", Simulation,
        "An exclusive proxy gives events to whoever of its consumers wants some.",
        "one consumer holds an exclusive proxy";
    TransactionUnfenced, "transaction-unfenced", Simulation,
        "A second ack does no harm, so a transaction need not check that its event is pending.",
        "a pipeline has exactly one result for each input";
    StaleTokenTaken, "stale-token-taken",
        Test("machine::tests::properties::behaves_like_the_naive_model"),
        "What an earlier holder of an exclusive proxy says of its events counts all the same.",
        "a token fences off those before it";
    ExpiredTwice, "expired-twice", Simulation,
        "An expiry out of turn is counted, and once more when the floor passes it.",
        "each expiry is counted once";

    // Filters.
    FilterWatermarkIgnored, "filter-watermark-ignored", Simulation,
        "Every event that is not known to pass a filter is filtered, evaluated or not.",
        "a consumer gets exactly the events that match";
    FilterEditKeepsWatermark, "filter-edit-keeps-watermark", Simulation,
        "A changed filter continues where the old one stopped: the events before were evaluated.",
        "a consumer gets exactly the events that match";
    UnreadableIsFiltered, "unreadable-is-filtered",
        Test("delivery::tests::filters::an_unreadable_payload_stops_only_the_proxies_that_wait_for_it"),
        "An event that cannot be read has no attributes, so it does not pass.",
        "a consumer gets exactly the events that match";

    // Schedules.
    ScheduleFiresAgain, "schedule-fires-again", Simulation,
        "A new leader cannot know whether the last time was published, so it publishes it.",
        "a schedule accounts for each time once";
    InheritedLeasesUncounted, "inherited-leases-uncounted", Simulation,
        "The limit of a key counts the deliveries of this leader.",
        "no key has more running jobs than its limit";

    // Subjects.
    SupersededByUnselected, "superseded-by-unselected", Simulation,
        "A newer event of a subject makes the older ones needless, whatever its type is.",
        "a proxy skips a job only for a newer one that it selects";

    // Keys.
    ExpectationTrusted, "expectation-trusted", Simulation,
        "The leader has compared the key's version, so the machine need not look again.",
        "of writers that expect one version, one wins";
    MarkAhead, "mark-ahead", Simulation,
        "The events up to the index's mark were read, so their entries are as good as there.",
        "a conflict names the version that the key had";
    RepeatConflicts, "repeat-conflicts", Simulation,
        "An expectation that does not hold is a conflict, whoever has changed the key.",
        "a refused event is never delivered";
    KeyListsReplays, "key-lists-replays", Simulation,
        "Every retained event with a key belongs to that key's history, also the replay of a dead letter.",
        "a key's history has each publish once";
    NewProxyGetsReplays, "new-proxy-gets-replays", Test("machine::tests::replays::a_new_proxy_gets_an_event_once_after_two_replays"),
        "A new proxy waits for every retained event from its start on, also for the replays of dead letters.",
        "a new proxy gets each publish once";

    // Pages.
    SealedIsGone, "sealed-is-gone", Test("machine::tests::pages::a_new_proxy_gets_the_sealed_history"),
        "An event without a chunk in memory is no longer retained, so a new proxy skips it.",
        "a new proxy gets every retained event from its start on";
    SealedLetterDropped, "sealed-letter-dropped", Test("machine::tests::pages::a_dead_letter_waits_for_its_page"),
        "An event without a slot is gone, so there is nothing to make a dead letter of.",
        "every dead letter is accounted for";
    PageFileServesAll, "page-file-serves-all", Test("consensus::tests::pages::an_event_that_outlives_its_page_is_kept"),
        "An event that a page's file has need not be copied into a segment.",
        "a snapshot holds every live event";
}

impl std::str::FromStr for Bug {
    type Err = String;

    fn from_str(name: &str) -> Result<Bug, String> {
        let found = Bug::ALL.iter().find(|bug| bug.name() == name);
        found.copied().ok_or_else(|| {
            let names: Vec<_> = Bug::ALL.iter().map(|bug| bug.name()).collect();
            format!("no bug is named '{name}'; there are {}", names.join(", "))
        })
    }
}

/// Whether this bug is active.
#[cfg(not(feature = "planted-bugs"))]
#[inline(always)]
pub const fn planted(_bug: Bug) -> bool {
    false
}

#[cfg(feature = "planted-bugs")]
pub use choice::{plant, planted};

#[cfg(feature = "planted-bugs")]
mod choice {
    use std::sync::atomic::{AtomicU8, Ordering};

    use super::Bug;

    const NONE: u8 = u8::MAX - 1;
    const NOT_READ: u8 = u8::MAX;
    /// The bug's number.
    static CHOSEN: AtomicU8 = AtomicU8::new(NOT_READ);

    /// Chooses the bug of this process, in place of the one that the environment names.
    pub fn plant(bug: Option<Bug>) {
        CHOSEN.store(bug.map_or(NONE, |bug| bug as u8), Ordering::Relaxed);
    }

    /// Whether this bug is active. Exits the process if the environment names an unknown bug.
    #[inline]
    pub fn planted(bug: Bug) -> bool {
        if CHOSEN.load(Ordering::Relaxed) == NOT_READ {
            plant(named());
        }
        CHOSEN.load(Ordering::Relaxed) == bug as u8
    }

    fn named() -> Option<Bug> {
        let name = std::env::var("AQUEDUCT_PLANTED").ok().filter(|name| !name.is_empty())?;
        match name.parse() {
            Ok(bug) => Some(bug),
            Err(error) => {
                eprintln!("AQUEDUCT_PLANTED: {error}");
                std::process::exit(64);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bugs_have_names_of_their_own() {
        for bug in Bug::ALL {
            assert_eq!(bug.name().parse(), Ok(*bug));
        }
        assert!("ack-before-comit".parse::<Bug>().unwrap_err().contains("ack-before-commit"));
    }

    #[test]
    fn nothing_acts_unasked() {
        let unasked = std::env::var_os("AQUEDUCT_PLANTED").is_none();
        assert!(!unasked || Bug::ALL.iter().all(|bug| !planted(*bug)));
    }
}
