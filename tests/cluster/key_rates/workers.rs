//! Workers that pull from the proxy `w` as fast as they can, and note when each key was served. The
//! body of a job names its key.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use aqueduct::client::{Client, Options, SubscribeOptions};
use aqueduct::types::{Name, Seq, Tenure};
use tokio::task::JoinSet;

use crate::support::{CLIENT_TOKEN, Cluster};

/// A delivery, which happened between these two times.
#[derive(Debug, Clone, Copy)]
pub struct Served {
    pub seq: Seq,
    pub tenure: Tenure,
    pub asked: Instant,
    pub answered: Instant,
}

#[derive(Default)]
pub struct Seen {
    /// In the order of the answers.
    pub by_key: HashMap<String, Vec<Served>>,
    pub count: usize,
    tenures: Vec<Tenure>,
}

impl Seen {
    /// How many leaders have delivered.
    pub fn tenures(&self) -> usize {
        self.tenures.len()
    }

    /// How many keys the latest leader has served so often.
    pub fn keys_served_lately(&self, times: usize) -> usize {
        let is_late = |served: &&Served| Some(&served.tenure) == self.tenures.iter().max();
        self.by_key.values().filter(|all| all.iter().filter(is_late).count() >= times).count()
    }

    /// Checks that any two deliveries of a key can have been so far apart.
    pub fn assert_apart(&self, interval: Duration) {
        for (key, all) in &self.by_key {
            for (at, later) in all.iter().enumerate() {
                for earlier in &all[..at] {
                    let apart = later.answered.duration_since(earlier.asked);
                    let apart = apart.max(earlier.answered.duration_since(later.asked));
                    assert!(apart >= interval, "{key}: {earlier:?} and {later:?}");
                }
            }
        }
    }
}

pub struct Workers {
    seen: Arc<Mutex<Seen>>,
    _tasks: JoinSet<()>,
}

pub async fn connect(cluster: &Cluster) -> Client {
    Client::connect(Options::new(cluster.local.servers()).token(CLIENT_TOKEN)).await.unwrap()
}

impl Workers {
    pub async fn start(cluster: &Cluster, count: usize) -> Workers {
        let seen = Arc::<Mutex<Seen>>::default();
        let mut tasks = JoinSet::new();
        for _ in 0..count {
            tasks.spawn(work(connect(cluster).await, seen.clone()));
        }
        Workers { seen, _tasks: tasks }
    }

    pub fn count(&self) -> usize {
        self.seen.lock().unwrap().count
    }

    /// Waits for a condition. It fails if nothing is delivered for the time of `patience`.
    pub async fn until(&self, patience: Duration, holds: impl Fn(&Seen) -> bool) {
        let mut progress = (self.count(), Instant::now());
        while !holds(&self.seen.lock().unwrap()) {
            if self.count() > progress.0 {
                progress = (self.count(), Instant::now());
            }
            assert!(progress.1.elapsed() < patience, "stuck after {} deliveries", progress.0);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    pub fn stop(self) -> Seen {
        std::mem::take(&mut self.seen.lock().unwrap())
    }
}

async fn work(client: Client, seen: Arc<Mutex<Seen>>) {
    let options = SubscribeOptions::durable(Name::new("w").unwrap());
    let mut puller = client.puller(Name::default_channel(), options).await.unwrap();
    loop {
        let asked = Instant::now();
        // A short wait keeps the time of a delivery exact.
        let jobs = puller.fetch(2000, Duration::from_millis(50)).await.unwrap();
        let answered = Instant::now();
        {
            let mut seen = seen.lock().unwrap();
            for job in &jobs {
                let key = String::from_utf8_lossy(&job.event.body()).into_owned();
                let served = Served { seq: job.seq, tenure: job.tenure, asked, answered };
                seen.by_key.entry(key).or_default().push(served);
                if !seen.tenures.contains(&job.tenure) {
                    seen.tenures.push(job.tenure);
                }
            }
            seen.count += jobs.len();
        }
        if !jobs.is_empty() {
            puller.settler().ack(&Vec::from_iter(jobs.iter().map(|job| job.seq))).await.unwrap();
        }
    }
}
