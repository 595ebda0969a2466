//! The commands for users, connections and certificates, and the rights that other commands need.

use std::os::unix::fs::PermissionsExt;
use std::process::{Output, Stdio};
use std::time::Instant;

use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Child;

use crate::support::{
    CLIENT_TOKEN, Cluster, SOON, both, cluster, command, json_lines, secured_cluster, tls_cluster,
};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

/// Runs a command line with a token, and checks its exit code.
async fn expect(cluster: &Cluster, token: &str, line: &str, code: i32) -> Output {
    let mut command = cluster.command_as(token, &words(line));
    let output = command.current_dir(cluster.path("")).output().await.expect("run the program");
    assert_eq!(output.status.code(), Some(code), "{line}: {}", both(&output));
    output
}

/// The one JSON document that a command line prints for `root`.
async fn document(cluster: &Cluster, line: &str) -> Value {
    json_lines(&expect(cluster, CLIENT_TOKEN, &format!("{line} -o jsonl"), 0).await).remove(0)
}

fn start(cluster: &Cluster, token: &str, line: &str) -> Child {
    let mut command = cluster.command_as(token, &words(line));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().expect("start the program")
}

/// Waits until `user` has a connection with a lane or a consumer, and returns it.
async fn connection_of(cluster: &Cluster, user: &str) -> Value {
    let deadline = Instant::now() + SOON;
    loop {
        let listed = document(cluster, &format!("connections ls --user {user}")).await;
        let mut connections = listed["connections"].as_array().expect("a list").iter();
        if let Some(open) = connections.find(|c| c["lanes"] == 1 || c["consumers"] == 1) {
            return open.clone();
        }
        assert!(Instant::now() < deadline, "{user} does not connect: {listed}");
    }
}

#[tokio::test]
async fn a_new_user_does_not_get_the_lane_of_a_removed_one_of_its_name() {
    let cluster = secured_cluster(1, "").await;
    let on_lane = "pub default x --lane import";
    let removed = cluster.add_user("ann", &words("--publish default")).await;
    expect(&cluster, &removed, on_lane, 0).await;
    document(&cluster, "user rm ann").await;
    let new = cluster.add_user("ann", &words("--publish default")).await;
    let refused = both(&expect(&cluster, &new, on_lane, 3).await);
    assert!(refused.contains("belongs to another user"), "{refused}");
    document(&cluster, "user set ann --manage default").await;
    expect(&cluster, &new, on_lane, 0).await;
}

#[tokio::test]
async fn set_replaces_only_what_is_given() {
    let cluster = secured_cluster(1, "").await;
    let token = cluster.add_user("shop", &words("--publish a,b --publish c* --role monitor")).await;
    let mut rights = json!({"publish": ["a", "b", "c*"], "consume": [], "manage": [],
        "hosts": [], "role": "monitor", "max_connections": null});
    assert_eq!(document(&cluster, "user show shop").await["rights"], rights);
    for (flag, field, value) in [
        ("--consume d", "consume", json!(["d"])),
        ("--host web*", "hosts", json!(["web*"])),
        ("--manage e --manage f", "manage", json!(["e", "f"])),
        ("--max-connections 7", "max_connections", json!(7)),
        ("--publish none", "publish", json!([])),
        ("--manage=", "manage", json!([])),
        ("--role none", "role", Value::Null),
        ("--max-connections default", "max_connections", Value::Null),
    ] {
        rights[field] = value;
        assert_eq!(document(&cluster, &format!("user set shop {flag}")).await["rights"], rights);
    }
    let caller = json_lines(&expect(&cluster, &token, "user whoami -o jsonl", 0).await).remove(0);
    assert_eq!((&caller["name"], &caller["rights"]), (&json!("shop"), &rights));

    for (line, code, said) in [
        ("user ls", 0, "shop"),
        ("user set shop", 64, "nothing to change"),
        ("user add shop", 3, "shop"),
        ("user show nobody", 3, "there is no user 'nobody'"),
        ("user set shop --publish client.token cluster.token", 64, "quote the pattern"),
        ("user set shop --publish node.toml", 0, "'node.toml' is also a file"),
        ("user rm shop", 0, "removed shop"),
        ("user ls", 0, "no users"),
    ] {
        let output = both(&expect(&cluster, CLIENT_TOKEN, line, code).await);
        assert!(output.contains(said) && !output.contains("protect nothing"), "{line}: {output}");
    }
    assert!(!both(&expect(&cluster, &token, "user whoami", 3).await).contains(&token));
}

