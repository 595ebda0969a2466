//! `export` and `apply`, and their guide.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;

use serde_json::{Value, json};

use crate::access::records::logged;
use crate::support::{Cluster, both, clusters, secured_cluster};

const GUIDE: &str = include_str!("../../docs/operate/definitions.md");
const EVERYTHING: &str = include_str!("../../src/cli/commands/definitions/tests/everything.toml");

/// Runs a command line without a terminal, checks its exit code, and returns its stdout.
async fn run(cluster: &Cluster, line: &str, code: i32) -> String {
    let mut command = cluster.command(&Vec::from_iter(line.split(' ')));
    command.current_dir(cluster.path("")).stdin(Stdio::null());
    let output = command.output().await.expect("run the program");
    assert_eq!(output.status.code(), Some(code), "{line}: {}", both(&output));
    String::from_utf8(output.stdout).expect("text")
}

async fn changes(cluster: &Cluster, line: &str) -> Value {
    let text = run(cluster, &format!("{line} -o json"), 0).await;
    serde_json::from_str::<Value>(&text).expect("JSON")["changes"].take()
}

fn write(cluster: &Cluster, name: &str, text: &str) {
    let path = cluster.path(name);
    fs::create_dir_all(path.parent().expect("a directory")).expect("make a directory");
    fs::write(path, text).expect("write a file");
}

fn blocks(language: &str) -> Vec<&'static str> {
    GUIDE
        .split("```")
        .filter_map(|block| block.strip_prefix(language)?.strip_prefix('\n'))
        .collect()
}

