//! Sign-in with the JWTs of OIDC issuers: a mock that signs anything, and two real ones.

mod expiry;
#[path = "../../chaos/src/testbed/issuer.rs"]
mod issuer;
mod keys;
mod ports;
mod real_issuers;

use std::sync::Arc;
use std::time::Duration;

use aqueduct::unstable::cli::local::Ready;
use aqueduct::unstable::types::{Code, Rejection};
use aqueduct::unstable::wire::LaneTarget;
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use self::issuer::Issuer;
use crate::access::connections::{Admin, Wire, open_lane};
use crate::agent::process::until;
use crate::http::client::{Answer, Http};
use crate::support::{Cluster, secured_cluster};

/// Longer than any test.
const HOUR: Duration = Duration::from_secs(3_600);
/// Each user may publish only to the channel of its name. Only root may publish to all three.
const CHANNELS: [&str; 3] = ["default", "shop", "ops"];

/// Whom a port takes a token for, or why it refuses it.
type Outcome = Result<String, Rejection>;

/// A cluster with an `oidc_file`, the users `shop` and `ops`, and their channels.
struct Site {
    cluster: Cluster,
    oidc_file: NamedTempFile,
}

impl Site {
    /// `issuers` is the text of the `oidc_file`, and `settings` has further lines for the nodes.
    async fn start(nodes: usize, issuers: &str, settings: &str) -> Site {
        let oidc_file = NamedTempFile::new().unwrap();
        std::fs::write(&oidc_file, issuers).unwrap();
        let settings = format!("oidc_file = {:?}\n{settings}", oidc_file.path());
        let site = Site { cluster: secured_cluster(nodes, &settings).await, oidc_file };
        // `ops` has a token, so a cluster below protocol 19 can have this user too.
        site.run("user add ops --publish ops").await;
        for channel in &CHANNELS[1..] {
            site.run(&format!("channel create {channel}")).await;
        }
        site
    }

    /// A site whose rules can name `shop`, a user without a token.
    async fn with_shop(nodes: usize, issuers: &str, settings: &str) -> Site {
        let site = Site::start(nodes, issuers, settings).await;
        site.run("user add shop --no-token --publish shop --consume jobs.* --manage jobs.*").await;
        site
    }

    /// A site whose mock issuer stands for `shop`.
    async fn with_mock(nodes: usize, settings: &str) -> (Site, Arc<Issuer>) {
        let issuer = Arc::new(Issuer::start().await.unwrap());
        (Site::with_shop(nodes, &issuer.settings("shop"), settings).await, issuer)
    }

    /// Runs a command as root. Its words have no spaces.
    async fn run(&self, command: &str) -> Vec<Value> {
        self.cluster.lines(&command.split(' ').collect::<Vec<_>>()).await
    }

    fn nodes(&self) -> impl Iterator<Item = &Ready> {
        self.cluster.local.nodes.iter().map(|node| &node.ready)
    }

    /// The outcomes at all ports of all nodes, as soon as none of them says to try again.
    async fn outcomes(&self, token: &str) -> Vec<Outcome> {
        let ask = async || {
            let nodes = self.nodes().map(|node| outcomes_at(node, token));
            futures::future::join_all(nodes).await.concat()
        };
        let is_final = |outcome: &Outcome| !outcome.as_ref().is_err_and(|why| why.code.retryable());
        until("every port decides", ask, |all| all.iter().all(is_final)).await
    }

    async fn assert_accepts(&self, token: &str, user: &str) {
        let outcomes = self.outcomes(token).await;
        assert!(are_all(&outcomes, user), "not all are {user}: {outcomes:#?}");
    }

    /// Every refusal must contain `cause`, and none the token.
    async fn assert_refuses(&self, token: &str, cause: &str) {
        let outcomes = self.outcomes(token).await;
        let is_right =
            |why: &Rejection| why.message.contains(cause) && !why.message.contains(token);
        let is_refused = |outcome: &Outcome| outcome.as_ref().is_err_and(is_right);
        assert!(outcomes.iter().all(is_refused), "not all say '{cause}': {outcomes:#?}");
    }
}

fn are_all(outcomes: &[Outcome], user: &str) -> bool {
    outcomes.iter().all(|outcome| outcome.as_deref() == Ok(user))
}

/// A token of the mock that outlasts the test.
fn lasting_token(issuer: &Issuer) -> String {
    issuer.sign(&issuer.claims(HOUR)).unwrap()
}

/// Each way into a node resolves a token by itself.
async fn outcomes_at(node: &Ready, token: &str) -> Vec<Outcome> {
    let http = Http::new(&node.http_addr).token(token);
    let name = |caller: Value| caller["name"].as_str().expect("a name").to_string();
    vec![
        native_publisher(&node.client_addr, token).await,
        admin_caller(&node.client_addr, token).await.map(name),
        admin_caller(&node.admin_addr, token).await.map(name),
        http_publisher(&http).await,
        body_of(&http.get("/v1/whoami").await).map(name),
    ]
}

async fn admin_caller(addr: &str, token: &str) -> Result<Value, Rejection> {
    Admin::open(addr, token).await?.call("Whoami", &json!({})).await
}

async fn native_publisher(addr: &str, token: &str) -> Outcome {
    let mut wire = Wire::open(addr, token).await?;
    permitted(async |channel| wire.lane(open_lane(channel, LaneTarget::Fresh)).await.map(drop))
        .await
}

async fn http_publisher(http: &Http) -> Outcome {
    let path = |channel: &str| format!("/v1/channels/{channel}/events");
    permitted(async |channel| body_of(&http.send("POST", &path(channel), "x").await).map(drop))
        .await
}

/// The names of the channels that the caller may publish to. That is a user's name, and three names for root.
async fn permitted(mut publish: impl AsyncFnMut(&str) -> Result<(), Rejection>) -> Outcome {
    let mut names = Vec::new();
    for channel in CHANNELS {
        match publish(channel).await {
            Ok(()) => names.push(channel),
            Err(why) if why.code == Code::NotAllowed => {}
            Err(why) => return Err(why),
        }
    }
    Ok(names.join(" "))
}

fn body_of(answer: &Answer) -> Result<Value, Rejection> {
    let body = answer.json(answer.status);
    let Some(error) = body.get("error") else { return Ok(body) };
    let code = serde_json::from_value(error["code"].clone()).expect("a code");
    Err(Rejection::new(code, error["message"].as_str().expect("a message")))
}
