//! A node whose token file is mounted by itself, as container engines do with single files.

use std::fs;

use rustix::mount::{MountPropagationFlags, mount_bind, mount_change};
use rustix::process::Signal;
use rustix::thread::{UnshareFlags, unshare_unsafe};

use super::hosts::Host;
use crate::agent::process::until;
use crate::real_clients::tools::skip;
use crate::support::slot;

const RELOADED: &str = "aqueduct_last_reload_successful";

#[tokio::test]
async fn a_node_reports_no_reload_of_a_token_that_was_replaced_outside_its_mount() {
    if !rustix::process::geteuid().is_root() {
        return skip("a mount needs root").unwrap_or_default();
    }
    let _slot = slot().await;
    let dir = tempfile::tempdir().unwrap();
    let [outside, inside, new] = ["outside", "in side", "new"].map(|name| dir.path().join(name));
    for (file, token) in [(&outside, "leaked"), (&inside, ""), (&new, "fresh")] {
        fs::write(file, token).unwrap();
    }
    let mut host = Host::new();
    let mut node = host.node(&["--bootstrap"]);
    node.env("AQUEDUCT_CLUSTER_TOKEN_FILE", &inside);
    let source = outside.clone();
    // SAFETY: only system calls, whose short paths need no allocation.
    unsafe {
        node.pre_exec(move || {
            unshare_unsafe(UnshareFlags::NEWNS)?;
            mount_change("/", MountPropagationFlags::PRIVATE | MountPropagationFlags::REC)?;
            Ok(mount_bind(&source, &inside)?)
        })
    };
    host.run(node);
    host.ready().await;
    assert_eq!(host.metric(RELOADED).await, 1.0);

    fs::rename(new, outside).unwrap();
    let logged = async |words: &str| {
        until(words, async || host.log(), |log| log.contains(words)).await;
    };
    logged("in side was replaced outside this container").await;
    host.signal(Signal::HUP);
    logged("tokens and certificates reloaded").await;
    assert_eq!(host.metric(RELOADED).await, 0.0);
}
