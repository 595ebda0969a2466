//! Every message survives a round trip, and large events are not copied in either direction.

use bytes::Bytes;
use proptest::prelude::*;

use super::examples;
use crate::types::{
    Code, Event, LaneId, Lease, Name, Opener, Outcome, ProxyId, Qos, QosKey, Rejection, SeqRange,
    SeqRanges, Start, Subscription, Tenure, Timestamp, TokenDigest, TypePattern,
};
use crate::wire::*;

fn back<T>((kind, parts): Encoded, decode: fn(u8, Bytes) -> Result<T, WireError>) -> T {
    decode(kind, parts.concat().into()).unwrap()
}

#[test]
fn every_example_comes_back() {
    for (name, message) in examples::client() {
        assert_eq!(back(message.encode(), ClientMessage::decode), message, "{name}");
    }
    for (name, message) in examples::server() {
        assert_eq!(back(message.encode(), ServerMessage::decode), message, "{name}");
    }
    for (name, encoded) in examples::handshake() {
        let again = match encoded.0 {
            1 => back(encoded.clone(), Hello::decode).encode(),
            _ => back(encoded.clone(), Greeting::decode).encode(),
        };
        assert_eq!(again, encoded, "{name}");
    }
}

#[test]
fn only_a_relay_says_who_and_where_its_client_is() {
    let member = Some(TokenDigest::of_new([7; 32]).1);
    let origin = Some(ClientOrigin::new("192.0.2.1:5", "tls"));
    for (member, origin) in [(member, None), (None, origin.clone()), (member, origin)] {
        let relayed = Hello { member, origin, ..Hello::new(Service::RelayData, "node 2") };
        assert_eq!(back(relayed.encode(), Hello::decode), relayed);
        let direct = Hello { service: Service::Data, ..relayed };
        assert_eq!(back(direct.encode(), Hello::decode), Hello::new(Service::Data, "node 2"));
    }
}

#[test]
fn only_a_relay_says_whom_a_jwt_stands_for() {
    use crate::types::{Identity, Name, limits};

    let long = "x".repeat(limits::IDENTITY_TEXT_BYTES_MAX);
    let identity = Identity::new(&long, &long, &long);
    let mut relayed = Hello {
        member: Some(TokenDigest::of_new_user([7; 32]).1),
        origin: Some(ClientOrigin::new("192.0.2.1:5", "tls")),
        signed_in: Some(crate::wire::SignedIn { user: Name::new("ops").unwrap(), identity }),
        ..Hello::new(Service::RelayAdmin, "node 2")
    };
    assert_eq!(back(relayed.encode(), Hello::decode), relayed);
    let direct = Hello { service: Service::Admin, ..relayed.clone() };
    assert_eq!(back(direct.encode(), Hello::decode), Hello::new(Service::Admin, "node 2"));

    relayed.signed_in.as_mut().unwrap().identity.sub.push('x');
    let (kind, parts) = relayed.encode();
    assert!(Hello::decode(kind, parts.concat().into()).is_err());
}

#[test]
fn a_hello_with_the_longest_jwt_fits_into_the_handshake() {
    use crate::types::limits::{HANDSHAKE_BYTES_MAX, JWT_BYTES_MAX, PEER_NAME_BYTES_MAX};

    let name = "n".repeat(PEER_NAME_BYTES_MAX);
    let hello = Hello { token: "x".repeat(JWT_BYTES_MAX), ..Hello::new(Service::Data, name) };
    assert!(hello.encode().1.concat().len() <= HANDSHAKE_BYTES_MAX);
    assert_eq!(back(hello.encode(), Hello::decode), hello);
}

#[test]
fn only_a_client_asks_for_the_leader_alone() {
    for (service, heard) in [(Service::Data, true), (Service::Admin, false)] {
        let hello = Hello { leader_only: true, ..Hello::new(service, "cli") };
        assert_eq!(back(hello.encode(), Hello::decode), Hello { leader_only: heard, ..hello });
    }
}