#[tokio::test]
async fn a_token_is_easy_to_save_and_an_open_node_is_pointed_out() {
    let cluster = cluster(1, &[]).await;
    let added = expect(&cluster, "", "user add shop --publish default", 0).await;
    assert!(both(&added).contains("rights protect nothing"), "{}", both(&added));
    let printed = String::from_utf8(added.stdout).unwrap();
    expect(&cluster, &format!("\u{feff}{}\r\n", printed.trim()), "pub default hello", 0).await;
    expect(&cluster, &printed, "status", 3).await;
    assert!(both(&expect(&cluster, "\n", "status", 0).await).contains("is empty"));

    let saved = || std::fs::read_to_string(cluster.path("t")).unwrap();
    let output = expect(&cluster, "", "user add billing --token-out t", 0).await;
    let first = saved();
    assert!(!both(&output).contains(first.trim()));
    assert_eq!(cluster.path("t").metadata().unwrap().permissions().mode() & 0o777, 0o600);
    expect(&cluster, "", "user add other --token-out t", 64).await;
    expect(&cluster, "", "user rotate nobody --token-out t", 3).await;
    expect(&cluster, "", "user rotate billing --overlap 0 --token-out missing/t", 64).await;
    std::fs::write(cluster.path("key"), "no token").unwrap();
    expect(&cluster, "", "user rotate billing --overlap 0 --token-out key", 64).await;
    assert_eq!(saved(), first);
    expect(&cluster, &first, "user whoami", 0).await;
    expect(&cluster, "", "user rotate billing --overlap 0 --token-out t", 0).await;
    expect(&cluster, &first, "user whoami", 3).await;
    expect(&cluster, &saved(), "user whoami", 0).await;
}

#[tokio::test]
async fn both_tokens_work_until_the_overlap_ends() {
    let cluster = secured_cluster(1, "").await;
    let first = cluster.add_user("shop", &words("--consume default")).await;
    let rotated = expect(&cluster, CLIENT_TOKEN, "user rotate shop", 0).await;
    assert!(both(&rotated).contains("works for 1h more"), "{}", both(&rotated));
    let second = String::from_utf8(rotated.stdout).unwrap();
    for token in [&first, &second] {
        expect(&cluster, token, "user whoami", 0).await;
    }

    let subscriber = start(&cluster, &second, "sub default");
    connection_of(&cluster, "shop").await;
    let began = Instant::now();
    let third = document(&cluster, "user rotate shop --overlap 2s").await;
    assert_eq!(third["name"], "shop");
    let ended = tokio::time::timeout(SOON, subscriber.wait_with_output()).await.unwrap().unwrap();
    assert_eq!(ended.status.code(), Some(3), "{}", both(&ended));
    assert!(began.elapsed().as_secs() >= 2, "the old token stopped early");
    for (token, code) in [(first.as_str(), 3), (&second, 3), (third["token"].as_str().unwrap(), 0)]
    {
        expect(&cluster, token, "user whoami", code).await;
    }
}

/// A session in order: the only right of the user who runs a command, and its line.
const LEAST_RIGHTS: &[(&str, &str)] = &[
    ("manage", "channel create c"),
    ("manage", "qos set c max_queue_length=1000"),
    ("manage", "admin create c group"),
    ("consume", "proxy create c p --admin group"),
    ("manage", "filter set c true --proxy p"),
    ("manage", "proxy suspend c p"),
    ("manage", "proxy resume c p"),
    ("manage", "qos set c --proxy p max_deliveries=1"),
    ("publish", "pub c one --lane l"),
    ("publish", "pub c --count 5"),
    ("publish", "serve c --lane meter --file readings"),
    ("publish", "serve c --lane meter --file readings --from-line 3"),
    ("consume", "sub c --from all --max 1"),
    ("consume", "sub c --from all --max 1 --filter true --max-in-flight 5"),
    ("consume", "sub c --name q --from all --cloud-events --idle-exit 0.2"),
    ("consume", "pull c --name q --wait 0"),
    ("consume", "pull c --name p --batch 2 --exec false"),
    ("consume", "events ls c"),
    ("consume", "events show c 1"),
    ("consume", "explain c 1"),
    ("consume", "filter test true --channel c"),
    ("consume", "dead ls c"),
    ("consume", "dead show c 1"),
    ("manage", "dead replay c 1"),
    ("manage", "dead drop c --all"),
    ("publish", "explain c"),
    ("publish", "channel ls"),
    ("publish", "channel show c"),
    ("publish", "channel types c"),
    ("publish", "proxy ls c"),
    ("publish", "proxy show c p"),
    ("publish", "admin ls c"),
    ("publish", "admin show c group"),
    ("publish", "filter ls c"),
    ("publish", "qos get c --proxy p"),
    ("publish", "qos validate c max_queue_length=5"),
    ("publish", "scheduler show c"),
    ("manage", "proxy purge c p"),
    ("manage", "proxy seek c p --from all"),
    ("manage", "filter clear c --proxy p"),
    ("manage", "proxy rm c q"),
    ("monitor", "status"),
    ("monitor", "audit"),
    ("monitor", "cluster ls"),
    ("monitor", "bridge ls"),
    ("monitor", "clusters ls"),
    ("monitor", "user show publish"),
    ("monitor", "connections ls"),
];

