//! The end of a token costs running work nothing.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use aqueduct::client::{Client, Job, LaneChoice, Options, SubscribeOptions};
use aqueduct::types::{Event, Start};
use aqueduct::unstable::cli::local::Ready;
use futures::FutureExt;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::{interval, timeout};

use super::Site;
use super::issuer::Issuer;
use crate::access::connections::{Wire, name};
use crate::agent::process::until;
use crate::http::client::{Answer, Http};
use crate::support::{CLIENT_TOKEN, SOON};

/// The proxies of a node's channel, each of which gets two jobs. The shared ones have leases that are shorter than
/// a job.
const PROXIES: [(&str, &str); 4] = [
    ("rust", "ack_wait=5s"),
    ("http", "ack_wait=5s"),
    ("rust-exclusive", "exclusive_consumer=true"),
    ("http-exclusive", "exclusive_consumer=true"),
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_exclusive_proxies_and_streams_outlast_three_tokens_at_the_leader_and_at_a_follower() {
    let (site, issuer) = Site::with_mock(2, "stay_if_overloaded = true\n").await;
    let token_file = &site.cluster.path("jwt");
    let at_nodes = site.nodes().map(|node| async {
        let channel = format!("jobs.{}", node.node_id);
        AtNode { site: &site, issuer: &issuer, node, token_file, channel }.check().await;
    });
    tokio::select! {
        failed = issuer.renew_file(token_file) => panic!("{failed:?}"),
        ended = timeout(SOON * 2, futures::future::join_all(at_nodes)) => ended.map(drop).unwrap(),
    }
}

/// Returns when the node has closed four connections in a row at their tokens' ends. Any other client of that node
/// has then lost at least three.
async fn outlast_tokens(issuer: &Issuer, addr: &str) {
    for _ in 0..4 {
        match Wire::open(addr, &issuer.brief_token().unwrap()).await {
            Ok(mut wire) => wire.closed().await,
            // The machine is busy.
            Err(why) => assert!(why.to_string().contains("expired"), "{why}"),
        }
    }
}

/// Clients that use only one node, and only brief tokens.
struct AtNode<'a> {
    site: &'a Site,
    issuer: &'a Arc<Issuer>,
    node: &'a Ready,
    token_file: &'a Path,
    channel: String,
}

