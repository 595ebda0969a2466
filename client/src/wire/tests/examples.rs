//! At least one example of every message, as listed in docs/reference/protocol.md.

use bytes::Bytes;

use crate::types::{
    ClusterId, Code, ConsumerIdentity, Event, EventBytes, FilterError, FilterErrors, LaneId, Lease,
    Name, NodeId, Opener, Outcome, Placement, ProxyId, Qos, QosKey, Rejection, SeqRange, SeqRanges,
    Start, Subscription, Tenure, Timestamp,
};
use crate::wire::*;

pub fn event(body: &'static str) -> EventBytes {
    Event::of_body(body).encode().unwrap()
}

fn block() -> EventsBlock {
    let mut builder = EventsBlockBuilder::new();
    builder.push(&event("a"));
    builder.push(&event("bc"));
    builder.finish()
}

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

const LANE: LaneId = LaneId { index: 300, position: 2 };

pub fn handshake() -> Vec<(&'static str, Encoded)> {
    let client = Hello { token: "s3cret".into(), ..Hello::new(Service::Data, "cli") };
    let peer = Hello {
        cluster: Some(ClusterId(0xab)),
        node: Some(NodeId(2)),
        incarnation: 7,
        ..Hello::new(Service::Peer, "")
    };
    let welcome = Welcome {
        version: 7,
        cluster: ClusterId(0xab),
        node: NodeId(1),
        incarnation: 3,
        leader: true,
        event_bytes_max: 1 << 20,
        lane_in_flight_max: 8192,
        newest: 7,
    };
    let refused = Rejection::new(Code::Unauthorized, "wrong token").hint("see --token");
    vec![
        ("hello of a client", client.encode()),
        ("hello of a peer", peer.encode()),
        ("welcome", Greeting::Welcome(welcome).encode()),
        ("refused", Greeting::Refused(refused).encode()),
    ]
}

pub fn client() -> Vec<(&'static str, ClientMessage)> {
    let opener = Opener { client: 400, attempt: 2 };
    let lane = |target| OpenLane { request: 1, channel: name("c"), target, opener, admin: None };
    let attach = |target, mode| Attach {
        request: 2,
        consumer: 9,
        channel: name("c"),
        target,
        mode,
        client: 400,
    };
    let types = ["telecom::*".parse().unwrap(), "order".parse().unwrap()].into_iter().collect();
    let volatile = AttachTarget::Volatile { start: Start::All, resume_after: Some(41), types };
    let durable = AttachTarget::Durable {
        name: name("d"),
        start: Start::Seq(5),
        admin: None,
        qos: Qos::from([(QosKey::ACK_WAIT, 30_000), (QosKey::MAX_DELIVERIES, 5)]),
        types: Subscription::default(),
    };
    let settle = Settle {
        batch: 6,
        proxy: ProxyId(77),
        fencing: 300,
        acks: [1, 2, 3, 10].into_iter().collect(),
        nacks: vec![Nack { sequences: [5].into_iter().collect(), delay_ms: 1000 }],
        terms: vec![Terminate { sequences: [6].into_iter().collect(), reason: "bad".into() }],
        touches: [8].into_iter().collect(),
    };
    let give_back = Settle {
        batch: 7,
        fencing: 0,
        acks: SeqRanges::new(),
        terms: Vec::new(),
        touches: SeqRanges::new(),
        ..settle.clone()
    };
    let lease = Lease { tenure: Tenure(20), delivery: 3 };
    let pull = Pull { request: 4, consumer: 9, events_max: 64, bytes_max: 4096, wait_ms: 500 };
    let terms = LeaseTerms { length_ms: Some(1000), commit: true };
    let touch = Settle { nacks: Vec::new(), touches: settle.touches.clone(), ..give_back.clone() };
    let claim = Claim {
        identity: ConsumerIdentity { client: 400, consumer: 9 },
        proxy: ProxyId(77),
        held: vec![Held::new(lease, settle.acks.clone())],
        ..Claim::default()
    };
    vec![
        ("open lane, fresh", lane(LaneTarget::Fresh).into()),
        (
            "open lane, named, of an admin",
            OpenLane { admin: Some(name("a")), ..lane(LaneTarget::Named(name("l"))) }.into(),
        ),
        ("open lane, existing", lane(LaneTarget::Existing(LANE)).into()),
        ("publish", Publish::new(LANE, 1, 1000, block()).into()),
        ("close lane", CloseLane::new(3, LANE, 1).into()),
        ("skip", Skip { request: 3, lane: LANE, epoch: 1, through: 12 }.into()),
        ("serve", Serve { request: 4, lane: LANE, epoch: 1 }.into()),
        ("polled", Polled { lane: LANE, epoch: 1, poll: 2, count: 300 }.into()),
        ("attach, volatile, pull", attach(volatile, FlowMode::Pull).into()),
        (
            "attach, durable, push",
            attach(durable, FlowMode::Push { credit_events: 256, credit_bytes: 65536 }).into(),
        ),
        ("credit", Credit { consumer: 9, events: 100, bytes: 1000 }.into()),
        ("pull", pull.into()),
        ("settle", settle.into()),
        ("detach", Detach { consumer: 9 }.into()),
        ("settle reported", {
            let reasons = [(5, "no".to_string())].into();
            SettleReported { reasons, ..SettleReported::new(give_back.clone(), Some(lease)) }.into()
        }),
        ("settle and pull", {
            let settlement = SettleReported::new(give_back.clone(), None);
            let named = PullNamed::new(PullLeased::new(pull, terms), None, None);
            SettleAndPull::new(vec![settlement], vec![named]).into()
        }),
        ("settle delivery", SettleDelivery { lease, settle: give_back }.into()),
        (
            "transact",
            Transact {
                request: 4,
                id: 7,
                acks: vec![(ProxyId(77), 5, 0)],
                channels: vec![name("a"), name("b")],
                events: block().into_bytes(),
                ..Transact::default()
            }
            .into(),
        ),
        ("transact if", {
            let (channels, events) = (vec![name("a"), name("b")], block().into_bytes());
            let transact = Transact { request: 4, id: 7, channels, events, ..Transact::default() };
            TransactIf::new(transact, vec![(1, 9)]).into()
        }),
        ("ping", Ping { nonce: 7 }.into()),
        ("claim", claim.into()),
        ("pull leased", PullLeased::new(pull, terms).into()),
        (
            "pull named",
            PullNamed::new(PullLeased::new(pull, terms), Some(7), Some("w".into())).into(),
        ),
        (
            "touch delivery",
            TouchDelivery::new(SettleDelivery { lease, settle: touch }, 1000).into(),
        ),
        ("hangup", Hangup {}.into()),
        ("watch members", WatchMembers {}.into()),
    ]
}

