//! Connection management: which server to dial, when to retry, and when a server counts as dead.

use std::time::Duration;

use crate::client::Options;
use crate::client::search::Search;
use crate::types::limits::{FRAME_BYTES_TARGET, SLOWEST_BYTES_PER_S, SMALL_MESSAGE_BYTES};
use crate::types::{Code, NodeId, Rejection};
use crate::wire::Welcome;

/// A connection that answered requests and lasted this long resets the backoff.
const PROVEN_AFTER: Duration = Duration::from_millis(20);

/// A link counts as fast again after it has carried large messages this long without a timeout.
const PROVEN_QUICK_AFTER: Duration = Duration::from_secs(10);

/// The most times that frames shrink to a quarter. From the second time on, the timeouts double too.
const SLOWDOWNS_MAX: u32 = 5;
/// Frames shrink to no less than this.
const FRAME_BYTES_MIN: usize = 4 << 10;

/// The first handshake timeout when there are several servers. It doubles each round, up to
/// [`Options::handshake_timeout`]. A client that has waited for a silent server may dial a hung
/// leader next, and both waits together must stay below the 1.5 s that such a failover may take.
const FIRST_HANDSHAKE_TIMEOUT: Duration = Duration::from_millis(250);

/// Rounds of asking every server for the leader before any server will do. One is not enough,
/// because just after a failure the survivors may still name the lost leader.
const SEEK_ROUNDS: usize = 2;

/// The driver's next action.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Connect and perform the handshake.
    Dial(Dial),
    /// Wait until this time.
    WaitUntil(Duration),
    /// A connection is being made or is up.
    Stay,
    /// Stop: the conversation has ended.
    End,
}

/// An attempt to connect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Dial {
    /// The server's index in [`Options::servers`].
    pub server: usize,
    /// The time limit.
    pub within: Duration,
    /// Whether to accept only the leader.
    pub leader_only: bool,
}

#[derive(Debug)]
enum State {
    Waiting { until: Duration },
    Dialing { until: Duration },
    Up(Box<Up>),
    Ended(Rejection),
}

#[derive(Debug)]
struct Up {
    welcome: Welcome,
    since: Duration,
    /// When the last message arrived.
    heard: Duration,
    /// When the server last answered a request, or owed no answer.
    progressed: Duration,
    /// Until this time, written data may still be in transit and delay later messages.
    busy_until: Duration,
    /// When the first large message was written.
    large_since: Option<Duration>,
    /// The longest silence so far.
    quiet: Duration,
    /// When the last message was sent.
    spoke: Duration,
    /// When a ping was sent, if nothing has arrived since.
    pinged: Option<Duration>,
    /// The factor by which the timeouts are longer.
    stretch: u32,
    has_timed_out: bool,
    /// Whether the server has answered a request.
    useful: bool,
}

impl Up {
    /// A ping is due when either side has been silent: the server judges a bridge by its pings.
    fn ping_due(&self, options: &Options) -> Duration {
        self.heard.min(self.spoke).saturating_add(options.ping_after)
    }

    /// When the server counts as silent. It always has time to answer a ping, however late that was
    /// sent.
    fn silent_at(&self, options: &Options) -> Option<Duration> {
        let since = self.pinged?.saturating_sub(options.ping_after).max(self.heard);
        let timeout = options.silence_timeout.saturating_mul(self.stretch);
        Some(since.max(self.busy_until).saturating_add(timeout))
    }

    /// When an answer is overdue.
    fn unanswered_at(&self, options: &Options) -> Duration {
        let timeout = options.answer_timeout.saturating_mul(self.stretch);
        self.progressed.max(self.busy_until).saturating_add(timeout)
    }
}

/// The state of the connection and of the search for a server.
#[derive(Debug)]
pub struct Link {
    options: Options,
    state: State,
    search: Search,
    /// The remaining attempts that accept only the leader.
    seeks: usize,
    /// Whether a server has accepted the client's credentials during the current search for the
    /// leader, if only to redirect it.
    admitted: bool,
    /// Handshakes refused for good since the last one that was not.
    denials: usize,
    /// Whether the link may be slow, because a connection timed out after a large message.
    slow: bool,
    /// The node, and the run of its process, at which the last connection timed out.
    timed_out_at: Option<(NodeId, u64)>,
    /// How often in a row a node has accepted the client right after a timeout. It did not hang, then:
    /// the link is narrow.
    slowdowns: u32,
    random: u64,
}

