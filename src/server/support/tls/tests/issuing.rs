//! What `cert init` writes, keeps and refuses.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::support::tls::{Issued, init_certificates};

fn init(dir: &Path, hosts: &[&str], days: u32) -> Result<Issued, TlsError> {
    init_certificates(dir, &hosts.iter().map(|host| host.to_string()).collect::<Vec<_>>(), days)
}

fn written(dir: &Path) -> TlsFiles {
    files(dir, "node.pem", "node.key", "ca.pem")
}

#[tokio::test]
async fn new_certificates_work_and_a_renewal_keeps_the_ca() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("new/certs");
    let first = init(&dir, &[], 30).unwrap();
    assert_eq!((first.kept_ca, first.hosts.join(" ")), (false, "localhost 127.0.0.1 ::1".into()));
    assert_works("new", &written(&dir)).await;
    let old = NodeTls::new(&written(&dir)).unwrap();
    let info = &old.certificates()[0];
    assert_eq!((info.not_after, &info.names), (first.not_after, &first.hosts));
    assert_eq!(info.not_after - info.not_before, 30 * 86_400 + 3600);

    let ca = || [&first.ca_file, &first.ca_key_file].map(|path| fs::read(path).unwrap());
    let before = ca();
    let hosts =
        ["127.0.0.1, Node1:7400", "tls://node1", "[2001:db8::1]", "2001:db8::1:2", "*.example.org"];
    let second = init(&dir, &hosts, 36_500).unwrap();
    assert_eq!(second.hosts.join(" "), "127.0.0.1 node1 2001:db8::1 2001:db8::1:2 *.example.org");
    assert_eq!((second.kept_ca, second.dropped_hosts.join(" ")), (true, "localhost ::1".into()));
    assert_eq!(second.not_after, old.certificates()[1].not_after, "no later than its CA");
    assert_eq!(init(&dir, &[], 1).unwrap().hosts, second.hosts);
    assert_eq!(ca(), before);
    let new = NodeTls::new(&written(&dir)).unwrap();
    assert!(new.certificates()[0].names_host("a.example.org"));
    assert_eq!(call(&old.peer_network(), "127.0.0.1:PORT", &new, Port::Peer).await.caller, "tls");
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 4);
    for key in [first.ca_key_file, first.key_file] {
        assert_eq!(fs::metadata(key).unwrap().permissions().mode() & 0o777, 0o600);
    }
}

#[test]
fn a_refusal_changes_no_file() {
    let contents = |dir: &Path| {
        let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
        paths
            .map(|path| (fs::read(&path).unwrap(), path))
            .collect::<std::collections::BTreeSet<_>>()
    };
    let foreign = Ca::new("theirs");
    for (removed, replaced, host, days, expected) in [
        (&[][..], &[][..], "a b", 1, "'a b' is not a host"),
        (&[], &[], "", 1, "'' is not a host"),
        (&[], &[], "a", 0, "0 days"),
        (&[], &[], "a", u32::MAX, "1 to 36500"),
        (&["ca.key"], &[], "a", 1, "needs ca.pem and ca.key"),
        (&["ca.pem"], &[], "a", 1, "needs ca.pem and ca.key"),
        (&["ca.pem", "ca.key"], &[], "a", 1, "no CA is beside it"),
        (&[], &["ca.key"], "a", 1, "ca.key is not its key"),
        (&[], &["ca.pem", "ca.key"], "a", 1, "was not made by"),
    ] {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path();
        init(dir, &[], 1).unwrap();
        removed.iter().for_each(|name| fs::remove_file(dir.join(name)).unwrap());
        replaced.iter().for_each(|name| fs::write(dir.join(name), foreign.read(name)).unwrap());
        let before = contents(dir);
        let error = init(dir, &[host], days).unwrap_err().to_string();
        assert!(error.contains(expected), "{expected}: {error}");
        assert_eq!(contents(dir), before, "{expected}");
    }
}
