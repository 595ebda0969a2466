//! Programs of release 11c9717 that implement or call the server's traits. They reach the product through
//! the adapters in `compat`.

use std::collections::BTreeSet;
use std::future::pending;
use std::sync::{Arc, Mutex, mpsc};

use aqueduct::delivery::{BestEffort, Changes, Cluster, Done, World};
use aqueduct::dispatch::{
    Action, Attachment, ConsumerKey, Dispatcher, Facts, Mode, ProxyFacts, SlotFacts,
};
use aqueduct::machine::{Batch, Command, LaneTarget, Machine, Publish, Reply, Target};
use aqueduct::session::{self, ChannelView, Effect, PlacesView, SeatingView, Session, Terms, View};
use aqueduct::types::*;
use aqueduct::wire::{self, ClientMessage, OpenLane, ServerMessage};

/// A cluster of one machine, with only the methods that the release required.
#[derive(Clone, Default)]
struct OneMachine(Arc<Mutex<Machine>>);

impl Changes for OneMachine {
    async fn next(&mut self) -> Option<BTreeSet<ChannelId>> {
        None
    }
}

impl Cluster for OneMachine {
    type Changes = OneMachine;

    fn submit(&self, _: u64, command: Command, done: Done) {
        let mut machine = self.0.lock().unwrap();
        let index = machine.applied() + 1;
        let batch = Batch { tenure: Tenure(0), stamp: Timestamp(1), commands: vec![command] };
        let reply = machine.apply(index, &batch).remove(0);
        drop(machine);
        done(Ok(reply));
    }
    fn is_congested(&self) -> bool {
        false
    }
    fn common_version(&self) -> u16 {
        12
    }
    fn read<T>(&self, read: impl FnOnce(&Machine) -> T) -> T {
        read(&self.0.lock().unwrap())
    }
    fn now(&self) -> Timestamp {
        Timestamp(1)
    }
    fn tenure(&self) -> Option<Tenure> {
        Some(Tenure(0))
    }
    fn was_handed_over(&self) -> bool {
        false
    }
    async fn tenure_after(&self, _: Option<Tenure>) -> Option<Tenure> {
        pending().await
    }
    async fn confirm(&self) -> Result<(), Rejection> {
        Ok(())
    }
    fn not_serving(&self) -> Rejection {
        Rejection::new(Code::NoLeader, "stopped")
    }
    fn changes(&self) -> OneMachine {
        self.clone()
    }
    fn cached_payload(&self, _: PayloadKey) -> Option<Payload> {
        None
    }
    async fn payloads(&self, _: Vec<PayloadKey>) -> Vec<Result<Payload, String>> {
        Vec::new()
    }
}

/// A program's own view, with only the methods that the release required.
struct Own<'a, T>(&'a T);

macro_rules! pass_on {
    ($(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {
        $(fn $name(&self, $($argument: $type),*) -> $result { self.0.$name($($argument),*) })*
    };
}

impl<T: Facts> Facts for Own<'_, T> {
    pass_on! {
        fn next_unsettled(proxy: ProxyId, from: Seq) -> Option<Seq>;
        fn last_unsettled(proxy: ProxyId, upto: Seq) -> Option<Seq>;
        fn unsettled_from(proxy: ProxyId, from: Seq) -> Option<SeqRange>;
        fn is_pending(proxy: ProxyId, seq: Seq) -> bool;
        fn pending(proxy: ProxyId) -> u64;
        fn slot(channel: ChannelId, seq: Seq) -> Option<SlotFacts>;
        fn next_retained(channel: ChannelId, from: Seq) -> Option<(Seq, SlotFacts)>;
        fn marked(channel: ChannelId, from: Seq) -> impl Iterator<Item = (Seq, SlotFacts)>;
        fn types(channel: ChannelId) -> impl Iterator<Item = (TypeId, &Arc<EventType>)>;
        fn event_type(channel: ChannelId, id: TypeId) -> Option<&Arc<EventType>>;
        fn types_in(channel: ChannelId, range: SeqRange) -> impl Iterator<Item = (SeqRange, TypeId)>;
        fn interest(proxy: ProxyId) -> Interest;
        fn is_scarce(channel: ChannelId) -> bool;
        fn next_seq(channel: ChannelId) -> Option<Seq>;
        fn first_seq(channel: ChannelId) -> Option<Seq>;
        fn channels() -> Vec<ChannelId>;
        fn definitions(channel: ChannelId) -> u64;
        fn proxies(channel: ChannelId) -> Vec<ProxyId>;
        fn subscribers_rest(channel: ChannelId) -> bool;
        fn scheduling(channel: ChannelId) -> Scheduling;
        fn overflow(channel: ChannelId) -> Option<(u64, Discard)>;
        fn proxy(proxy: ProxyId) -> Option<ProxyFacts>;
        fn attempts(proxy: ProxyId, seq: Seq) -> u32;
        fn delay(proxy: ProxyId, seq: Seq) -> Option<Delay>;
    }
}

impl<T: View> View for Own<'_, T> {
    pass_on! {
        fn channel(name: &Name) -> Option<ChannelView>;
        fn first_seq(channel: ChannelId) -> Seq;
        fn next_seq(channel: ChannelId) -> Seq;
        fn retained_from(channel: ChannelId, from: Seq) -> Seq;
        fn retained_since(channel: ChannelId, ms: u64) -> Seq;
        fn proxy(channel: ChannelId, name: &Name) -> Option<session::ProxyView>;
        fn place_of(proxy: ProxyId) -> Option<(Name, Name)>;
        fn member_cluster(token: &TokenDigest) -> Option<Arc<MemberCluster>>;
        fn places(channel: ChannelId) -> Option<PlacesView>;
        fn seating(open: &OpenLane) -> Option<SeatingView>;
        fn supply(lane: LaneId) -> Result<Supply, Rejection>;
        fn common_version() -> u16;
        fn has_interest(channel: ChannelId) -> bool;
    }
}