impl Link {
    /// Creates a disconnected link. `seed` seeds the jitter and chooses the first server.
    pub fn new(options: Options, seed: u64, now: Duration) -> Link {
        let servers = options.servers.len().max(1);
        let search = Search::new(servers, (seed % servers as u64) as usize);
        let seeks = seeks(&options);
        let state = State::Waiting { until: now };
        Link {
            options,
            state,
            search,
            seeks,
            admitted: false,
            denials: 0,
            slow: false,
            timed_out_at: None,
            slowdowns: 0,
            random: seed,
        }
    }

    /// Replaces the servers of a link that has no connection, and begins a new search.
    pub fn set_servers(&mut self, servers: Vec<String>, now: Duration) {
        if self.ended().is_none() {
            *self = Link::new(Options { servers, ..self.options.clone() }, self.random, now);
        }
    }

    /// What to do at `now`. A [`Step::Dial`] is given once.
    pub fn step(&mut self, now: Duration) -> Step {
        match &self.state {
            State::Waiting { until } if *until <= now => {
                let most = self.options.handshake_timeout;
                let (server, within) =
                    (self.search.server(), self.search.time_limit(FIRST_HANDSHAKE_TIMEOUT, most));
                self.state = State::Dialing { until: now.saturating_add(within) };
                Step::Dial(Dial { server, within, leader_only: self.seeks > 0 })
            }
            State::Waiting { until } => Step::WaitUntil(*until),
            State::Dialing { .. } | State::Up(_) => Step::Stay,
            State::Ended(_) => Step::End,
        }
    }

    /// Handles a successful handshake.
    pub fn up(&mut self, welcome: Welcome, now: Duration) {
        if !matches!(self.state, State::Ended(_)) {
            let is_same = self.timed_out_at.take() == Some((welcome.node, welcome.incarnation));
            self.slowdowns = if is_same { SLOWDOWNS_MAX.min(self.slowdowns + 1) } else { 0 };
            let up = Up {
                welcome,
                since: now,
                heard: now,
                progressed: now,
                busy_until: now,
                large_since: None,
                quiet: Duration::ZERO,
                spoke: now,
                pinged: None,
                stretch: 1 << self.slowdowns.saturating_sub(1),
                has_timed_out: false,
                useful: false,
            };
            (self.state, self.denials) = (State::Up(Box::new(up)), 0);
        }
    }

    /// Handles a follower's refusal of a leader-only attempt. Returns whether the next server is
    /// dialled at once. After a full round there is a pause instead.
    pub fn elsewhere(&mut self, now: Duration) -> bool {
        let servers = self.options.servers.len().max(1);
        let asked = self.seeks > 0 && matches!(self.state, State::Dialing { .. });
        self.admitted |= asked;
        let more = asked && self.seeks % servers != 1;
        if more {
            self.seeks -= 1;
            self.search.advance();
            self.state = State::Waiting { until: now };
        }
        more
    }

    /// Handles a lost connection or a failed attempt, and schedules the next server. Returns the
    /// delay, or `None` if the link has ended.
    pub fn lost(&mut self, now: Duration) -> Option<Duration> {
        if let State::Up(up) = &self.state {
            self.timed_out_at =
                up.has_timed_out.then_some((up.welcome.node, up.welcome.incarnation));
        }
        match &self.state {
            State::Ended(_) => return None,
            State::Up(up) if up.useful && now.saturating_sub(up.since) >= PROVEN_AFTER => {
                self.search.succeeded();
                (self.seeks, self.admitted) = (seeks(&self.options), false);
            }
            // This server may be the leader, and reachable only through the others.
            State::Dialing { until } if *until <= now => self.seeks = 0,
            _ => self.seeks = self.seeks.saturating_sub(1),
        }
        self.search.advance();
        let pause = self.pause(self.search.rounds());
        self.search.failed();
        self.state = State::Waiting { until: now + pause };
        Some(pause)
    }

    /// Counts a refused handshake for [`Link::is_final`].
    pub(super) fn count_refusal(&mut self, rejection: &Rejection) {
        self.denials = if rejection.code.retryable() { 0 } else { self.denials + 1 };
    }