#[tokio::test]
async fn three_teams_follow_the_guide_with_their_own_rights() {
    let cluster = secured_cluster(1, "webhook_allow = [\"127.0.0.1\"]").await;
    let receiver = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    write(&cluster, "staging/review.url", &format!("http://{}/", receiver.local_addr().unwrap()));
    for text in blocks("toml") {
        write(&cluster, text.lines().next().unwrap().trim_start_matches("# "), text);
    }
    let lines =
        Vec::from_iter(blocks("sh")[0].lines().map(|line| line.trim_start_matches("aqueduct ")));
    for line in &lines {
        assert_ne!(changes(&cluster, line).await, json!([]), "{line}");
    }
    for line in &lines {
        assert_eq!(changes(&cluster, line).await, json!([]), "{line}");
    }
    let token = fs::metadata(cluster.path("staging/secrets/shop.token")).unwrap();
    assert_eq!(token.permissions().mode() & 0o777, 0o600);
    assert!(cluster.path("staging/secrets/mail.failed/review.secret").exists());
    let export = "export --token-file staging/secrets/shop.token";
    let own = run(&cluster, export, 0).await;
    assert_eq!(own, run(&cluster, "export --channels shop.*", 0).await);

    let shop = lines[1];
    let too_many = Vec::from_iter((0..20).map(|n| format!("[channels.'shop.{n}']\n"))).concat();
    write(&cluster, "teams/shop.toml", &format!("{own}{too_many}"));
    assert!(run(&cluster, &format!("{shop} -o json"), 3).await.contains("quota 'shop'"));

    run(&cluster, r#"pub shop.orders {"total":5} --header datacontenttype=application/json"#, 0)
        .await;
    let narrower = own.replace("> 0", "> 10");
    write(&cluster, "teams/shop.toml", &narrower);
    let diff = run(&cluster, &format!("{shop} --dry-run"), 0).await;
    // The first line has the cluster's id.
    assert!(diff.lines().skip(1).eq(blocks("diff")[0].lines().skip(1)), "{diff}");
    run(&cluster, shop, 1).await;
    assert_eq!(run(&cluster, export, 0).await, own);
    run(&cluster, &format!("{shop} --yes"), 0).await;
    assert_eq!(run(&cluster, export, 0).await, narrower);
}

#[tokio::test]
async fn an_existing_token_needs_consent_and_that_of_another_user_is_refused() {
    let cluster = secured_cluster(1, "").await;
    write(&cluster, "u.toml", "[users.ann]\n[users.bob]\n");
    run(&cluster, "apply u.toml", 0).await;
    run(&cluster, "user rm bob", 0).await;
    let diff = run(&cluster, "apply u.toml --dry-run", 0).await;
    assert!(diff.contains("! this makes the token in secrets/bob.token valid"), "{diff}");
    let whoami = "user whoami --token-file secrets/bob.token";
    run(&cluster, "apply u.toml", 1).await;
    run(&cluster, whoami, 3).await;
    run(&cluster, "apply u.toml --yes", 0).await;
    run(&cluster, whoami, 0).await;

    write(&cluster, "u.toml", "[users.ann]\n[users.eve]\ntoken_file = 'secrets/ann.token'\n");
    let refusal = run(&cluster, "apply u.toml --dry-run -o json", 3).await;
    assert!(refusal.contains("line 2") && refusal.contains("of another user"), "{refusal}");
}

#[tokio::test]
async fn every_kind_is_created_changed_and_removed_as_its_export_shows() {
    let cluster = secured_cluster(1, "webhook_allow = [\"127.0.0.1\"]").await;
    // The bridge and the webhook get a peer that closes each connection.
    let peer = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let first = EVERYTHING.replace("127.0.0.1:1", &peer.local_addr().unwrap().to_string());
    tokio::spawn(async move { while peer.accept().await.is_ok() {} });

    write(&cluster, "all.toml", &first.replace("http://127.0.0.1", "http://127.0.0.2"));
    assert!(run(&cluster, "apply all.toml -o json", 3).await.contains("webhook_allow"));
    assert_eq!(run(&cluster, "export", 0).await, "");
    assert!(!cluster.path("secrets").exists());

    let edits = [
        ("paid", "sent"),
        ("total >", "total <"),
        ("GiB", "MiB"),
        ("30/1m", "40/1m"),
        ("bill*", "b*"),
        ("labels.owner", "labels.team"),
        ("priorities.-5", "priorities.4"),
        ("\"full\": true", "\"full\": false"),
        (", dead_letter_channel = \"shop.failed\"", ""),
        ("relay = true\n", ""),
        ("webhook.mode = \"binary\"\n", ""),
    ];
    let second = edits.iter().fold(first.clone(), |text, (old, new)| text.replace(old, new));
    for text in [&first, &second] {
        write(&cluster, "all.toml", text);
        run(&cluster, "apply all.toml --yes", 0).await;
        let url_file = "webhook.url_file = \"secrets/shop.failed/alarm.url\"\nwebhook.secret_file";
        let hidden = text.replace("/alarm\"", "/***\"").replace("webhook.secret_file", url_file);
        assert_eq!(run(&cluster, "export", 0).await, hidden);
        assert_eq!(changes(&cluster, "apply all.toml --prune").await, json!([]));
    }

    // An export keeps the cluster's URL without its file, and brings the webhook back with it.
    write(&cluster, "all.toml", &run(&cluster, "export", 0).await);
    assert_eq!(changes(&cluster, "apply all.toml").await, json!([]));
    write(&cluster, "all.toml", &run(&cluster, "export --base-dir .", 0).await);
    let url = fs::read_to_string(cluster.path("secrets/shop.failed/alarm.url")).unwrap();
    let other = url.trim().replace("/alarm", "/other");
    run(&cluster, &format!("webhook set shop.failed alarm --url {other}"), 0).await;
    assert_eq!(changes(&cluster, "apply all.toml").await.as_array().unwrap().len(), 1);
    assert_eq!(changes(&cluster, "apply all.toml").await, json!([]));
    fs::remove_file(cluster.path("secrets/shop.failed/alarm.url")).unwrap();
    for directory in ["secrets", "secrets/shop.failed"] {
        assert_eq!(fs::read_to_string(cluster.path(directory).join(".gitignore")).unwrap(), "*\n");
    }

    // No report shows the query of a URL.
    for (key, count) in [("sesame1", 1), ("sesame1", 0), ("sesame2", 1)] {
        write(&cluster, "all.toml", &second.replace("/alarm\"", &format!("/alarm?key={key}\"")));
        let made = changes(&cluster, "apply all.toml").await;
        assert_eq!(made.as_array().unwrap().len(), count, "{made}");
        assert!(!made.to_string().contains("sesame"), "{made}");
    }
    write(&cluster, "all.toml", &run(&cluster, "export", 0).await);
    assert_eq!(changes(&cluster, "apply all.toml").await, json!([]));

    run(&cluster, "apply - --prune", 1).await;
    run(&cluster, "apply - --prune --yes", 0).await;
    assert_eq!(run(&cluster, "export", 0).await, "");

    // The checks of the webhook's URL are not changes.
    logged(&cluster, &["RemoveChannel"]).await;
    assert_eq!(cluster.logs().matches(r#"what="CreateWebhook"#).count(), 1, "{}", cluster.logs());
}

#[tokio::test]
async fn apply_refuses_a_property_without_effect_and_prunes_a_proxy() {
    let cluster = secured_cluster(1, "").await;
    let path = cluster.path("w.toml").display().to_string();
    let weight = "channels.default.proxies.w.qos.scheduling_weight = 2";
    write(&cluster, "w.toml", weight);
    let output = cluster.run(&["apply", &path]).await;
    assert!(
        !output.status.success() && both(&output).contains("is not weighted"),
        "{}",
        both(&output)
    );
    write(
        &cluster,
        "w.toml",
        &format!("{weight}\nchannels.default.qos.scheduling_policy = 'weighted'"),
    );
    run(&cluster, &format!("apply {path}"), 0).await;
    run(&cluster, "qos unset default scheduling_policy", 0).await;
    run(&cluster, "apply - --prune --yes", 0).await;
    assert_eq!(run(&cluster, "export", 0).await, "");
}

#[tokio::test]
async fn a_property_of_the_newest_level_is_applied_with_its_new_channel() {
    let text = "[channels.b.proxies.w]\nqos = {max_running = 2}\n";
    let cluster = secured_cluster(1, "").await;
    write(&cluster, "b.toml", text);
    run(&cluster, "apply b.toml --dry-run", 0).await;
    run(&cluster, "apply b.toml", 0).await;
    run(&cluster, "channel show b", 0).await;
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_costliest_files_are_refused_within_a_gigabyte() {
    use aqueduct::unstable::types::limits::{DEFINITIONS_TABLES_MAX, DEFINITIONS_TOKENS_MAX};

    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("large.toml");
    let tables = (0..DEFINITIONS_TABLES_MAX / 2).map(|n| format!("k{n}.a.a=1\n"));
    let values = (DEFINITIONS_TOKENS_MAX - 4 * DEFINITIONS_TABLES_MAX) / 2 - 3;
    let at_the_limits = String::from_iter(tables) + &format!("a=[{}]", "1,".repeat(values));
    for (text, says) in [
        (at_the_limits, "unknown key 'k0'"),
        ("a.".repeat(8_000_000), "tables"),
        (format!("a=[{}]", "{a=1},".repeat(2_700_000)), "tables"),
        (format!("a=[{}]", "1,".repeat(8_000_000)), "words"),
        (format!("users.a.consume='{}'", "a,".repeat(8_000_000)), "patterns"),
    ] {
        fs::write(&file, text).unwrap();
        let mut command = tokio::process::Command::new("prlimit");
        command.args(["--data=1000000000", "--cpu=60", env!("CARGO_BIN_EXE_aqueduct")]);
        // It refuses the file before it connects.
        command.args(["--servers", "127.0.0.1:1", "apply"]).arg(&file);
        let output = command.output().await.unwrap();
        assert_eq!(output.status.code(), Some(64), "{says}: {}", both(&output));
        assert!(both(&output).contains(says), "{says}: {}", both(&output));
    }
}

#[tokio::test]
async fn every_pause_reaches_another_cluster_and_ends_only_if_a_file_says_so() {
    let [source, target] = clusters([1, 1]).await;
    let peer = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let running = format!(
        "[bridges.hq]\nto = ['{}']\nexport = ['bridged']\n\
         [channels.bridged.proxies.p]\n\
         [channels.new.proxies.p]\n[channels.new.admins.a]\n\
         [channels.new.schedules.s]\nschedule = '@every 1s'\n\
         [channels.old.proxies.p]\n\
         [channels.old.schedules.s]\nschedule = '@every 1s'\n",
        peer.local_addr().unwrap()
    );
    let pauses = async |cluster| {
        let export = run(cluster, "export", 0).await;
        ["paused = true", "suspended = true"].map(|line| export.matches(line).count())
    };
    write(&source, "all.toml", &running);
    run(&source, "apply all.toml --paused", 0).await;
    assert_eq!(pauses(&source).await, [3, 3]);
    run(&source, "admin suspend new a", 0).await;
    run(&source, "admin suspend old default --supplier", 0).await;
    assert_eq!(changes(&source, "apply all.toml --prune").await, json!([]));

    let export = run(&source, "export", 0).await;
    write(&target, "all.toml", &export);
    run(&target, "channel create old", 0).await;
    run(&target, "apply all.toml", 0).await;
    assert_eq!(run(&target, "export", 0).await, export);
    assert_eq!(pauses(&target).await, [3, 5]);
    assert_eq!(changes(&target, "apply all.toml").await, json!([]));
    for channel in ["new", "old"] {
        let shown = target.lines(&["cron", "show", channel, "s"]).await.remove(0);
        assert_eq!((&shown["paused"], &shown["fired"]), (&json!(true), &json!(0)));
    }

    write(&target, "all.toml", &export.replace("ed = true", "ed = false"));
    assert_eq!(changes(&target, "apply all.toml").await.as_array().unwrap().len(), 8);
    assert_eq!(pauses(&target).await, [0, 0]);
    assert_eq!(changes(&target, "apply all.toml").await, json!([]));
}

#[tokio::test]
async fn a_file_that_exceeds_its_own_new_quota_needs_consent() {
    let [cluster] = clusters([1]).await;
    let quota = "[quotas.shop]\nchannels = ['shop.*']\nmax_channels = 1\n";
    write(&cluster, "all.toml", &format!("{quota}[channels.'shop.a']\n[channels.'shop.b']\n"));
    let refused = run(&cluster, "apply all.toml -o json", 3).await;
    assert!(refused.contains("limit on channels is 1, and the file adds 2"), "{refused}");
    assert!(!run(&cluster, "export", 0).await.contains("shop"));
    run(&cluster, "apply all.toml --yes", 0).await;
    assert!(run(&cluster, "export", 0).await.contains("shop.b"));

    let quota = "[quotas.more]\nchannels = ['shop.*']\nmax_proxies = 1\n";
    run(&cluster, "proxy create shop.a p", 0).await;
    write(&cluster, "all.toml", &format!("{quota}[channels.'shop.b'.proxies.p]\n"));
    let refused = run(&cluster, "apply all.toml -o json", 3).await;
    assert!(refused.contains("the file adds 1, which makes 2"), "{refused}");
}