#[test]
fn large_events_are_shared() {
    let event = Event::of_body(vec![5; 100_000]).encode().unwrap();
    let small = examples::delivery("small");
    let large = Delivery { event: event.clone(), ..small.clone() };
    let deliver = Deliver {
        consumer: 1,
        tenure: small.tenure,
        events: vec![small.clone(), large, small.clone(), small],
    };
    let (kind, parts) = deliver.encode();
    let sizes: Vec<_> = parts.iter().map(Bytes::len).collect();
    assert_eq!(sizes.len(), 3, "gathered, shared, gathered: {sizes:?}");
    assert_eq!(parts[1].as_ptr(), event.as_bytes().as_ptr());

    let body = Bytes::from(parts.concat());
    let inside = body.as_ptr_range();
    let ServerMessage::Deliver(got) = ServerMessage::decode(kind, body).unwrap() else {
        panic!("another kind");
    };
    assert_eq!(got, deliver);
    assert!(got.events.iter().all(|d| inside.contains(&d.event.as_bytes().as_ptr())));
}

fn name() -> impl Strategy<Value = Name> {
    "[a-z0-9_][a-zA-Z0-9._-]{0,20}".prop_map(|text| Name::new(text).unwrap())
}

fn lane() -> impl Strategy<Value = LaneId> {
    (any::<u64>(), any::<u32>()).prop_map(|(index, position)| LaneId { index, position })
}

fn start() -> impl Strategy<Value = Start> {
    prop_oneof![Just(Start::New), Just(Start::All), any::<u64>().prop_map(Start::Seq)]
}

fn ranges() -> impl Strategy<Value = SeqRanges> {
    let edge = prop_oneof![0u64..100, any::<u64>(), u64::MAX - 50..=u64::MAX];
    prop::collection::vec((edge, 0u64..9), 0..8).prop_map(|items| {
        let range =
            |(first, more): (u64, u64)| SeqRange { first, last: first.saturating_add(more) };
        items.into_iter().map(range).collect()
    })
}

fn rejection() -> impl Strategy<Value = Rejection> {
    (".{0,30}", ".{0,30}", any::<Option<u64>>()).prop_map(|(message, hint, expected)| Rejection {
        expected,
        ..Rejection::new(Code::ChannelFull, message).hint(hint)
    })
}

fn subscription() -> impl Strategy<Value = Subscription> {
    let pattern =
        "[a-z*]{1,9}(::[a-z*]{0,9})?".prop_map(|text| text.parse::<TypePattern>().unwrap());
    prop::collection::vec(pattern, 0..4).prop_map(|patterns| patterns.into_iter().collect())
}

fn target() -> impl Strategy<Value = AttachTarget> {
    prop_oneof![
        (start(), any::<Option<u64>>(), subscription()).prop_map(|(start, resume_after, types)| {
            AttachTarget::Volatile { start, resume_after, types }
        }),
        (name(), any::<Option<u32>>(), start(), subscription()).prop_map(
            |(name, wait, start, types)| {
                let (admin, mut qos) = (Some(name.clone()), Qos::default());
                qos.set(QosKey::ACK_WAIT, wait.map(i64::from));
                AttachTarget::Durable { name, start, admin, qos, types }
            }
        ),
    ]
}

fn settle() -> impl Strategy<Value = Settle> {
    let nack =
        (ranges(), any::<u64>()).prop_map(|(sequences, delay_ms)| Nack { sequences, delay_ms });
    let term = (ranges(), ".{0,9}").prop_map(|(sequences, reason)| Terminate { sequences, reason });
    let parts = (prop::collection::vec(nack, 0..3), prop::collection::vec(term, 0..3));
    (any::<u64>(), any::<u64>(), ranges(), parts, ranges()).prop_map(
        |(batch, proxy, acks, (nacks, terms), touches)| Settle {
            batch,
            proxy: ProxyId(proxy),
            fencing: proxy / 3,
            acks,
            nacks,
            terms,
            touches,
        },
    )
}