    /// Whether a refused handshake holds for every server. It does not if another server has
    /// accepted the client since a whole round of refusals, except that only the leader knows the
    /// member clusters.
    pub fn is_final(&self, rejection: &Rejection) -> bool {
        match rejection.code {
            Code::UnknownCluster => true,
            Code::Unauthorized | Code::WrongCluster | Code::VersionMismatch => {
                !self.admitted || self.denials >= self.options.servers.len()
            }
            _ => false,
        }
    }

    /// Ends the link permanently.
    pub fn end(&mut self, rejection: Rejection) {
        self.state = State::Ended(rejection);
    }

    /// Why the link has ended.
    pub fn ended(&self) -> Option<&Rejection> {
        match &self.state {
            State::Ended(rejection) => Some(rejection),
            _ => None,
        }
    }

    /// The welcome of the connected server, if any.
    pub fn welcome(&self) -> Option<&Welcome> {
        match &self.state {
            State::Up(up) => Some(&up.welcome),
            _ => None,
        }
    }

    /// Records a message. `progress` means that it shows the server to be serving, unlike a pong.
    pub fn heard(&mut self, progress: bool, now: Duration) {
        if let State::Up(up) = &mut self.state {
            up.quiet = up.quiet.max(now.saturating_sub(up.heard));
            up.heard = now;
            up.pinged = None;
            if now.saturating_sub(up.since) > PROVEN_QUICK_AFTER
                && up.quiet < self.options.silence_timeout
            {
                up.stretch = 1;
            }
            if progress {
                up.progressed = now;
                up.useful = true;
            }
        }
    }

    /// Records that more of an incomplete message has arrived, which counts as progress.
    pub fn receives(&mut self, now: Duration) {
        if let State::Up(up) = &mut self.state {
            (up.heard, up.progressed, up.pinged) = (now, now, None);
        }
    }

    /// Records an outgoing message, and extends the timeouts by its transfer time on a slow link.
    /// With several servers the link must first have proved slow; until then silence means a hung
    /// server.
    pub fn wrote(&mut self, bytes: usize, now: Duration) {
        if let State::Up(up) = &mut self.state
            && up.large_since.is_some_and(|at| now.saturating_sub(at) > PROVEN_QUICK_AFTER)
            && up.quiet.max(now.saturating_sub(up.heard)) < self.options.silence_timeout
        {
            (self.slow, up.busy_until, up.stretch) = (false, now, 1);
        }
        let patient = self.slow || self.options.servers.len() < 2;
        if let State::Up(up) = &mut self.state {
            up.large_since = up.large_since.or((bytes > SMALL_MESSAGE_BYTES).then_some(now));
            // Small messages extend nothing, or a steady stream of them would hide a hung server.
            if patient && bytes > SMALL_MESSAGE_BYTES {
                let takes =
                    bytes.saturating_sub(SMALL_MESSAGE_BYTES) as f64 / SLOWEST_BYTES_PER_S as f64;
                up.busy_until =
                    up.busy_until.max(now + Duration::from_secs_f64(takes) * up.stretch);
            }
        }
    }

    /// Records that a message is being sent.
    pub fn speaks(&mut self, now: Duration) {
        if let State::Up(up) = &mut self.state {
            up.spoke = now;
        }
    }

    /// The bytes of events at which a frame is full.
    pub fn frame_bytes(&self) -> usize {
        FRAME_BYTES_MIN.max(FRAME_BYTES_TARGET >> (2 * self.slowdowns))
    }

    /// Whether to send a ping now. True once per period of silence.
    pub fn ping(&mut self, now: Duration) -> bool {
        let State::Up(up) = &mut self.state else { return false };
        let due = up.ping_due(&self.options);
        if up.pinged.is_some() || now < due {
            return false;
        }
        // A late ping shows that the client stalled, and its requests may not have left in that time.
        up.progressed = now.min(up.progressed + (now - due));
        up.pinged = Some(now);
        up.spoke = now;
        true
    }

