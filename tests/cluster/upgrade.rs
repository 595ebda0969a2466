//! A cluster keeps the protocol and the defaults of the release before until its upgrade is finished.

use aqueduct::client::{Client, Options, SubscribeOptions};
use aqueduct::types::{Name, Qos, QosKey, Start};
use serde_json::{Value, json};

use crate::filters::steps::{order, words};
use crate::support::{Cluster, both, cluster};

async fn run(cluster: &Cluster, line: &str) -> Vec<Value> {
    cluster.lines(&line.split(' ').collect::<Vec<_>>()).await
}

/// The effective values of some properties of the proxy `name`.
async fn defaults(cluster: &Cluster, name: &str) -> Value {
    let report = run(cluster, &format!("qos get default --proxy {name}")).await.remove(0);
    let properties = report["properties"].as_array().unwrap();
    let of =
        |key| properties.iter().find(|line| line["property"] == key).unwrap()["effective"].clone();
    json!(["max_deliveries", "redelivery_delay_max", "on_filter_error"].map(of))
}

pub async fn release(cluster: &mut Cluster, id: u64) {
    let node = cluster.local.node(id).unwrap();
    node.terminate().await.unwrap();
    let at = node.extra.iter().position(|flag| flag == "--protocol-version-max").unwrap();
    node.extra.drain(at..at + 2);
    cluster.restart(id).await;
}

async fn refusal(cluster: &Cluster) -> String {
    let output = cluster.run(&["cluster", "finish-upgrade", "--yes"]).await;
    assert!(!output.status.success(), "{}", both(&output));
    both(&output)
}

#[tokio::test]
async fn an_upgrade_is_finished_only_by_the_command_and_when_all_nodes_speak_the_new_protocol() {
    let mut cluster = cluster(3, &["--protocol-version-max", "18"]).await;
    run(&cluster, "proxy create default old").await;
    release(&mut cluster, 1).await;
    release(&mut cluster, 2).await;
    cluster.audit().await;
    let said = refusal(&cluster).await;
    assert!(said.contains("node 3 at") && said.contains("protocol_version_max"), "{said}");

    release(&mut cluster, 3).await;
    cluster.local.node(3).unwrap().kill().await.unwrap();
    let said = refusal(&cluster).await;
    assert!(said.contains("node 3 at") && said.contains("does not answer"), "{said}");

    cluster.restart(3).await;
    cluster.audit().await;
    let status = both(&cluster.run(&["status"]).await);
    assert!(status.contains("aqueduct cluster finish-upgrade"), "{status}");
    assert_eq!(defaults(&cluster, "old").await, json!([0, 0, "skip"]));

    run(&cluster, "clusters add eu --publish work --consume *").await;
    for previous in [18, 19] {
        let finished = run(&cluster, "cluster finish-upgrade").await.remove(0);
        assert_eq!([&finished["previous_protocol"], &finished["protocol"]], [previous, 19]);
    }
    let said = both(&cluster.run(&["cluster", "finish-upgrade"]).await);
    assert!(said.contains("clusters set eu --consume") && !said.contains("--publish"), "{said}");
    let set = run(&cluster, "clusters set eu --consume none").await.remove(0);
    assert_eq!(set["clusters"][0]["consume"], json!([]));
    let table = both(&cluster.run(&["clusters", "ls"]).await);
    assert!(["CONSUME", "work", "none"].iter().all(|word| table.contains(word)), "{table}");
    cluster.audit().await;
    assert_eq!(cluster.status().await.unwrap()["unfinished_upgrade"], Value::Null);
    assert_eq!(defaults(&cluster, "old").await, json!([0, 3_600_000, "dead_letter"]));
    run(&cluster, "proxy create default new").await;
    assert_eq!(defaults(&cluster, "new").await, json!([25, 3_600_000, "dead_letter"]));
}

#[tokio::test]
async fn a_new_property_does_not_finish_an_upgrade() {
    let mut cluster = cluster(1, &["--protocol-version-max", "18"]).await;
    run(&cluster, "pub default x").await;
    release(&mut cluster, 1).await;
    let file = cluster.path("definitions.toml");
    std::fs::write(&file, "[channels.applied.qos]\njob_history = true\n").unwrap();
    let apply = format!("apply {} --yes", file.display());
    let lines = [
        "qos set default job_history=false",
        "qos set default job_history=true",
        "qos unset default job_history --yes",
        "qos set default rate_limit_per_key=10/s",
        "channel create jobs --qos job_history=true",
        "proxy create default w --qos rate_limit_per_key=10/s",
        &apply,
    ];
    for line in lines {
        let said = both(&cluster.run(&words(line)).await);
        assert!(said.contains("aqueduct cluster finish-upgrade"), "{line}: {said}");
    }

    // A consumer creates its proxy without the admin service.
    let client = Client::connect(Options::new(cluster.local.servers())).await.unwrap();
    let attach = async |name: &str, start| {
        let mut options = SubscribeOptions::durable(Name::new(name).unwrap()).from(start);
        options.qos = Qos::from_iter([(QosKey::RATE_LIMIT_PER_KEY, Some(0))]);
        client.subscribe(Name::new("default").unwrap(), options).await.map(drop)
    };
    let starts = [("all", Start::All), ("last", Start::last(1))];
    for (name, start) in starts {
        let refusal = attach(name, start).await.unwrap_err().to_string();
        assert!(refusal.contains("needs protocol version 19"), "{name}: {refusal}");
    }

    assert_eq!(run(&cluster, "cluster finish-upgrade --yes").await[0]["previous_protocol"], 18);
    for line in lines {
        run(&cluster, line).await;
    }
    for (name, start) in starts {
        attach(name, start).await.unwrap();
    }
}

#[tokio::test]
async fn a_new_cluster_has_the_new_defaults_and_an_urgent_event_passes_a_backlog() {
    let cluster = cluster(1, &[]).await;
    assert_eq!(cluster.status().await.unwrap()["unfinished_upgrade"], Value::Null);
    run(&cluster, "proxy create default w").await;
    run(&cluster, "pub default --count 5").await;
    let pull = "pull default --name w --batch 2 --wait 20 --ack manual";
    let seqs = |events: Vec<Value>| json!(events.iter().map(|it| &it["seq"]).collect::<Vec<_>>());
    assert_eq!(seqs(run(&cluster, pull).await), json!([1, 2]));
    run(&cluster, "pub default urgent --priority 1").await;
    assert_eq!(seqs(run(&cluster, pull).await), json!([6, 3]));
}

#[tokio::test]
async fn a_filter_takes_key_once_no_older_node_can_evaluate_it() {
    let line = "proxy create default w --from all --filter key='ada'";
    let held_back = cluster(1, &["--protocol-version-max", "18"]).await;
    let others = [
        "sub default --filter key='ada'",
        "events ls default --filter key='ada'",
        "events erase default --filter key='ada' --yes",
    ];
    for line in others.into_iter().chain([line]) {
        let refused = both(&held_back.run(&words(line)).await);
        assert!(refused.contains("write partitionkey"), "{line}: {refused}");
    }
    drop(held_back);

    let cluster = cluster(1, &[]).await;
    for key in ["bob", "ada"] {
        run(&cluster, &format!("pub default x --key {key}")).await;
    }
    run(&cluster, line).await;
    assert_eq!(order(&run(&cluster, "sub default --name w --until now").await), [2]);
}