pub fn delivery(body: &'static str) -> Delivery {
    Delivery {
        seq: 10,
        tenure: Tenure(20),
        lane: LANE,
        sequence: 1000,
        delivery: 1,
        maybe_redelivered: false,
        fencing: 0,
        accepted: Timestamp(1_700_000_000_000_000),
        dead_letter: None,
        settled_below: 0,
        now: Timestamp(0),
        pending: 0,
        event: event(body),
    }
}

pub fn server() -> Vec<(&'static str, ServerMessage)> {
    let opened = LaneOpened {
        request: 1,
        lane: LANE,
        epoch: 2,
        held_since: 1,
        last_sequence: 12,
        channel_interest: true,
        best_effort: false,
    };
    let run = AckRun { first_sequence: 1000, count: 2, first_seq: 10, duplicate: false };
    let refused =
        Some(Rejection { expected: Some(13), ..Rejection::new(Code::OutOfSequence, "15") });
    let busy = Rejection::new(Code::Overloaded, "full");
    let letter = DeadLetter {
        channel: name("c"),
        proxy: name("d"),
        seq: 4,
        attempts: 5,
        reason: "bad".into(),
    };
    let dead = Delivery {
        delivery: 3,
        maybe_redelivered: true,
        dead_letter: Some(Box::new(letter)),
        ..delivery("bc")
    };
    let deliver = Deliver { consumer: 9, tenure: Tenure(20), events: vec![delivery("a"), dead] };
    let already = vec![
        (SeqRange { first: 1, last: 2 }, Some(Outcome::DeadLettered)),
        (SeqRange::one(5), None),
    ];
    let confirmed =
        SettleConfirmed { batch: 6, proxy: ProxyId(77), settled: 3, already, refused: None };
    let attached = Attached {
        request: 2,
        consumer: 9,
        proxy: Some(ProxyId(77)),
        revision: 1,
        next_seq: 11,
        tenure: Tenure(20),
        best_effort: true,
    };
    vec![
        ("lane opened", opened.into()),
        ("publish ack", PublishAck { lane: LANE, epoch: 1, runs: vec![run], refused }.into()),
        ("done", Done { request: 3 }.into()),
        ("poll", Poll { lane: LANE, epoch: 1, poll: 2, most: 300 }.into()),
        ("failed", Failed { request: 4, rejection: busy.clone() }.into()),
        ("backlog", {
            let (settled_below, pending, now) = (10, 300, Timestamp(7));
            let (ack_wait_ms, spared_bytes) = (30_000, 5);
            Backlog { consumer: 9, settled_below, pending, now, ack_wait_ms, spared_bytes }.into()
        }),
        ("attached", attached.into()),
        ("deliver", deliver.into()),
        ("pull done", PullDone { request: 4, consumer: 9, delivered: 64 }.into()),
        ("settle confirmed", confirmed.into()),
        ("closed", Closed { consumer: 9, reason: None }.into()),
        ("gap", Gap { consumer: 9, missed: SeqRange { first: 3, last: 8 } }.into()),
        ("goodbye", Goodbye { reason: busy }.into()),
        ("pong", Pong { nonce: 7 }.into()),
        ("filter failed", {
            let latest = Some(FilterError { seq: 8, kind: "cast".into(), message: "no".into() });
            FilterFailed { consumer: 9, errors: FilterErrors { count: 3, latest } }.into()
        }),
        ("predecessors", Predecessors::new(9, vec![(8, ClusterId(5))]).into()),
        ("suspect", Suspect::new(9, 8, Lease { tenure: Tenure(20), delivery: 3 }).into()),
        ("transacted", {
            let accepted = vec![Placement::new(8, false), Placement::new(3, true)];
            Transacted { request: 4, accepted, ..Transacted::default() }.into()
        }),
        ("moved", Moved { consumer: 9, first_id: ProxyId(77) }.into()),
        ("member addresses", MemberAddresses::new(vec!["a:1".into(), "b:1".into()]).into()),
        ("expired on arrival", {
            let (count, last_sequence, cluster_time, ahead_ms) = (2, 12, Timestamp(7), 1000);
            ExpiredOnArrival { lane: LANE, epoch: 1, count, last_sequence, cluster_time, ahead_ms }
                .into()
        }),
    ]
}

/// All of them as kind and whole body.
pub fn all() -> Vec<(&'static str, u8, Bytes)> {
    let client = client().into_iter().map(|(name, message)| (name, message.encode()));
    let server = server().into_iter().map(|(name, message)| (name, message.encode()));
    handshake()
        .into_iter()
        .chain(client)
        .chain(server)
        .map(|(name, (kind, parts))| (name, kind, Bytes::from(parts.concat())))
        .collect()
}