impl AtNode<'_> {
    async fn check(&self) {
        let (site, channel) = (self.site, &self.channel);
        site.run(&format!("channel create {channel}")).await;
        site.run(&format!("channel create {channel}.stream --retention 1h")).await;
        for (proxy, qos) in PROXIES {
            site.run(&format!("proxy create {channel} {proxy} --qos {qos}")).await;
        }
        site.run(&format!("pub {channel} --count 2")).await;
        tokio::join!(
            self.rust_jobs_run_once().boxed_local(),
            self.rust_holder_stays().boxed_local(),
            self.http_job_keeps_its_lease("http").boxed_local(),
            self.http_job_keeps_its_lease("http-exclusive").boxed_local(),
            self.streams_miss_nothing().boxed_local(),
        );
        for (proxy, _) in PROXIES {
            let shown = site.run(&format!("proxy show {channel} {proxy}")).await.remove(0);
            assert_eq!([&shown["acked"], &shown["pending"]], [2, 0], "{shown:#}");
        }
    }

    async fn outlast_tokens(&self) {
        outlast_tokens(self.issuer, &self.node.client_addr).await;
    }

    fn options(&self) -> Options {
        Options { seek_leader: false, ..Options::new([&self.node.client_addr]) }
    }

    async fn client(&self) -> Client {
        // On a busy machine, the first token can expire on its way.
        let connect =
            async || Client::connect(self.options().with_token_file(self.token_file)).await;
        until("a client is admitted", connect, Result::is_ok).await.unwrap()
    }

    async fn root(&self) -> Client {
        Client::connect(self.options().token(CLIENT_TOKEN)).await.unwrap()
    }

    /// Sends a request with a new token, and again if that has expired on its way.
    async fn request(&self, send: impl AsyncFn(Http) -> Answer) -> Answer {
        let http = || Http::new(&self.node.http_addr).token(&self.issuer.brief_token().unwrap());
        until("a request is admitted", async || send(http()).await, |it| it.status != 401).await
    }

    async fn rust_jobs_run_once(&self) {
        let attempts = Arc::new(Mutex::new(Vec::new()));
        let (seen, issuer, addr) =
            (attempts.clone(), self.issuer.clone(), self.node.client_addr.clone());
        let handler = move |job: Job| {
            seen.lock().push((job.delivery.seq, job.delivery.delivery));
            let (issuer, addr) = (issuer.clone(), addr.clone());
            async move {
                outlast_tokens(&issuer, &addr).await;
                Ok(())
            }
        };
        let options = SubscribeOptions::durable(name("rust"));
        let worker = self.client().await.worker(name(&self.channel), options);
        worker.concurrency(3).until_empty().run(handler).await.unwrap();
        attempts.lock().sort();
        assert_eq!(*attempts.lock(), [(1, 1), (2, 1)]);
    }

    async fn rust_holder_stays(&self) {
        let (client, root) = (self.client().await, self.root().await);
        let options = || SubscribeOptions::durable(name("rust-exclusive"));
        let mut holder = client.subscribe(name(&self.channel), options()).await.unwrap();
        let [first, second] = [holder.next().await.unwrap(), holder.next().await.unwrap()];
        // Its token does not expire, so it would take over at any gap.
        let mut standby = root.subscribe(name(&self.channel), options()).await.unwrap();
        tokio::select! {
            () = self.outlast_tokens() => {}
            taken = standby.next() => panic!("the standby got {taken:?}"),
            repeated = holder.next() => panic!("the holder got {repeated:?}"),
        }
        holder.ack(&[first.seq, second.seq]).await.unwrap();
        holder.flush().await.unwrap();
        let shown = self.site.run(&format!("proxy show {} rust-exclusive", self.channel)).await;
        assert_eq!(shown[0]["fencing_token"], first.fencing);
    }

    async fn http_job_keeps_its_lease(&self, proxy: &str) {
        let post = async |action: &str, body: Value| {
            let path = format!("/v1/channels/{}/proxies/{proxy}/{action}", self.channel);
            self.request(async |http| http.json("POST", &path, body.clone()).await).await.json(200)
        };
        let pull = async |id: &str| loop {
            // A pull ends without events when its token does.
            let body = json!({"id": id, "consumer": "one", "max": 1, "wait_ms": 500});
            if let Some(job) = post("pull", body).await["deliveries"].get(0) {
                break job.clone();
            }
        };
        let settle = async |verdict: &str, job: &Value| {
            let answer = post("settle", json!({verdict: [job["token"]]})).await;
            assert_eq!(answer["results"][0]["ok"], true, "{verdict} at {proxy}: {answer}");
        };

        let first = pull("first").await;
        let touching = async {
            let mut pace = interval(Duration::from_millis(300));
            loop {
                pace.tick().await;
                settle("touch", &first).await;
            }
        };
        tokio::select! {
            () = self.outlast_tokens() => {}
            () = touching => {}
        }
        // Only the holder gets the second job while the first one runs.
        let second = pull("second").await;
        assert_eq!(
            [&first["seq"], &second["seq"], &first["delivery"], &second["delivery"]],
            [1, 2, 1, 1]
        );
        assert_eq!(second["fencing"], first["fencing"]);
        settle("ack", &first).await;
        settle("ack", &second).await;
    }

    async fn streams_miss_nothing(&self) {
        let channel = format!("{}.stream", self.channel);
        let (last, native, (over_http, responses)) = tokio::join!(
            self.publish(&channel),
            self.read_natively(&channel),
            self.read_over_http(&channel)
        );
        let all = Vec::from_iter(1..=last);
        assert_eq!([native, over_http], [all.clone(), all]);
        assert!(responses > 1, "the stream did not end with its token");
    }

    /// Publishes until three tokens have ended, and then the event `end`, whose sequence it returns.
    async fn publish(&self, channel: &str) -> u64 {
        let client = self.root().await;
        let publisher = client.publisher(name(channel), LaneChoice::Fresh).await.unwrap();
        let mut expiries = std::pin::pin!(self.outlast_tokens());
        let mut pace = interval(Duration::from_millis(20));
        loop {
            tokio::select! { biased;
                () = &mut expiries => break,
                _ = pace.tick() => {}
            }
            publisher.publish(&Event::of_body("x")).await.unwrap();
        }
        publisher.publish(&Event::of_body("end")).await.unwrap().seq
    }

    async fn read_natively(&self, channel: &str) -> Vec<u64> {
        let (client, options) = (self.client().await, SubscribeOptions::default().from(Start::All));
        let mut subscriber = client.subscribe(name(channel), options).await.unwrap();
        let mut seqs = Vec::new();
        loop {
            let delivery = subscriber.next().await.unwrap();
            seqs.push(delivery.seq);
            if delivery.event.body() == "end" {
                return seqs;
            }
        }
    }

    /// Resumes the stream as a browser does. Returns its sequences, and the number of responses.
    async fn read_over_http(&self, channel: &str) -> (Vec<u64>, usize) {
        let path = format!("/v1/channels/{channel}/events?from=1");
        let (mut seqs, mut last_id) = (Vec::new(), None::<String>);
        let mut responses = 0;
        loop {
            let open = async |http: Http| {
                let http = last_id.iter().fold(http, |http, id| http.header("last-event-id", id));
                http.header("accept", "text/event-stream").get(&path).await
            };
            let answer = self.request(open).await;
            assert_eq!(answer.status, 200, "{answer:?}");
            responses += 1;
            for message in String::from_utf8_lossy(&answer.body).split("\n\n") {
                let field = |prefix| message.lines().find_map(|line| line.strip_prefix(prefix));
                last_id = field("id: ").map(String::from).or(last_id);
                let (None, Some(data)) = (field("event: "), field("data: ")) else { continue };
                let data: Value = serde_json::from_str(data).unwrap();
                seqs.extend(data["seq"].as_u64());
                if data["event"]["data_base64"] == "ZW5k" {
                    return (seqs, responses);
                }
            }
        }
    }
}