fn submit(cluster: &impl Cluster, command: Command) -> Reply {
    let (tell, told) = mpsc::channel();
    cluster.submit(1, command, Box::new(move |outcome| tell.send(outcome).unwrap()));
    told.try_recv().unwrap().unwrap()
}

/// The sequences that a new dispatcher delivers to a consumer of the proxy.
fn delivered(world: World<'_>, proxy: ProxyId) -> Vec<Seq> {
    let mut dispatcher = Dispatcher::new(Tenure(0));
    let consumer = (ConsumerKey(1), ConsumerIdentity::default());
    let mode = Mode::Push { events: 10, bytes: 1000 };
    dispatcher.attach(&Own(&world), consumer, Attachment::Durable(proxy), mode).unwrap();
    let events =
        dispatcher.poll(&Own(&world), Timestamp(1)).into_iter().flat_map(|action| match action {
            Action::Deliver { events, .. } => events,
            _ => Vec::new(),
        });
    events.map(|event| event.seq).collect()
}

#[test]
fn a_dispatcher_follows_a_programs_own_cluster_and_facts() {
    let cluster = BestEffort::new(OneMachine::default());
    let name = Name::new("jobs").unwrap();
    let create = Command::CreateChannel { name: name.clone(), qos: Qos::default() };
    let Reply::ChannelCreated { channel } = submit(&cluster, create) else { panic!() };
    let create = Command::CreateProxy {
        channel,
        name,
        start: Start::New,
        admin: None,
        qos: Qos::default(),
        types: Subscription::default(),
    };
    let Reply::ProxyReady { proxy, created: true, .. } = submit(&cluster, create) else { panic!() };
    let opener = Opener { client: 1, attempt: 1 };
    let open = Command::OpenLane { channel, target: LaneTarget::Fresh, opener, admin: None };
    let Reply::LaneOpened { lane, epoch, .. } = submit(&cluster, open) else { panic!() };
    let event = Event::default().encode().unwrap();
    let length = (event.as_bytes().len() as u32).to_le_bytes();
    let events = [&length[..], event.as_bytes()].concat().into();
    submit(
        &cluster,
        Command::Publish(Publish { channel, lane, epoch, first_sequence: 1, count: 1, events }),
    );
    assert_eq!(cluster.see(|world| delivered(world, proxy)), [1]);

    submit(&cluster, Command::Suspend { target: Target::Proxy(proxy), suspended: true });
    assert!(cluster.see(|world| delivered(world, proxy)).is_empty());
}

#[test]
fn a_session_opens_a_lane_with_a_programs_own_view() {
    let cluster = OneMachine::default();
    let terms = Terms { version: 12, home: ClusterId(1), event_bytes_max: 1000, member: None };
    let mut session =
        Session::new(aqueduct::delivery::SessionId(1), Tenure(0), terms, Default::default());
    let open = OpenLane {
        request: 7,
        channel: Name::default_channel(),
        target: wire::LaneTarget::Fresh,
        opener: Opener { client: 1, attempt: 1 },
        admin: None,
    };
    cluster.read(|machine| session.on_message(ClientMessage::OpenLane(open), &Own(machine)));
    let Some(Effect::Propose { command, pending }) = session.take_effects().pop() else { panic!() };
    let reply = submit(&cluster, command);
    cluster.read(|machine| session.on_reply(pending, Ok(reply), &Own(machine)));
    let Some(Effect::Send(ServerMessage::LaneOpened(opened))) = session.take_effects().pop() else {
        panic!()
    };
    assert_eq!(opened.request, 7);
}
