//! The manifests under `deploy/kubernetes`: their own commands, variables and probes, through the
//! procedures of docs/operate/kubernetes.md.

mod files;
mod site;

use std::collections::BTreeSet;
use std::fs;
use std::process::{Output, Stdio};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use self::files::Manifest;
use self::site::{Container, Host, Site};
use crate::support::{SOON, binary, both, json_lines, slot};

const DATA_DIR: &str = "/var/lib/aqueduct/node";

fn aqueduct(host: &Host, line: &str) -> Command {
    host.command(&format!("aqueduct {line}").split(' ').collect::<Vec<_>>())
}

async fn succeed(command: &mut Command) -> Output {
    let output = tokio::time::timeout(SOON, command.output()).await.expect("it ends").unwrap();
    assert!(output.status.success(), "{command:?}:\n{}", both(&output));
    output
}

async fn run(host: &Host, line: &str) -> Vec<Value> {
    json_lines(&succeed(aqueduct(host, line).args(["--output", "jsonl"])).await)
}

/// Checks that the cluster has this many members and that all vote, and returns its status.
async fn voters(host: &Host, count: usize) -> Value {
    let status = run(host, "status").await.remove(0);
    let nodes = status["nodes"].as_array().unwrap();
    assert!(nodes.len() == count && nodes.iter().all(|n| n["role"] != "learner"), "{status:#}");
    status
}

/// Starts all containers, and only then waits until they are ready.
async fn start_all(site: &mut Site, containers: impl IntoIterator<Item = Container>) -> Vec<Host> {
    let mut hosts = Vec::new();
    for container in containers {
        hosts.push(site.start(container).await);
    }
    for host in &hosts {
        host.ready().await;
    }
    hosts
}

/// Stops all pods, and deletes the volumes of those with these ordinals.
async fn scale_to_zero(site: &mut Site, pods: Vec<Host>, lost: &[usize]) {
    for pod in pods {
        site.stop(pod).await;
    }
    lost.iter().for_each(|ordinal| delete_claim(site, *ordinal));
}

fn delete_claim(site: &Site, ordinal: usize) {
    fs::remove_dir_all(site.path(&format!("data-aqueduct-{ordinal}"))).unwrap();
}

/// Checks that a consumer gets the events `0` to `count - 1`.
async fn receives(host: &Host, consumer: &str, count: usize) {
    let events = run(host, &format!("sub default --name {consumer} --max {count}")).await;
    let bodies = events.iter().map(|event| event["body_base64"].as_str().unwrap().to_string());
    let wanted = (0..count).map(|n| STANDARD.encode(n.to_string()));
    assert_eq!(bodies.collect::<BTreeSet<_>>(), wanted.collect(), "{consumer}");
}

