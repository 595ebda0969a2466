//! An archive in stores with their own demands. Those with a port run in a namespace, as in [`super::s3`].

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Stdio;

use tokio::net::TcpStream;
use tokio::process::{Child, Command};

use super::s3::{INSIDE, URL, run_isolated, s3_request, start_store};
use super::steps::{Archiver, History, Orders, eventually, files, until_archived, url};
use crate::filters::steps::{fails, run, words};
use crate::real_clients::tools;
use crate::support::{Cluster, SOON, both, cluster};

/// The directory `archive` in the bucket of `store.py`.
const SERVED: &str = "s3://backups/archive";

/// Whether this is the run inside the namespace. Otherwise it makes that run.
async fn is_isolated() -> bool {
    let is_inside = std::env::var_os(INSIDE).is_some();
    if !is_inside && ["python3", "openssl"].iter().all(|name| tools::on_path(name).is_some()) {
        run_isolated().await;
    }
    is_inside
}

/// Starts `store.py` on the directory `bucket`.
async fn serve(cluster: &Cluster, hidden: &str) -> Child {
    fs::create_dir_all(cluster.path("bucket")).unwrap();
    let mut python = Command::new("python3");
    python.args(["-c", include_str!("store.py")]).env("HIDDEN", hidden);
    python.current_dir(cluster.path("bucket")).stderr(Stdio::null()).kill_on_drop(true);
    let store = python.spawn().unwrap();
    let listens = async || TcpStream::connect("127.0.0.1:8333").await.is_ok();
    eventually("the store listens", listens).await;
    store
}

async fn take_bases_until_one_is_old(cluster: &Cluster, url: &str) {
    let mut orders = Orders::create(cluster).await;
    eventually("a base is old", async || {
        orders.publish(cluster, 1).await;
        run(cluster, &format!("archive run {url} --once")).await;
        run(cluster, &format!("archive prune {url} --keep 1s --dry-run")).await[0]["bases"] != 0
    })
    .await;
}

#[tokio::test]
async fn a_store_that_demands_checksums_and_has_no_bulk_delete_is_written_and_pruned() {
    if !is_isolated().await {
        return;
    }
    let cluster = cluster(1, &[]).await;
    let _store = serve(&cluster, "nothing").await;
    take_bases_until_one_is_old(&cluster, SERVED).await;
    let all = files(&cluster.path("bucket"));
    run(&cluster, &format!("archive prune {SERVED} --keep 1s")).await;
    assert!(files(&cluster.path("bucket")).len() < all.len());
    run(&cluster, &format!("archive verify {SERVED} --full")).await;
}

#[tokio::test]
async fn a_self_signed_store_is_reached_through_the_proxy_of_the_environment() {
    if !is_isolated().await {
        return;
    }
    let cluster = cluster(1, &[]).await;
    let mut openssl = Command::new("openssl");
    openssl.current_dir(cluster.path("")).args(
        "req -x509 -newkey rsa:2048 -nodes -keyout store.key -out store.pem -subj /CN=store \
         -addext subjectAltName=DNS:store.test"
            .split(' '),
    );
    assert!(openssl.output().await.unwrap().status.success());
    let _store = serve(&cluster, "nothing").await;
    for (proxy, certificate, words_said) in [
        ("http://127.0.0.1:8335", "store.pem", "a base of cluster"),
        ("http://127.0.0.1:8335", "absent.pem", "set SSL_CERT_FILE"),
        ("https://me:hidden@127.0.0.1:8335", "store.pem", "HTTPS_PROXY cannot be used"),
    ] {
        let line = format!("archive run {SERVED} --once --no-encryption");
        let mut command = cluster.command(&words(&line));
        command.env("AWS_ENDPOINT_URL", "https://store.test").env("HTTPS_PROXY", proxy);
        command.env("SSL_CERT_FILE", cluster.path(certificate)).kill_on_drop(true);
        let said = both(&tokio::time::timeout(SOON, command.output()).await.unwrap().unwrap());
        assert!(said.contains(words_said) && !said.contains("hidden"), "{proxy}: {said}");
    }
}

#[tokio::test]
async fn a_base_or_a_file_that_no_listing_shows_is_neither_pruned_nor_called_missing() {
    if !is_isolated().await {
        return;
    }
    let cluster = cluster(1, &[]).await;
    let History { newest_files, .. } = History::write(&cluster).await;
    let dir = cluster.path("bucket/archive");
    fs::create_dir(cluster.path("bucket")).unwrap();
    fs::rename(cluster.path("archive"), &dir).unwrap();
    let all = files(&dir);
    let newest_base = all.iter().rfind(|path| path.parent().unwrap().ends_with("bases")).unwrap();
    for (hidden, bases) in [(newest_base, 3), (&newest_files[0], 4)] {
        let mut store = serve(&cluster, hidden.file_name().unwrap().to_str().unwrap()).await;
        run(&cluster, &format!("archive prune {SERVED} --keep 7d")).await;
        assert_eq!(files(&dir), all);
        assert_eq!(run(&cluster, &format!("archive verify {SERVED}")).await[0]["bases"], bases);
        store.kill().await.unwrap();
    }
}

#[tokio::test]
async fn pruning_removes_the_versions_of_what_it_deletes_and_no_others() {
    if !is_isolated().await {
        return;
    }
    let cluster = cluster(1, &[]).await;
    let _store = start_store(&cluster.path("store")).await;
    let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    s3_request("PUT", "backups?versioning=", enabled).await.unwrap();
    let keys = async |query: &str| {
        let listed = s3_request("GET", &format!("backups?{query}"), "").await.unwrap();
        let keys = listed.split("<Key>").skip(1).map(|rest| rest.split_once('<').unwrap().0);
        // A plan's versions stay for as long as its base.
        Vec::from_iter(keys.filter(|key| !key.contains("/plans/")).map(String::from))
    };
    take_bases_until_one_is_old(&cluster, URL).await;
    let before = keys("list-type=2").await;
    let newest_base = before.iter().rfind(|key| key.contains("/bases/")).unwrap();
    let prune = format!("archive prune {URL} --keep 1s");
    run(&cluster, &prune).await;
    let left = keys("list-type=2").await;
    let versions = keys("versions=").await;
    assert!(
        left.len() < before.len() && versions.iter().all(|key| left.contains(key)),
        "{versions:?}"
    );

    // Somebody else deletes the newest base, and may want it back with its files.
    s3_request("DELETE", &format!("backups/{newest_base}"), "").await.unwrap();
    fails(&cluster, &prune, 1, "something else has deleted").await;
    let versions = keys("versions=").await;
    assert!(left.iter().all(|key| versions.contains(key)), "{versions:?}");
}

#[tokio::test]
async fn a_directory_that_vanishes_under_an_archiver_is_made_again_for_its_owner_alone() {
    let cluster = cluster(1, &[]).await;
    let (url, dir) = (url(&cluster), cluster.path("archive"));
    let mut orders = Orders::create(&cluster).await;
    let _archiver = Archiver::start(&cluster, &url);
    eventually("the directory is made", async || dir.exists()).await;
    until_archived(&cluster, &url).await;
    fs::rename(&dir, cluster.path("away")).unwrap();
    orders.publish(&cluster, 1).await;
    eventually("an object is written", async || dir.exists() && !files(&dir).is_empty()).await;
    for path in [fs::read_dir(&dir).unwrap().next().unwrap().unwrap().path(), dir] {
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o077, 0, "{path:?}");
    }
}
