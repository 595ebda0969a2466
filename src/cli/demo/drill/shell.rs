//! Runs an operator's command for one node.

use std::io::{Read, Seek};
use std::os::unix::fs::OpenOptionsExt;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process_group};

use crate::support::output;
use crate::wire::admin::NodeReport;

/// The most bytes of a command's output that are shown.
const SHOWN_MAX: u64 = 16 << 10;

/// Runs `command` in `sh` for at most `limit`, and shows its output on stderr.
///
/// The node's address is only in variables, so that it never becomes part of a command. The shell has a
/// process group of its own, which Ctrl-C does not reach. Its output goes to a file, because a node that
/// it starts would keep a pipe open.
pub async fn run(command: &str, node: &NodeReport, limit: Duration) -> Result<()> {
    let path = std::env::temp_dir().join(format!("aqueduct-drill-{:016x}", fastrand::u64(..)));
    let mut options = std::fs::File::options();
    let created = options.read(true).append(true).create_new(true).mode(0o600).open(&path);
    let mut file = created.with_context(|| format!("cannot create {}", path.display()))?;
    std::fs::remove_file(&path)?;
    let host = node.addr.rsplit_once(':').map_or(node.addr.as_str(), |(host, _)| host);
    let mut shell = tokio::process::Command::new("sh");
    shell.args(["-c", command]).process_group(0);
    shell.env("DRILL_NODE_ID", node.id.to_string()).env("DRILL_NODE_ADDR", &node.addr);
    shell.env("DRILL_NODE_HOST", host.trim_matches(['[', ']']));
    shell.stdin(Stdio::null()).stdout(file.try_clone()?).stderr(file.try_clone()?);
    let mut child = shell.spawn().context("cannot start sh")?;
    let ended = tokio::time::timeout(limit, child.wait()).await;
    if let Some(group) = child.id().and_then(|id| Pid::from_raw(id as i32)) {
        kill_process_group(group, Signal::KILL)?;
    }
    let mut said = Vec::new();
    file.rewind()?;
    file.take(SHOWN_MAX).read_to_end(&mut said)?;
    String::from_utf8_lossy(&said)
        .lines()
        .for_each(|line| eprintln!("  | {}", output::escape(line)));
    let Ok(status) = ended else { bail!("it was killed after {limit:?}") };
    let status = status?;
    if !status.success() {
        bail!("it ended with {status}");
    }
    Ok(())
}