fn client_message() -> impl Strategy<Value = ClientMessage> {
    let publish = (lane(), any::<u32>(), any::<u64>(), 1usize..40).prop_map(
        |(lane, epoch, first, events)| {
            let mut block = EventsBlockBuilder::new();
            (0..events).for_each(|_| block.push(&examples::event("some body")));
            Publish::new(lane, epoch, first, block.finish()).into()
        },
    );
    let attach = (any::<u32>(), any::<u32>(), name(), target(), any::<Option<(u32, u64)>>());
    let attach = attach.prop_map(|(request, consumer, channel, target, push)| {
        let mode = match push {
            Some((credit_events, credit_bytes)) => FlowMode::Push { credit_events, credit_bytes },
            None => FlowMode::Pull,
        };
        Attach { request, consumer, channel, target, mode, client: u64::from(request) << 9 }.into()
    });
    let opener = (any::<u64>(), any::<u64>());
    let opener = opener.prop_map(|(client, attempt)| Opener { client, attempt });
    let open =
        (any::<u32>(), name(), name(), opener).prop_map(|(request, channel, lane, opener)| {
            OpenLane { request, channel, target: LaneTarget::Named(lane), opener, admin: None }
                .into()
        });
    let leased = (settle(), any::<u64>(), any::<u32>()).prop_map(|(settle, tenure, delivery)| {
        SettleDelivery { lease: Lease { tenure: Tenure(tenure), delivery }, settle }.into()
    });
    prop_oneof![publish, attach, open, leased, settle().prop_map(ClientMessage::from)]
}

fn delivery() -> impl Strategy<Value = Delivery> {
    let letter = (name(), name(), any::<u64>(), any::<u32>(), ".{0,20}").prop_map(
        |(channel, proxy, seq, attempts, reason)| {
            Box::new(DeadLetter { channel: channel.dead_letter(), proxy, seq, attempts, reason })
        },
    );
    let numbers = (any::<u64>(), any::<u64>(), any::<u32>(), any::<u64>());
    let event = prop::collection::vec(any::<u8>(), 0..2000)
        .prop_map(|body| Event::of_body(body).encode().unwrap());
    (numbers, lane(), any::<bool>(), prop::option::of(letter), event).prop_map(
        |((seq, sequence, delivery, accepted), lane, maybe_redelivered, dead_letter, event)| {
            let accepted = Timestamp(accepted);
            Delivery {
                seq,
                tenure: Tenure(0),
                lane,
                sequence,
                delivery,
                maybe_redelivered,
                fencing: seq / 5,
                accepted,
                dead_letter,
                settled_below: 0,
                now: Timestamp(0),
                pending: 0,
                event,
            }
        },
    )
}

fn server_message() -> impl Strategy<Value = ServerMessage> {
    let deliver = (any::<u32>(), any::<u64>(), prop::collection::vec(delivery(), 0..6)).prop_map(
        |(consumer, tenure, mut events)| {
            let tenure = Tenure(tenure);
            events.iter_mut().for_each(|delivery: &mut Delivery| delivery.tenure = tenure);
            Deliver { consumer, tenure, events }.into()
        },
    );
    let run = (any::<u64>(), any::<u32>(), any::<u64>(), any::<bool>()).prop_map(
        |(first_sequence, count, first_seq, duplicate)| AckRun {
            first_sequence,
            count,
            first_seq,
            duplicate,
        },
    );
    let answer = (prop::collection::vec(run, 0..5), prop::option::of(rejection()));
    let ack = (lane(), any::<u32>(), answer).prop_map(|(lane, epoch, (runs, refused))| {
        PublishAck { lane, epoch, runs, refused }.into()
    });
    let outcome = prop::option::of(prop::sample::select(Outcome::ALL.to_vec()));
    let already = (any::<u64>(), outcome).prop_map(|(seq, outcome)| (SeqRange::one(seq), outcome));
    let confirmed = (any::<u64>(), any::<u64>(), prop::collection::vec(already, 0..5)).prop_map(
        |(batch, settled, already)| {
            let refused = None;
            SettleConfirmed { batch, proxy: ProxyId(batch), settled, already, refused }.into()
        },
    );
    let failed = (any::<u32>(), rejection())
        .prop_map(|(request, rejection)| Failed { request, rejection }.into());
    prop_oneof![deliver, ack, confirmed, failed]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn client_messages_come_back(message in client_message()) {
        prop_assert_eq!(back(message.encode(), ClientMessage::decode), message);
    }

    #[test]
    fn server_messages_come_back(message in server_message()) {
        prop_assert_eq!(back(message.encode(), ServerMessage::decode), message);
    }
}
