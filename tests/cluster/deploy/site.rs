//! Runs containers without a container engine. Each has its own network and mount namespaces, a
//! read-only root, a user without privileges and a limit on memory.
//!
//! The namespaces have no names and no link to this machine's network. A `cat` holds each of them, and
//! ends with this process.

use std::collections::BTreeMap;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::PathBuf;
use std::process::{Output, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};

use crate::real_clients::tools::{on_path, skip};
use crate::support::{SOON, binary, both};

const SWITCH: &str = "ip link add name switch up type bridge";

/// Sets up a container's network and root. Its arguments are those of the variables, and then a source,
/// a target and options for each mount.
const HOST: &str = r#"
    site=$1 program=$2 switch=$3 number=$4; shift 4
    ip link set dev lo up
    ip link add name eth0 type veth peer name "port$number" netns "$switch"
    nsenter --target "$switch" --net ip link set dev "port$number" master switch up
    ip address add "10.0.0.$number/24" dev eth0
    ip link set dev eth0 up
    root=$site/root
    mount -t tmpfs -o mode=755 none "$root"
    umask 022
    attach() { mkdir -p "$root$2"; mount --rbind -o "$3" "$1" "$root$2"; }
    for dir in /bin /lib /lib64 /usr; do [ ! -e $dir ] || attach $dir $dir ro; done
    attach /dev /dev rw
    attach /proc /proc rw
    attach "$site/names" /names ro
    mkdir "$root/etc" "$root/image"
    ln -s /names/hosts "$root/etc/hosts"
    echo 'hosts: files' >"$root/etc/nsswitch.conf"
    echo 'multi on' >"$root/etc/host.conf"
    touch "$root/image/aqueduct"
    mount --bind -o ro "$program" "$root/image/aqueduct"
    while [ $# -gt 0 ]; do attach "$site/$1" "$2" "$3"; shift 3; done
    mount -o remount,ro "$root"
"#;

/// What a manifest asks for.
#[derive(Default)]
pub struct Container {
    /// The name that resolves to it.
    pub name: String,
    pub command: Vec<String>,
    pub environment: BTreeMap<String, String>,
    pub user: (u32, u32),
    pub mounts: Vec<Mount>,
    /// In bytes.
    pub memory: u64,
    /// How long it may take to stop.
    pub grace: Duration,
    pub live_probes: Vec<Vec<String>>,
    pub ready_probe: Vec<String>,
}

/// A directory of the site in a container.
pub struct Mount {
    source: String,
    target: String,
    /// The owner and the mode of a secret's files, or of a new volume.
    owner: (u32, u32),
    mode: u32,
    is_secret: bool,
}

impl Mount {
    pub fn volume(source: &str, target: &str, owner: (u32, u32), mode: u32) -> Mount {
        Mount { source: source.into(), target: target.into(), owner, mode, is_secret: false }
    }

    pub fn secret(source: &str, target: &str, group: u32, mode: u32) -> Mount {
        Mount { is_secret: true, ..Mount::volume(source, target, (0, group), mode) }
    }
}

/// A network, its names, and the volumes and secrets of its containers.
pub struct Site {
    dir: tempfile::TempDir,
    switch: Child,
    /// The names of each address, by its last number.
    names: BTreeMap<u8, String>,
    are_names_cached: bool,
    last_number: u8,
}

/// A container's namespaces.
pub struct Host {
    container: Container,
    number: u8,
    holder: Child,
    root: PathBuf,
    main: Option<Child>,
}

/// Runs a script in new namespaces, and returns the process that holds them.
async fn namespaces(script: &str, arguments: &[String]) -> Result<Child, String> {
    let mut unshare = Command::new("unshare");
    unshare.args(["--net", "--mount", "--propagation=private", "sh", "-ec"]);
    unshare.args([&format!("{script}\necho; exec cat"), "sh"]).args(arguments);
    unshare.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut holder = unshare.kill_on_drop(true).spawn().unwrap();
    match holder.stdout.as_mut().unwrap().read_u8().await {
        Ok(_) => Ok(holder),
        Err(_) => Err(both(&holder.wait_with_output().await.unwrap())),
    }
}

impl Site {
    /// A site with the secret `aqueduct-tokens`; `None` if this machine or this user cannot have one.
    pub async fn new() -> Option<Site> {
        for program in ["unshare", "nsenter", "ip", "mount", "chroot", "prlimit", "setpriv"] {
            on_path(program)?;
        }
        let switch = match namespaces(SWITCH, &[]).await {
            Ok(switch) => switch,
            Err(why) => return skip(&format!("namespaces need root: {}", why.trim())),
        };
        let dir = tempfile::tempdir().unwrap();
        let site =
            Site { dir, switch, names: BTreeMap::new(), are_names_cached: false, last_number: 0 };
        for name in ["root", "names", "aqueduct-tokens"] {
            fs::create_dir(site.path(name)).unwrap();
        }
        for name in ["cluster", "client"] {
            let token = format!("{:032x}\n", fastrand::u128(..));
            fs::write(site.path(&format!("aqueduct-tokens/{name}.token")), token).unwrap();
        }
        Some(site)
    }

    /// The path of a volume or a secret.
    pub fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// What the containers have printed.
    pub fn logs(&self) -> String {
        let log = |number| fs::read_to_string(self.path(&format!("{number}.log")));
        (1..=self.last_number).flat_map(log).collect::<Vec<_>>().join("\n")
    }

    /// Sets up a container at a new address, and starts nothing in it.
    pub async fn create(&mut self, container: Container) -> Host {
        assert_ne!(container.user.0, 0, "it runs as root");
        self.last_number += 1;
        let number = self.last_number;
        let mut arguments = vec![
            self.dir.path().display().to_string(),
            binary().display().to_string(),
            self.switch.id().unwrap().to_string(),
            number.to_string(),
        ];
        for mount in &container.mounts {
            self.provide(mount);
            let options = if mount.is_secret { "ro" } else { "rw" };
            arguments.extend([mount.source.clone(), mount.target.clone(), options.into()]);
        }
        let holder = namespaces(HOST, &arguments).await.unwrap();
        let host = Host { container, number, holder, root: self.path("root"), main: None };
        self.add_name(&host, &host.container.name);
        host
    }

    fn provide(&self, mount: &Mount) {
        let path = self.path(&mount.source);
        let is_new = fs::create_dir(&path).is_ok();
        let mut owned = Vec::new();
        if mount.is_secret {
            owned.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else if is_new {
            fs::create_dir(path.join("lost+found")).unwrap();
            fs::set_permissions(path.join("lost+found"), Permissions::from_mode(0o700)).unwrap();
            owned.push(path);
        }
        for path in owned {
            chown(&path, Some(mount.owner.0), Some(mount.owner.1)).unwrap();
            fs::set_permissions(&path, Permissions::from_mode(mount.mode)).unwrap();
        }
    }

    /// Starts a container at a new address, and waits until its probes say that it lives.
    pub async fn start(&mut self, container: Container) -> Host {
        let mut host = self.create(container).await;
        let log = File::create(self.path(&format!("{}.log", host.number))).unwrap();
        let mut command = host.command(&host.container.command);
        host.main = Some(command.stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap());
        for probe in &host.container.live_probes {
            host.until(probe, |output| output.status.success()).await;
        }
        host
    }

    /// Ends a container with SIGTERM, which must do within its grace period, and takes its names away.
    pub async fn stop(&mut self, mut host: Host) {
        if let Some(main) = &mut host.main {
            let pid = Pid::from_raw(main.id().unwrap() as i32).unwrap();
            kill_process(pid, Signal::TERM).unwrap();
            let ended = tokio::time::timeout(host.container.grace, main.wait()).await;
            assert_eq!(ended.expect("it stops in time").unwrap().code(), Some(0));
        }
        self.names.remove(&host.number);
        self.write_names();
    }

    /// Makes a name resolve to this host too.
    pub fn add_name(&mut self, host: &Host, name: &str) {
        *self.names.entry(host.number).or_default() += &format!(" {name}");
        self.write_names();
    }

    /// While this is on, names resolve as they did before, as with a DNS cache.
    pub fn cache_names(&mut self, is_on: bool) {
        self.are_names_cached = is_on;
        self.write_names();
    }

    fn write_names(&self) {
        if self.are_names_cached {
            return;
        }
        let lines = self.names.iter().map(|(number, names)| format!("10.0.0.{number}{names}\n"));
        fs::write(self.path("names/next"), lines.collect::<String>()).unwrap();
        fs::rename(self.path("names/next"), self.path("names/hosts")).unwrap();
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.logs());
        }
    }
}