#[tokio::test]
async fn every_command_works_with_its_least_right_and_is_refused_nothing() {
    let cluster = secured_cluster(1, "").await;
    std::fs::write(cluster.path("readings"), "1\n2\n").unwrap();
    let mut tokens = std::collections::BTreeMap::new();
    for right in ["publish", "consume", "manage"] {
        tokens.insert(right, cluster.add_user(right, &[&format!("--{right}"), "c"]).await);
    }
    tokens.insert("monitor", cluster.add_user("monitor", &["--role", "monitor"]).await);
    let refusals = || {
        let is_refusal =
            |line: &&str| line.contains("aqueduct::access") && line.contains("refused");
        cluster.logs().lines().filter(is_refusal).collect::<Vec<_>>().join("\n")
    };
    let run = async |right: &str, line: &str| {
        let output = expect(&cluster, &tokens[right], line, 0).await;
        assert_eq!(refusals(), "", "{line}");
        output
    };
    for (right, line) in LEAST_RIGHTS {
        run(right, line).await;
    }
    for verdict in ["touch", "ack", "nack"] {
        let pulled = run("consume", "pull c --name p --batch 1 --ack manual -o jsonl").await;
        let token = json_lines(&pulled)[0]["token"].as_str().unwrap().to_string();
        run("consume", &format!("{verdict} c p {token}")).await;
    }
    run("manage", "channel rm c").await;
    expect(&cluster, &tokens["publish"], "status", 3).await;
    assert_ne!(refusals(), "", "this test does not see refusals");
}

#[tokio::test]
async fn a_running_command_ends_with_the_reason_when_its_right_or_token_goes() {
    let cluster = secured_cluster(1, "").await;
    let lines =
        ["sub default", "sub default --name p --ack auto", "sub default --name m --ack manual"];
    let check = async |user: String, line: &str| {
        for (change, reason) in [
            (format!("user set {user} --publish none --consume none"), "lacks the right"),
            (format!("user rm {user}"), "no user has this token"),
        ] {
            cluster.run(&["user", "rm", &user]).await;
            let token =
                cluster.add_user(&user, &words("--publish default --consume default")).await;
            // It waits so long for a new token in its file, so all lines run at once.
            let mut running = start(&cluster, &token, &format!("{line} --timeout 5"));
            // Its input stays open, so that only the refusal can end it.
            let _input = running.stdin.take();
            connection_of(&cluster, &user).await;
            document(&cluster, &change).await;
            let ended = tokio::time::timeout(SOON, running.wait_with_output()).await;
            let ended = ended.unwrap_or_else(|_| panic!("{line} outlives {change}")).unwrap();
            assert_eq!(ended.status.code(), Some(3), "{line}, {change}: {}", both(&ended));
            assert!(both(&ended).contains(reason), "{line}, {change}: {}", both(&ended));
        }
    };
    let lines = lines.into_iter().chain(["pub default", "serve default"]).enumerate();
    futures::future::join_all(lines.map(|(nth, line)| check(format!("shop{nth}"), line))).await;
}

#[tokio::test]
async fn a_connection_over_tls_is_listed_and_closed() {
    let cluster = tls_cluster(1, "").await;
    let token = cluster.add_user("shop", &words("--publish default")).await;
    let mut publisher = start(&cluster, &token, "pub default -o jsonl");
    let open = connection_of(&cluster, "shop").await;
    assert_eq!([&open["user"], &open["name"], &open["adapter"]], ["shop", "cli", "tls"]);
    let id = open["id"].as_str().unwrap();
    let table = both(&expect(&cluster, CLIENT_TOKEN, "connections", 0).await);
    assert!(table.lines().any(|row| row.contains(id) && row.contains("default")), "{table}");

    assert_eq!(document(&cluster, &format!("connections close {id}")).await["id"], id);
    publisher.stdin.as_mut().unwrap().write_all(b"after\n").await.unwrap();
    let mut acks = BufReader::new(publisher.stdout.take().unwrap()).lines();
    let ack = tokio::time::timeout(SOON, acks.next_line()).await.unwrap().unwrap().unwrap();
    assert_eq!(serde_json::from_str::<Value>(&ack).unwrap()["seq"], 1);
    assert_ne!(connection_of(&cluster, "shop").await["id"], id);
    expect(&cluster, CLIENT_TOKEN, &format!("connections close {id}"), 3).await;
    let ended = publisher.wait_with_output().await.unwrap();
    assert!(ended.status.success() && both(&ended).contains("; reconnecting"), "{}", both(&ended));
}

#[tokio::test]
async fn the_scheme_and_the_ca_file_decide_how_a_server_is_dialled() {
    let cluster = tls_cluster(1, "").await;
    expect(&cluster, "", "cert init foreign --host 127.0.0.1", 0).await;
    for (scheme, ca_file, said) in [
        ("", "certs/ca.pem", None),
        ("tls://", "certs/ca.pem", None),
        ("tcp://", "certs/ca.pem", Some("TLS")),
        ("tls://", "foreign/ca.pem", Some("certificate")),
        ("", "node.toml", Some("node.toml")),
    ] {
        for line in ["status", "pub default hello"] {
            let line = format!("{line} --ca-file {ca_file} --token-file client.token --timeout 2");
            let mut command = command(&format!("{scheme}{}", cluster.servers()), &words(&line));
            let output = command.current_dir(cluster.path("")).output().await.unwrap();
            let text = both(&output);
            assert_eq!(output.status.success(), said.is_none(), "{scheme} {line}: {text}");
            assert!(text.contains(said.unwrap_or_default()), "{scheme} {line}: {text}");
        }
    }
}
