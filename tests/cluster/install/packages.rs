//! The contents of the Debian package, the tarball and cargo's packages.

use std::collections::BTreeSet;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;

use tokio::process::Command;

use super::{repository, stdout};
use crate::real_clients::tools::on_path;
use crate::support::binary;

/// What both the Debian package and the tarball have under their prefix.
const FILES: &[&str] = &[
    "lib/sysusers.d/aqueduct.conf",
    "share/bash-completion/completions/aqueduct",
    "share/fish/vendor_completions.d/aqueduct.fish",
    "share/man/man1/aqueduct.1.gz",
    "share/man/man1/aqueduct-archive-run.1.gz",
    "share/man/man1/aqueduct-channel-create.1.gz",
    "share/doc/aqueduct/docs/start/install.md",
    "share/doc/aqueduct/docs/images/console.png",
    "share/doc/aqueduct/examples/node.toml",
    "share/doc/aqueduct/monitoring/alerts.yml",
    "share/doc/aqueduct/monitoring/dashboard.json",
    "share/doc/aqueduct/deploy/monitoring/alerts.yml",
    "share/doc/aqueduct/deploy/monitoring/dashboard.json",
    "share/doc/aqueduct/deploy/kubernetes/aqueduct.yaml",
    "share/doc/aqueduct/deploy/helm/aqueduct/Chart.yaml",
    "share/doc/aqueduct/deploy/helm/aqueduct/alerts.yml",
];

fn read(path: impl AsRef<Path>) -> String {
    let path = path.as_ref();
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// A unit's reload sends SIGHUP, with no program but the shell: `/bin/kill` is in a package of its own.
async fn check_reload(unit: &str) {
    let script = unit.lines().find_map(|line| line.strip_prefix("ExecReload=/bin/sh -c "));
    crate::support::let_children_take_hangups();
    let mut main = Command::new("sleep").arg("60").kill_on_drop(true).spawn().unwrap();
    let script = script.expect(unit).replace("${MAINPID}", &main.id().unwrap().to_string());
    let mut shell = Command::new("/bin/sh");
    stdout(shell.args(["-c", script.trim_matches('\'')]).env("PATH", "/nonexistent")).await;
    assert_eq!(main.wait().await.unwrap().signal(), Some(libc::SIGHUP));
}

/// Checks what was unpacked under `root`, for an installation under `prefix`.
async fn check_tree(root: &Path, prefix: &str, own: &[&str], settings: &str) {
    let inside = |path: &str| root.join(path.trim_start_matches('/'));
    let tree = inside(prefix);
    for file in FILES.iter().chain(own) {
        assert!(tree.join(file).metadata().is_ok_and(|file| file.len() > 0), "{prefix}/{file}");
    }
    let licences = read(tree.join("share/doc/aqueduct/THIRD-PARTY-LICENSES"));
    assert!(licences.contains("\nopenraft v") && licences.contains("Permission is hereby granted"));

    let doc = tree.join("share/doc/aqueduct");
    for page in files(&doc, &doc).iter().filter(|name| name.ends_with(".md")) {
        let (page, text) = (doc.join(page), read(doc.join(page)));
        // A block of code has no links, but Go's `New[T](x)` looks like one.
        let prose: String = text.split("\n```").step_by(2).collect();
        let links = prose.split("](").skip(1).filter_map(|rest| rest.split([')', '#']).next());
        for link in links.filter(|link| !link.contains("://")) {
            let target = page.parent().unwrap().join(link);
            assert!(target.exists(), "{} links to {link}, which is not packaged", page.display());
        }
    }

    let program = tree.join("bin/aqueduct");
    assert!(program.metadata().unwrap().len() < binary().metadata().unwrap().len(), "not stripped");
    let version = stdout(Command::new(program).arg("--version")).await;
    assert_eq!(version.split_whitespace().nth(1), Some(env!("CARGO_PKG_VERSION")), "{version}");

    let units = ["aqueduct", "aqueduct-agent"];
    let units = units.map(|unit| read(tree.join(format!("lib/systemd/system/{unit}.service"))));
    for unit in &units {
        assert!(unit.contains("\nType=notify\n"), "{unit}");
        assert!(unit.contains(&format!("\nExecStart={prefix}/bin/aqueduct ")), "{unit}");
        check_reload(unit).await;
    }
    let archiver = read(tree.join("lib/systemd/system/aqueduct-archive.service"));
    assert!(archiver.contains(&format!("\nExecStart={prefix}/bin/aqueduct archive run ")));
    let [node, agent, archive] =
        ["node.toml", "agent.env", "archive.env"].map(|name| inside(settings).join(name));
    let mode = archive.metadata().unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600, "archive.env gets the keys of a bucket");
    for text in units.into_iter().chain([archiver, read(&node), read(agent), read(archive)]) {
        let paths =
            text.split_whitespace().filter_map(|word| word.find("/usr/").map(|at| &word[at..]));
        for path in paths {
            assert!(inside(path.trim_end_matches('.')).is_file(), "{path} is not in the package");
        }
    }

    // The settings that are commented out are real ones.
    let all = read(&node).replace("\n# ", "\n## ").replace("\n#\n", "\n").replace("\n#", "\n");
    std::fs::write(&node, all).unwrap();
    let settings =
        aqueduct::unstable::node::config::load_settings(Some(&node), [], &[]).unwrap().settings;
    let own = format!("{}:7401", settings.advertise_host.unwrap());
    assert!(settings.initial_cluster.contains(&own), "{own}");
    assert_eq!(settings.data_dir, Path::new("/var/lib/aqueduct/node"));
    assert!(settings.bootstrap && settings.cluster_token_file.is_some());
}

