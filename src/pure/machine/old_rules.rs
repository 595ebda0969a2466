//! The rules that the machine follows below the newest protocol level.
//!
//! A stored log must give the state that its release had, so its entries are applied under the rules of their
//! time. This is the only file of the machine that compares levels. `src/pure/tests/old_rules.rs` shows that
//! a stored sample needs each rule.

use std::sync::Arc;

use super::{Channel, Machine, ProtocolLevel};

macro_rules! old_rules {
    ($($(#[$doc:meta])* $rule:ident until $level:ident,)*) => {
        /// A rule that ends at some level.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum OldRule {
            $($(#[$doc])* $rule,)*
        }

        impl OldRule {
            /// All of them.
            #[cfg(feature = "planted-bugs")]
            pub const ALL: &[OldRule] = &[$(OldRule::$rule),*];

            /// The first level without it.
            pub const fn end(self) -> ProtocolLevel {
                match self { $(OldRule::$rule => ProtocolLevel::$level,)* }
            }
        }
    };
}

old_rules! {
    /// No chunk is thinned. A snapshot with a thin chunk would raise the level of the node that reads it.
    ChunksStayWhole until V14,
    /// A change of one proxy raises the revisions of all proxies of its channel.
    ProxyChangeRevisesAll until V14,
    /// The state hash leaves out the level.
    LevelIsNotHashed until V15,
    /// The history that a new or moved proxy replays counts towards the queue limits.
    ReplaysTakeRoom until V15,
    /// An event in a `dead_letter_channel` does not record where it came from.
    ForwardedLettersLackProvenance until V15,
    /// An event that a transaction acknowledges still makes the next one of its subject a duplicate.
    AckedEventsHoldTheirSubject until V16,
    /// With `no_overlap`, a schedule also waits for the proxy of a bridge.
    SchedulesWaitForBridges until V16,
    /// One user may take all lanes.
    NoLanesAreReserved until V16,
    /// Only the latest event of a subject is recorded.
    SubjectsHaveNoOrder until V16,
    /// Replayed history and the repeated payloads of dead letters count towards a quota's `max_bytes`.
    QuotasCountReplays until V17,
    /// The empty dead-letter channel of a removed channel stays, and counts towards `max_channels`.
    EmptyDeadLetterChannelsCount until V17,
    /// The text of a proxy's latest failure stays when jobs are removed.
    FailureTextsStay until V18,
    /// A record of jobs replaces the text of a failure that is already recorded.
    RecordsReplaceFailureTexts until V18,
    /// A sweep ignores a channel with at most the default number of event ids.
    FewIdsAreNotSwept until V18,
    /// At the limit on event types, a new type trims even a history with `retention` or `loss_protection`.
    NewTypesTrimProtectedHistory until V18,
    /// Provenances stay in memory when their events are sealed.
    PagesLackProvenances until V18,
    /// A page cannot be sealed before all its events have started.
    DelayedEventsPreventSealing until V18,
    /// Sealing leaves copies only of pending events.
    SealingCopiesOnlyPendingEvents until V18,
    /// The copy of a delayed event goes when the event is settled, even within the history.
    SettlingDropsDelayedCopies until V18,
    /// Any event with a known id is a duplicate, whatever it says.
    IdsHaveNoContent until V19,
    /// An event keeps its id although it ends without having run, as by a cancellation or an expiry.
    CancelledEventsKeepTheirIds until V19,
    /// With `keep_first`, an event holds its subject until every proxy has settled it.
    AnyProxyHoldsASubject until V19,
    /// With `keep_first`, an event that expects a version is left out as a duplicate like any other.
    SubjectsLeaveOutExpectingEvents until V19,
    /// The timeout of a channel, admin or lane counts from the acceptance of a delayed event too.
    TimeoutsIncludeTheDelay until V19,
    /// An event whose times leave no moment for delivery is accepted.
    ImpossibleTimesAreAccepted until V19,
    /// A new dead letter pushes out the oldest at the default limits too, so it is not recorded which letters were
    /// acknowledged.
    DefaultLimitsPushOutLetters until V19,
    /// A full channel refuses the replay of a dead letter.
    ReplayedLettersNeedRoom until V19,
    /// The events of a channel without a proxy are only history, and its first proxy begins with new events.
    EventsWaitForNoProxy until V19,
    /// At the limit on event types, a new type trims a history that only the `history_` properties limit.
    NewTypesTrimChosenHistory until V19,
    /// A quota trims every history but one with `retention=forever`.
    QuotasTrimChosenHistory until V19,
    /// A bridge sends its token in clear to an address without a scheme.
    BareBridgeAddressesArePlain until V19,
    /// A worker can store the progress or the failure of a job that was erased.
    ErasedJobsStoreResults until V19,
    /// The properties have the defaults of protocol 18, which `defaults.rs` lists.
    QosHasOldDefaults until V19,
    /// The replay of a dead letter counts as history: a new or moved proxy gets it, `last:N` counts it, a replay to all
    /// proxies crosses bridges, and it makes the lookup of a version stale.
    ReplaysAreHistory until V19,
}

#[cfg(feature = "planted-bugs")]
thread_local! {
    /// The rule that a test has switched off, to show that a stored log needs it.
    pub static SWITCHED_OFF: std::cell::Cell<Option<OldRule>> = const { std::cell::Cell::new(None) };
}

impl ProtocolLevel {
    /// Whether the rule holds at this level.
    pub(super) fn follows(self, rule: OldRule) -> bool {
        #[cfg(feature = "planted-bugs")]
        if SWITCHED_OFF.get() == Some(rule) {
            return false;
        }
        self < rule.end()
    }
}

impl Machine {
    /// Whether the log has reached a level. Snapshots ask, because their sections store it.
    pub(super) fn has_reached(&self, level: ProtocolLevel) -> bool {
        self.level >= level
    }

    /// Ends the rules of all lower levels.
    pub(super) fn raise_level(&mut self, level: ProtocolLevel) {
        if self.has_reached(level) {
            return;
        }
        let earlier = self.level;
        let ends = |rule| earlier.follows(rule) && !level.follows(rule);
        if ends(OldRule::QosHasOldDefaults) {
            self.write_old_defaults();
        }
        self.level = level;
        self.pass_level_to_channels();
        if ends(OldRule::EventsWaitForNoProxy) {
            for channel in self.channels.values_mut() {
                let channel = Arc::make_mut(channel);
                channel.begin_unclaimed(true);
                // Otherwise a restore would begin the wait of the whole history again.
                channel.slots.expire_unclaimed(0, 0, self.stamp);
            }
        }
        if ends(OldRule::BareBridgeAddressesArePlain) {
            self.write_bridge_schemes();
        }
        if ends(OldRule::QosHasOldDefaults) {
            self.take_new_defaults();
        }
        if ends(OldRule::QuotasCountReplays) || ends(OldRule::QuotasTrimChosenHistory) {
            self.recount_quotas();
        }
        let rule = OldRule::DefaultLimitsPushOutLetters;
        if earlier.follows(rule) && !level.follows(rule) {
            self.note_earlier_acks_of_letters();
        }
    }

    /// Needs the waiting counts of the channels, because it may thin their chunks.
    pub(super) fn pass_level_to_channels(&mut self) {
        for channel in self.channels.values_mut() {
            Arc::make_mut(channel).enter_level(self.level);
        }
    }
}

impl Channel {
    /// Takes the defaults of the machine's level, also for `@system`. Its effective QoS must be resolved again.
    pub(super) fn take_defaults_of(&mut self, level: ProtocolLevel) {
        self.has_old_defaults = level.follows(OldRule::QosHasOldDefaults);
    }

    /// Takes the machine's level. `@system` keeps the rules of level 17, as it does on the nodes of 0.6.0.
    pub(super) fn enter_level(&mut self, level: ProtocolLevel) {
        self.take_defaults_of(level);
        let level = if self.is_system() { level.min(ProtocolLevel::V17) } else { level };
        let earlier = std::mem::replace(&mut self.slots.level, level);
        let rule = OldRule::ChunksStayWhole;
        if earlier.follows(rule) && !level.follows(rule) {
            self.slots.thin_sparse_chunks();
        }
    }
}
