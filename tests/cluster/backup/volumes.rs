//! `restore` and `recover` in the volumes of containers.

use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::real_clients::tools;
use crate::support::{SOON, binary, both, cluster, json_lines, nothing_lost};

/// Commands that surround `$PWD/volume` as a container might, in a mount namespace.
const CONTAINERS: [&str; 3] = [
    "mount --bind volume volume",
    "chmod 555 .",
    "mount --bind . . && cd \"$PWD\" && mount --bind volume volume && mount -o remount,bind,ro .",
];

/// Runs the program in `root` without root's capabilities, where `TMPDIR` is not writable.
async fn contained(root: &Path, container: &str, words: &str) -> serde_json::Value {
    // Only a dry run has no other place for its temporary files.
    let shared_memory = if words.contains("--dry-run") { "rw" } else { "ro" };
    let script = format!(
        "mount -t tmpfs -o ro none \"$TMPDIR\" && mount -t tmpfs -o {shared_memory} none /dev/shm \
         && {container} && setpriv --bounding-set=-all --inh-caps=-all \"$0\" {words} -o jsonl"
    );
    let mut command = Command::new("unshare");
    command.args(["--map-root-user", "--mount", "sh", "-c", &script]).arg(binary());
    command.current_dir(root).env("TMPDIR", root.with_file_name("tmp"));
    let output = command.output().await.expect("run unshare");
    assert!(output.status.success(), "{container}: {words}: {}", both(&output));
    json_lines(&output).remove(0)
}

/// The entries of a directory besides the data that every node has.
fn extras(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).expect("list").map(|entry| entry.expect("list").file_name());
    let mut names: Vec<_> = entries.map(|name| name.to_string_lossy().into_owned()).collect();
    let is_data = |name: &str| ["LOCK", "ballast", "committed", "events", "log"].contains(&name);
    names.retain(|name| !is_data(name) && !name.ends_with(".a") && !name.ends_with(".b"));
    names.sort();
    names
}

#[tokio::test]
async fn restore_and_recover_need_nothing_but_the_volume() {
    let (Some(_), Some(_)) = (tools::on_path("unshare"), tools::on_path("setpriv")) else { return };
    let tried = Command::new("unshare").args(["--map-root-user", "--mount", "true"]).output().await;
    if !tried.expect("run unshare").status.success() {
        tools::skip::<()>("this user may not create a mount namespace");
        return;
    }
    let mut cluster = cluster(1, &[]).await;
    cluster.consumer("default", "all").await;
    let first = cluster.lines(&["pub", "default", "--count", "20"]).await;
    cluster.lines(&["backup", &cluster.path("saved").display().to_string()]).await;
    cluster.local.nodes[0].terminate().await.expect("terminate");
    fs::create_dir(cluster.path("tmp")).expect("mkdir");
    let old = cluster.local.nodes[0].data_dir.display().to_string();
    let restore = "restore - --data-dir volume <../saved";
    let into = format!("recover {old} --into volume --yes-data-may-be-lost");
    for (number, container) in CONTAINERS.into_iter().enumerate() {
        for (name, fill) in [("restored", restore), ("recovered", &into)] {
            let root = cluster.path(&format!("{name}{number}"));
            let volume = root.join("volume");
            let note = |name: &str| fs::write(volume.join(name), "127.0.0.1:1\n").expect("write");
            fs::create_dir_all(&volume).expect("mkdir");
            fs::DirBuilder::new().mode(0o000).create(volume.join("lost+found")).expect("mkdir");
            ["members", "second-cluster", "ballast"].into_iter().for_each(note);
            let filled = contained(&root, container, fill).await;
            assert_eq!(filled["channels"][0]["pending"], 20, "{container}: {fill}");
            assert_eq!(extras(&volume), ["lost+found"]);
            if fill == restore {
                cluster.local.nodes[0].data_dir = volume.clone();
                cluster.local.nodes[0].restart().await.expect("start on the restored volume");
                let later = cluster.lines(&["pub", "default", "--count", "5"]).await;
                cluster.local.nodes[0].terminate().await.expect("terminate");
                ["members", "second-cluster", "node.toml"].into_iter().for_each(note);
                let dry = contained(&root, container, "recover volume --dry-run").await;
                let done =
                    contained(&root, container, "recover volume --yes-data-may-be-lost").await;
                assert_eq!(
                    (&done["known"], &done["kept"]),
                    (&dry["known"], &"volume/before-1".into())
                );
                assert_eq!(extras(&volume), ["before-1", "lost+found", "node.toml"]);
                assert_eq!(extras(&volume.join("before-1")), ["members", "second-cluster"]);
                cluster.local.nodes[0].restart().await.expect("start on the recovered volume");
                assert_eq!(done["cluster_id"], cluster.local.nodes[0].ready.cluster_id);
                let deliveries = cluster
                    .lines(&["sub", "default", "--name", "all", "--max", "25", "--idle-exit", "30"])
                    .await;
                nothing_lost(&[&first[..], &later].concat(), &deliveries);
                cluster.local.nodes[0].terminate().await.expect("terminate");
            }
            // So that a user other than root can remove the test's directory.
            Command::new("chmod").args(["-R", "u+rwx"]).arg(&root).status().await.expect("chmod");
        }
    }
}

#[tokio::test]
async fn no_cluster_is_founded_where_a_restore_was_killed() {
    let cluster = cluster(1, &[]).await;
    let path = |name| cluster.path(name).display().to_string();
    let (saved, volume) = (path("saved"), path("volume"));
    cluster.lines(&["backup", &saved]).await;
    let bytes = fs::read(&saved).expect("read the backup");
    let mut restore = cluster.command(&["restore", "-", "--data-dir", &volume]);
    let mut restore = restore.stdin(Stdio::piped()).kill_on_drop(true).spawn().expect("start");
    let stdin = restore.stdin.as_mut().expect("a pipe");
    stdin.write_all(&bytes[..bytes.len() - 10]).await.expect("write");
    let deadline = Instant::now() + SOON;
    while !cluster.path("volume/new-data.writing/events").exists() {
        assert!(Instant::now() < deadline, "the restore did not begin");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    restore.kill().await.expect("kill");

    let mut words = vec!["node", "--bootstrap", "--data-dir", &volume];
    words.extend(
        ["--listen", "--peer", "--admin", "--http"].iter().flat_map(|flag| [*flag, "127.0.0.1:0"]),
    );
    let node = cluster.command(&words).kill_on_drop(true).output();
    let refused = tokio::time::timeout(SOON, node).await.expect("the node ends").expect("run");
    assert!(both(&refused).contains("run the command again"), "{}", both(&refused));
    let words = ["restore", &saved, "--data-dir", &volume];
    cluster.lines(&words).await;
    assert_eq!(extras(Path::new(&volume)), [""; 0]);
    let again = both(&cluster.run(&words).await);
    assert!(again.contains("not empty") && again.contains("completely restored"), "{again}");
}