#[tokio::test]
async fn the_debian_package_and_the_tarball_are_complete() {
    if ["dpkg-shlibdeps", "jq", "strip"].iter().any(|tool| on_path(tool).is_none()) {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let mut package = Command::new(repository().join("scripts/package"));
    package
        .args(["--level", "1", "--revision", "7", "--out", "with space", "--binary"])
        .arg(binary());
    let made = stdout(package.current_dir(&dir).env("DEBEMAIL", "packager@example.org")).await;
    let [tarball, deb] = made.lines().collect::<Vec<_>>()[..] else { panic!("{made}") };

    let (root, control) = (dir.path().join("deb"), dir.path().join("deb/DEBIAN"));
    stdout(Command::new("dpkg-deb").args(["--raw-extract", deb]).arg(&root)).await;
    let own = ["share/zsh/vendor-completions/_aqueduct", "share/doc/aqueduct/copyright"];
    check_tree(&root, "/usr", &own, "/etc/aqueduct").await;
    let fields = read(control.join("control"));
    assert!(fields.contains(concat!("\nVersion: ", env!("CARGO_PKG_VERSION"), "-7\n")), "{fields}");
    assert!(fields.contains("\nDepends: libc6 (>= ") && !fields.contains(" @"), "{fields}");
    // dpkg keeps the changes to a conffile, and removes only what the package has.
    let listing = stdout(Command::new("dpkg-deb").args(["--contents", deb])).await;
    assert!(listing.lines().all(|line| line.contains(" root/root ") && !line.contains(" ./var")));
    let files = listing.lines().filter(|line| line.starts_with('-'));
    let settings = files.filter_map(|line| line.find("/etc/").map(|at| &line[at..]));
    let conffiles = read(control.join("conffiles"));
    assert_eq!(settings.collect::<BTreeSet<_>>(), conffiles.lines().collect());

    let (root, local) = (dir.path().join("tar"), dir.path().join("tar/usr/local"));
    std::fs::create_dir_all(&local).unwrap();
    stdout(Command::new("tar").args(["--strip-components=1", "-xf", tarball, "-C"]).arg(local))
        .await;
    let own = ["share/zsh/site-functions/_aqueduct", "share/doc/aqueduct/LICENSE-MIT"];
    check_tree(&root, "/usr/local", &own, "/usr/local/share/aqueduct").await;
}

#[tokio::test]
async fn an_upgrade_of_the_debian_package_says_when_nodes_can_restart_one_at_a_time() {
    // These functions keep the script from changing the machine.
    let script = r#"getent() { :; }; install() { :; }; systemctl() { :; }; . "$0""#;
    for (previous, is_upgrade) in [("", false), ("0.3.0-1", true)] {
        let mut shell = Command::new("sh");
        shell.args(["-c", script]).arg(repository().join("deploy/debian/postinst"));
        let text = stdout(shell.args(["configure", previous])).await;
        assert_eq!(text.contains("restarted one at a time"), is_upgrade, "{text}");
    }
}

/// The files under `dir`, by their paths from `package`.
fn files(package: &Path, dir: &Path) -> Vec<String> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let name = |path: &Path| path.strip_prefix(package).unwrap().to_str().unwrap().to_owned();
    paths
        .flat_map(|path| if path.is_dir() { files(package, &path) } else { vec![name(&path)] })
        .collect()
}

#[tokio::test]
async fn cargo_packages_build_what_the_checkout_builds() {
    assert!(!read(repository().join("Cargo.toml")).contains("\n[patch"), "a package drops patches");
    let mut packaged = BTreeSet::new();
    for folder in ["", "client/", "types/", "src/cli/", "src/pure/", "src/server/"] {
        let mut list = Command::new(env!("CARGO"));
        list.args(["package", "--list", "--allow-dirty", "--locked"]);
        let listed = stdout(list.current_dir(repository().join(folder))).await;
        packaged.extend(listed.lines().map(|file| format!("{folder}{file}")));
        for licence in ["LICENSE-MIT", "LICENSE-APACHE"] {
            assert!(
                listed.lines().any(|file| file == licence),
                "{folder}{licence} is not packaged"
            );
        }
    }
    let is_left_out = |file: &String| {
        let name = file.rsplit('/').next().unwrap();
        let is_for_tests = file.contains("/tests/") || file.contains("/proptest-regressions/");
        is_for_tests || name.starts_with(['.', '#']) || name.ends_with('~')
    };
    let sources = ["src", "client/src", "types/src"]
        .into_iter()
        .flat_map(|folder| files(repository(), &repository().join(folder)))
        .filter(|file| !is_left_out(file));
    for file in sources.chain(["README.md", "client/README.md"].map(String::from)) {
        assert!(packaged.contains(&file), "no package has {file}; see `include` in Cargo.toml");
    }
}
