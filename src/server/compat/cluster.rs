//! The trait `Cluster` as it was released, with the released replies, and all that takes such a cluster.

use aqueduct_pure::compat::{Reply, World};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::core::consensus::{self, Prepare, RaftRuntime, Replica, needs_version};
use crate::core::delivery::{self, Changes, Cluster as Current, Handle, MachinePair, Transient};
use crate::core::machine::{Command, Machine, ProtocolLevel};
use crate::core::session::{self, End, Options};
use crate::support::env::Runtime;
use crate::transport::{FrameReader, FrameWriter};
use crate::types::{ClusterId, Payload, PayloadKey, Rejection, Tenure, Timestamp};
use crate::wire::{Hello, RECORDED_LEASES_SINCE};

pub type Done = Box<dyn FnOnce(Result<Reply, Rejection>) + Send>;

pub trait Cluster: Clone + Send + Sync + 'static {
    type Changes: Changes;
    fn submit(&self, source: u64, command: Command, done: Done);
    fn is_congested(&self) -> bool;
    fn common_version(&self) -> u16;
    fn check_version(&self, since: u16, feature: &str) -> Result<(), Rejection> {
        match self.common_version() {
            common if common < since => Err(needs_version(feature, since, "a member", common)),
            _ => Ok(()),
        }
    }

    fn may_record_leases(&self) -> bool {
        self.common_version() >= RECORDED_LEASES_SINCE
    }

    fn may_record_jobs(&self) -> bool {
        self.common_version() >= ProtocolLevel::V16.version()
    }

    fn before_handover(&self, _prepare: Prepare) {}

    fn cluster_id(&self) -> ClusterId {
        ClusterId(0)
    }

    fn read<T>(&self, read: impl FnOnce(&Machine) -> T) -> T;
    fn read_pair<T>(&self, read: impl FnOnce(World<'_>) -> T) -> T {
        self.see(read)
    }

    fn see<T>(&self, read: impl FnOnce(World<'_>) -> T) -> T {
        self.read(|machine| read(World::of_facts(machine)))
    }

    fn now(&self) -> Timestamp;
    fn wall(&self) -> Timestamp {
        self.now()
    }

    fn client_addresses(&self) -> Vec<String> {
        Vec::new()
    }

    fn tenure(&self) -> Option<Tenure>;
    fn was_handed_over(&self) -> bool;
    fn tenure_after(&self, seen: Option<Tenure>) -> impl Future<Output = Option<Tenure>> + Send;
    fn confirm(&self) -> impl Future<Output = Result<(), Rejection>> + Send;
    fn not_serving(&self) -> Rejection;
    fn changes(&self) -> Self::Changes;
    fn cached_payload(&self, key: PayloadKey) -> Option<Payload>;
    fn payloads(
        &self,
        keys: Vec<PayloadKey>,
    ) -> impl Future<Output = Vec<Result<Payload, String>>> + Send;

    /// The product's own clusters override this, so that newer replies pass through them whole.
    fn submit_current(&self, source: u64, command: Command, done: delivery::Done) {
        self.submit(source, command, Box::new(|outcome| done(outcome.map(Into::into))));
    }
}

/// The methods that are the same in both traits.
macro_rules! unchanged_methods {
    ($($to:tt)*) => {
        aqueduct_pure::forward! { $($to)*;
            fn is_congested() -> bool;
            fn common_version() -> u16;
            fn check_version(since: u16, feature: &str) -> Result<(), Rejection>;
            fn may_record_leases() -> bool;
            fn may_record_jobs() -> bool;
            fn before_handover(prepare: Prepare) -> ();
            fn cluster_id() -> ClusterId;
            fn now() -> Timestamp;
            fn wall() -> Timestamp;
            fn client_addresses() -> Vec<String>;
            fn tenure() -> Option<Tenure>;
            fn was_handed_over() -> bool;
            fn tenure_after(seen: Option<Tenure>) -> impl Future<Output = Option<Tenure>> + Send;
            fn confirm() -> impl Future<Output = Result<(), Rejection>> + Send;
            fn not_serving() -> Rejection;
            fn changes() -> Self::Changes;
            fn cached_payload(key: PayloadKey) -> Option<Payload>;
            fn payloads(keys: Vec<PayloadKey>) -> impl Future<Output = Vec<Result<Payload, String>>> + Send;
        }
    };
}

/// Implements the released trait with one of the product's clusters.
macro_rules! released_methods {
    (|$this:ident| $target:expr) => {
        unchanged_methods!(Current, |$this| $target);

        fn submit(&self, source: u64, command: Command, done: Done) {
            self.submit_current(source, command, Box::new(|outcome| done(outcome.map(Into::into))));
        }

        fn submit_current(&self, source: u64, command: Command, done: delivery::Done) {
            let $this = self;
            Current::submit($target, source, command, done);
        }

        fn read<T>(&self, read: impl FnOnce(&Machine) -> T) -> T {
            let $this = self;
            Current::read($target, read)
        }

        fn see<T>(&self, read: impl FnOnce(World<'_>) -> T) -> T {
            let $this = self;
            Current::read_pair($target, |pair| read(pair.into()))
        }
    };
}

/// Gives a program's cluster to the product.
#[derive(Clone)]
pub struct Adapted<C>(pub C);

impl<C: Cluster> Current for Adapted<C> {
    type Changes = C::Changes;

    unchanged_methods!(Cluster, |adapted| &adapted.0);

    fn submit(&self, source: u64, command: Command, done: delivery::Done) {
        self.0.submit_current(source, command, done);
    }

    fn read<T>(&self, read: impl FnOnce(&Machine) -> T) -> T {
        self.0.read(read)
    }

    fn read_pair<T>(&self, read: impl FnOnce(MachinePair<'_>) -> T) -> T {
        self.0.read_pair(|world| read(MachinePair::new(world.facts, world.transient)))
    }
}

impl<E: RaftRuntime> Cluster for Replica<E> {
    type Changes = consensus::Changes;

    released_methods!(|replica| replica);
}

#[derive(Clone)]
pub struct BestEffort<C>(delivery::BestEffort<Adapted<C>>);

impl<C: Cluster> BestEffort<C> {
    pub fn new(cluster: C) -> BestEffort<C> {
        BestEffort(delivery::BestEffort::new(Adapted(cluster)))
    }

    pub fn transient(&self) -> Transient {
        self.0.transient()
    }
}

impl<C: Cluster> Cluster for BestEffort<C> {
    type Changes = <delivery::BestEffort<Adapted<C>> as Current>::Changes;

    released_methods!(|cluster| &cluster.0);
}

pub fn start<C: Cluster, E: Runtime>(cluster: C, env: E) -> Handle {
    delivery::start(Adapted(cluster), env)
}

pub async fn serve<R: AsyncRead + Unpin, W: AsyncWrite + Unpin, C: Cluster, E: Runtime>(
    reader: FrameReader<R>,
    frames: FrameWriter<W>,
    hello: &Hello,
    options: Options<C, E>,
) -> End {
    let options = Options {
        cluster: Adapted(options.cluster),
        delivery: options.delivery,
        suppliers: options.suppliers,
        audience: options.audience,
        refusals: options.refusals,
        env: options.env,
        home: options.home,
        event_bytes_max: options.event_bytes_max,
        shutdown: options.shutdown,
    };
    session::serve(reader, frames, hello, options).await
}