    /// The reason to drop the connection, if the server has been silent or has owed answers for too
    /// long. `awaits_answer` says whether it owes any. All that arrived before `read_until` has been
    /// read, so only the time before it counts against the server.
    pub fn stuck(
        &mut self,
        awaits_answer: bool,
        now: Duration,
        read_until: Duration,
    ) -> Option<&'static str> {
        let State::Up(up) = &mut self.state else { return None };
        if !awaits_answer {
            // Everything that was written has arrived.
            (up.progressed, up.busy_until) = (now, up.busy_until.min(now));
        }
        let reason = if up.silent_at(&self.options).is_some_and(|at| read_until >= at) {
            self.slow |= up.large_since.is_some();
            "the server is silent"
        } else if read_until >= up.unanswered_at(&self.options) {
            "the server leaves requests unanswered"
        } else {
            return None;
        };
        up.has_timed_out = true;
        Some(reason)
    }

    /// The next time to call [`Self::ping`] and [`Self::stuck`].
    pub fn wake_at(&self, awaits_answer: bool) -> Option<Duration> {
        let State::Up(up) = &self.state else { return None };
        let silence = up.silent_at(&self.options).unwrap_or_else(|| up.ping_due(&self.options));
        Some(if awaits_answer { silence.min(up.unanswered_at(&self.options)) } else { silence })
    }

    /// A jittered pause before attempt number `attempt`.
    pub fn pause(&mut self, attempt: u32) -> Duration {
        // SplitMix64: good enough for jitter, and reproducible.
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        self.options.backoff.pause(attempt, mixed ^ (mixed >> 31))
    }
}