#[tokio::test]
#[ignore = "slow: scripts/nightly runs it"]
async fn a_stateful_set_keeps_its_events_through_updates_and_lost_volumes() {
    let _slot = slot().await;
    let Some(mut site) = Site::new().await else { return };
    let manifest = Manifest::read(false);
    let pods_of = |ordinals: std::ops::Range<usize>| ordinals.map(|ordinal| manifest.pod(ordinal));
    let (service, port) = &manifest.service;

    // Alone a pod lives, and says for whom it waits.
    let first = site.start(manifest.pod(0)).await;
    first.unready(&manifest.pod(2).name).await;
    let mut pods = start_all(&mut site, pods_of(1..3)).await;
    first.ready().await;
    pods.insert(0, first);
    pods.iter().for_each(|pod| site.add_name(pod, service));
    let cluster = voters(&pods[0], 3).await["cluster_id"].clone();
    assert!(cluster.is_string());
    for consumer in ["updated", "recovered", "restored"] {
        run(&pods[0], &format!("proxy create default {consumer}")).await;
    }

    // A supplier that knows only the service publishes all along.
    let mut client = Container { name: "client".into(), ..manifest.pod(9) };
    client.environment.insert("AQUEDUCT_SERVERS".into(), format!("tcp://{service}:{port}"));
    let client = site.create(client).await;
    let mut supplier = aqueduct(&client, "pub default --quiet --timeout 60");
    let mut supplier = supplier.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    let (mut input, mut count) = (supplier.stdin.take().unwrap(), 0);
    let supplying = async {
        loop {
            // Shorter than a pipe's atomic write, so a line is written whole or not at all.
            input.write_all(format!("{count}\n").as_bytes()).await.unwrap();
            count += 1;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let replacing = async {
        // A rolling update, and then the founder loses its volume.
        for (ordinal, is_lost) in [(2, false), (1, false), (0, false), (0, true)] {
            site.cache_names(ordinal == 0);
            site.stop(pods.remove(ordinal)).await;
            if is_lost {
                delete_claim(&site, ordinal);
            }
            pods.insert(ordinal, site.start(manifest.pod(ordinal)).await);
            if ordinal == 0 {
                // The others still dial its old address. Without a log it knows no voter to ask.
                let why = if is_lost { "no leader has reached" } else { "but does not reach" };
                pods[0].unready(&format!("{why} this node at {}", manifest.pod(0).name)).await;
                site.cache_names(false);
            }
            pods[ordinal].ready().await;
            site.add_name(&pods[ordinal], service);
        }
    };
    tokio::select! { () = replacing => {}, () = supplying => {} }
    drop(input);
    assert!(supplier.wait().await.unwrap().success());
    assert_eq!(voters(&pods[0], 3).await["cluster_id"], cluster);
    receives(&client, "updated", count).await;
    run(&client, "audit").await;
    let backup = succeed(&mut aqueduct(&pods[1], "backup -")).await.stdout;

    // Two volumes are lost.
    scale_to_zero(&mut site, pods, &[1, 2]).await;
    let maintenance = site.create(files::maintenance()).await;
    run(&maintenance, &format!("recover {DATA_DIR} --yes-data-may-be-lost")).await;
    let pods = start_all(&mut site, pods_of(0..3)).await;
    voters(&pods[1], 3).await;
    run(&pods[1], "cluster release --yes").await;
    receives(&pods[1], "recovered", count).await;

    // All are lost.
    scale_to_zero(&mut site, pods, &[0, 1, 2]).await;
    let maintenance = site.create(files::maintenance()).await;
    let mut restore = aqueduct(&maintenance, &format!("restore - --data-dir {DATA_DIR}"));
    let mut restore = restore.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap();
    restore.stdin.take().unwrap().write_all(&backup).await.unwrap();
    assert!(restore.wait().await.unwrap().success());
    let pods = start_all(&mut site, pods_of(0..3)).await;
    voters(&pods[2], 3).await;
    run(&pods[2], "cluster release --yes").await;
    receives(&pods[2], "restored", count).await;

    for complaint in ["sets nothing", "have access to the data directory"] {
        assert!(!site.logs().contains(complaint), "{complaint}");
    }
}

#[tokio::test]
async fn a_stateful_set_with_tls_forms_grows_and_shrinks() {
    let _slot = slot().await;
    let Some(mut site) = Site::new().await else { return };
    let manifest = Manifest::read(true);
    let hosts = format!("*.{},{}", manifest.domain(), manifest.service.0);
    let mut init = Command::new(binary());
    succeed(init.args(["cert", "init", "--host", &hosts]).arg(site.path("certs"))).await;
    fs::create_dir(site.path("aqueduct-tls")).unwrap();
    for (file, key) in [("node.pem", "tls.crt"), ("node.key", "tls.key"), ("ca.pem", "ca.crt")] {
        fs::copy(site.path("certs").join(file), site.path("aqueduct-tls").join(key)).unwrap();
    }

    let pods = start_all(&mut site, (0..3).map(|ordinal| manifest.pod(ordinal))).await;
    let fourth = site.start(manifest.pod(3)).await;
    fourth.ready().await;
    assert_eq!(voters(&fourth, 4).await["cluster_name"], "events");

    // A deleted pod takes new clients while its service may still send them.
    let deleted = Instant::now();
    let mut hook = fourth.command(&manifest.pre_stop());
    tokio::join!(succeed(&mut hook), run(&fourth, "pub default late"));
    assert!(deleted.elapsed() >= Duration::from_secs(5));
    site.stop(fourth).await;
    assert!(deleted.elapsed() < manifest.pod(3).grace);
    run(&pods[0], "cluster remove 4").await;
    voters(&pods[0], 3).await;
}