impl Host {
    /// A command in the container, as `kubectl exec` runs it.
    pub fn command(&self, words: &[impl AsRef<std::ffi::OsStr>]) -> Command {
        let Container { user: (user, group), memory, environment, .. } = &self.container;
        let mut command = Command::new("nsenter");
        command.args(["--net", "--mount", "--target", &self.holder.id().unwrap().to_string()]);
        // This needs no cgroup. It counts all private memory, also untouched, but no cached files.
        command.args(["prlimit", &format!("--data={memory}"), "chroot"]).arg(&self.root);
        command.args(["/usr/bin/setpriv", &format!("--reuid={user}"), &format!("--regid={group}")]);
        command.args(["--clear-groups", "--no-new-privs", "--pdeathsig=KILL"]);
        command.args(["/usr/bin/env", "-i", "PATH=/image:/usr/bin:/bin"]);
        command.args(environment.iter().map(|(name, value)| format!("{name}={value}")));
        command.args(words).stdin(Stdio::null()).kill_on_drop(true);
        command
    }

    /// Repeats a command until its result is as wanted, and returns that.
    pub async fn until(
        &self,
        words: &[impl AsRef<std::ffi::OsStr>],
        wanted: impl Fn(&Output) -> bool,
    ) -> Output {
        let deadline = Instant::now() + SOON;
        loop {
            let output = self.command(words).output().await.unwrap();
            if wanted(&output) {
                return output;
            }
            assert!(Instant::now() < deadline, "{}: {}", self.container.name, both(&output));
            // Each probe starts a program, which takes processor time from the nodes.
            tokio::time::sleep(Duration::from_millis(400)).await;
        }
    }

    /// Waits for the readiness probe.
    pub async fn ready(&self) {
        self.until(&self.container.ready_probe, |output| output.status.success()).await;
    }

    /// Waits until the readiness probe fails with this reason.
    pub async fn unready(&self, why: &str) {
        let says = |output: &Output| output.status.code() == Some(1) && both(output).contains(why);
        self.until(&self.container.ready_probe, says).await;
    }
}