/// Attempts to reach the leader itself, before whoever answers will do.
fn seeks(options: &Options) -> usize {
    match options.servers.len() {
        servers if options.seek_leader && servers > 1 => SEEK_ROUNDS * servers,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::client::Backoff;
    use crate::types::{ClusterId, NodeId};

    const MS: Duration = Duration::from_millis(1);

    fn welcome() -> Welcome {
        Welcome {
            version: 1,
            cluster: ClusterId(1),
            node: NodeId(1),
            incarnation: 1,
            leader: true,
            event_bytes_max: 1,
            lane_in_flight_max: 1,
            newest: 1,
        }
    }

    /// Connections that each last `ms` and are told `progress` when half of that is over; the
    /// longest pause between them.
    fn longest_pause(ms: u32, progress: bool) -> Duration {
        let mut now = Duration::ZERO;
        let mut link = Link::new(Options::new(["a", "b"]), 1, now);
        let mut longest = Duration::ZERO;
        for _ in 0..30 {
            assert!(matches!(link.step(now), Step::Dial(..)));
            link.up(welcome(), now);
            link.heard(progress, now + MS * ms / 2);
            now += MS * ms;
            let pause = link.lost(now).unwrap();
            longest = longest.max(pause);
            now += pause;
        }
        longest
    }

    /// How long each of so many attempts in a row may take, in milliseconds.
    fn patience(servers: &[&str], attempts: usize) -> Vec<u128> {
        let mut now = Duration::ZERO;
        let mut link = Link::new(Options::new(servers.iter().copied()), 1, now);
        let attempt = |_| {
            let Step::Dial(dial) = link.step(now) else { panic!("it does not dial") };
            now += link.lost(now).unwrap();
            dial.within.as_millis()
        };
        (0..attempts).map(attempt).collect()
    }

    /// What ends a connection to one server on which this was said at 0, and when, in milliseconds.
    fn end(bytes: usize, receives_until: u32) -> (&'static str, u32) {
        end_of(&mut Link::new(Options::new(["a"]), 1, Duration::ZERO), bytes, receives_until)
    }

    /// The same for the next connection of a link.
    fn end_of(link: &mut Link, bytes: usize, receives_until: u32) -> (&'static str, u32) {
        let mut start = Duration::ZERO;
        while let Step::WaitUntil(until) = link.step(start) {
            start = until;
        }
        link.up(welcome(), start);
        link.wrote(bytes, start);
        let mut ms = 0;
        loop {
            ms += 100;
            let now = start + MS * ms;
            if ms <= receives_until {
                link.receives(now);
            }
            link.ping(now);
            if let Some(why) = link.stuck(true, now, now) {
                link.lost(now);
                return (why, ms);
            }
        }
    }

    #[test]
    fn where_there_are_others_a_way_is_slow_only_once_it_has_shown_it() {
        let mut link = Link::new(Options::new(["a", "b"]), 1, Duration::ZERO);
        let silent = "the server is silent";
        assert_eq!(end_of(&mut link, 1000, 0), (silent, 1200));
        assert_eq!(end_of(&mut link, 1 << 20, 0), (silent, 1200), "it may hang");
        assert_eq!(end_of(&mut link, 1 << 20, 0), (silent, 2 * 8700), "or its way is slow");
        let mut now = Duration::from_secs(60);
        link.step(now);
        link.up(welcome(), now);
        for _ in 0..11 {
            link.wrote(1 << 20, now);
            now += MS * 1000;
            link.heard(true, now);
        }
        link.wrote(1 << 20, now);
        link.ping(now + MS * 400);
        now += MS * 1200;
        assert_eq!(link.stuck(true, now, now), Some(silent), "no: it was quick for long");
    }

    #[test]
    fn what_takes_longer_than_a_way_needs_to_prove_itself_arrives_on_a_slow_one() {
        let mut link = Link::new(Options::new(["a", "b"]), 1, Duration::ZERO);
        end_of(&mut link, 1 << 20, 0);
        let mut now = Duration::from_secs(60);
        link.step(now);
        link.up(welcome(), now);
        link.wrote(4 << 20, now);
        for _ in 0..20 {
            now += MS * 1000;
            link.wrote(10, now);
            link.ping(now);
            assert_eq!(link.stuck(true, now, now), None, "{now:?}");
        }
    }

    #[test]
    fn a_stream_of_small_messages_to_the_only_server_does_not_hide_its_silence() {
        let mut link = Link::new(Options::new(["a"]), 1, Duration::ZERO);
        link.step(Duration::ZERO);
        link.up(welcome(), Duration::ZERO);
        let silent_at = (0..100).map(|tenth| MS * 100 * tenth).find(|now| {
            link.wrote(100, *now);
            link.ping(*now);
            link.stuck(true, *now, *now).is_some()
        });
        assert_eq!(silent_at, Some(MS * 1200));
    }

    #[test]
    fn what_one_server_did_not_mind_is_no_reason_to_end_at_another() {
        let refusal = |code| Rejection::new(code, "no");
        let mut link = Link::new(Options::new(["a", "b", "c"]), 1, Duration::ZERO);
        assert!(link.is_final(&refusal(Code::Unauthorized)));
        link.step(Duration::ZERO);
        assert!(link.elsewhere(Duration::ZERO));
        assert!(!link.is_final(&refusal(Code::Unauthorized)));
        assert!(link.is_final(&refusal(Code::UnknownCluster)), "only the leader knows members");
        (0..link.options.servers.len())
            .for_each(|_| link.count_refusal(&refusal(Code::Unauthorized)));
        assert!(link.is_final(&refusal(Code::Unauthorized)), "all servers have refused since");
        link.step(Duration::ZERO);
        link.up(welcome(), Duration::ZERO);
        link.heard(true, Duration::ZERO);
        link.lost(PROVEN_AFTER);
        assert!(link.is_final(&refusal(Code::Unauthorized)), "the token may have changed since");
    }

    #[test]
    fn what_takes_long_on_a_slow_way_is_no_silence() {
        let silent = "the server is silent";
        assert_eq!(end(1000, 0), (silent, 1200));
        assert_eq!(end(1 << 20, 0), (silent, 8700), "1 MiB takes 7.5 s");
        assert_eq!(end(1000, 9000), (silent, 10_200), "a large message came in");
        let mut link = Link::new(Options::new(["a"]), 1, Duration::ZERO);
        link.step(Duration::ZERO);
        link.up(welcome(), Duration::ZERO);
        link.wrote(1 << 20, Duration::ZERO);
        assert_eq!(link.stuck(false, MS * 100, MS * 100), None);
        link.ping(MS * 400);
        assert_eq!(link.stuck(false, MS * 1300, MS * 1300), Some(silent), "all of it had arrived");
    }

    #[test]
    fn after_timeouts_at_a_node_that_answers_again_the_client_sends_less_and_waits_longer() {
        let mut link = Link::new(Options::new(["a"]), 1, Duration::ZERO);
        let attempt = |_| (end_of(&mut link, 1000, 0).1, link.frame_bytes() >> 10);
        let attempts: Vec<_> = (0..7).map(attempt).collect();
        let wanted = [(1200, 256), (1200, 64), (2400, 16), (4800, 4), (9600, 4), (19_200, 4)];
        assert_eq!(attempts[..6], wanted);
        assert_eq!(attempts[6], attempts[5]);
        link.up(Welcome { node: NodeId(2), ..welcome() }, Duration::from_secs(100));
        assert_eq!(link.frame_bytes(), FRAME_BYTES_TARGET, "the first node may have hung");
    }

    #[test]
    fn the_client_does_not_take_its_own_stall_for_silence() {
        let mut link = Link::new(Options::new(["a"]), 1, Duration::ZERO);
        link.step(Duration::ZERO);
        link.up(welcome(), Duration::ZERO);
        let woke = MS * 9000;
        assert!(link.ping(woke));
        assert_eq!(link.stuck(true, woke, woke), None, "no ping was sent during the stall");
        assert_eq!(link.stuck(true, woke * 2, woke), None, "the answer may wait in the socket");
        assert_eq!(link.stuck(true, woke * 2, woke + MS * 800), Some("the server is silent"));
    }

    #[test]
    fn a_client_that_only_receives_sends_pings() {
        let mut link = Link::new(Options::new(["a"]), 1, Duration::ZERO);
        link.step(Duration::ZERO);
        link.up(welcome(), Duration::ZERO);
        let pings = (1..=10).filter(|tenth| {
            link.receives(MS * 100 * *tenth);
            link.ping(MS * 100 * *tenth)
        });
        assert_eq!(pings.collect::<Vec<_>>(), [4, 8]);
    }

    #[test]
    fn a_server_that_hangs_does_not_hold_up_the_others() {
        assert_eq!(patience(&["a", "b"], 8), [250, 250, 500, 500, 1000, 1000, 2000, 2000]);
        assert_eq!(patience(&["a"], 2), [2000, 2000], "there is no other");
        let Options { silence_timeout, backoff, .. } = Options::new(["a", "b"]);
        assert!(silence_timeout + FIRST_HANDSHAKE_TIMEOUT + 2 * backoff.initial < MS * 1500);
    }

    /// The attempts until a server accepts, and whether each was leader-only. `leader` accepts,
    /// `silent` does not answer, and the others refuse or relay.
    fn seek(link: &mut Link, leader: usize, silent: Option<usize>, now: &mut Duration) -> String {
        let mut tried = String::new();
        loop {
            match link.step(*now) {
                Step::Dial(Dial { server, within, leader_only }) => {
                    tried += &format!("{server}{}", if leader_only { "!" } else { "" });
                    if silent == Some(server) {
                        *now += within;
                        link.lost(*now);
                    } else if leader_only && server != leader {
                        if !link.elsewhere(*now) {
                            tried.push(' ');
                            link.lost(*now);
                        }
                    } else {
                        link.up(welcome(), *now);
                        return tried;
                    }
                }
                Step::WaitUntil(until) => *now = until,
                step => panic!("{step:?}"),
            }
        }
    }

    #[test]
    fn the_leader_is_looked_for_before_another_will_do() {
        let (mut now, nobody) = (Duration::ZERO, 9);
        let new = |servers: &[&str], seek_leader| {
            let options = Options { seek_leader, ..Options::new(servers.iter().copied()) };
            Link::new(options, 0, Duration::ZERO)
        };
        let mut link = new(&["a", "b", "c"], true);
        assert_eq!(seek(&mut link, 2, None, &mut now), "0!1!2!");
        assert_eq!(now, Duration::ZERO, "without a pause");
        link.heard(true, now);
        now += PROVEN_AFTER;
        link.lost(now);
        assert_eq!(seek(&mut link, 1, None, &mut now), "0!1!", "it has moved");
        for (servers, seeks, silent, tried) in [
            (&["a", "b", "c"][..], true, None, "0!1!2! 0!1!2! 0"),
            (&["a", "b"], true, None, "0!1! 0!1! 0"),
            (&["a", "b", "c"], true, Some(1), "0!1!2"),
            (&["a", "b", "c"], false, None, "0"),
            (&["a"], true, None, "0"),
        ] {
            assert_eq!(seek(&mut new(servers, seeks), nobody, silent, &mut now), tried);
        }
    }

    #[test]
    fn pauses_grow_unless_a_server_was_of_use() {
        let Backoff { initial, max } = Options::new(["a"]).backoff;
        assert!(longest_pause(1, true) > max / 2, "too short to tell");
        assert!(longest_pause(500, false) > max / 2, "it served nothing");
        assert!(longest_pause(20, true) <= initial);
    }
}
