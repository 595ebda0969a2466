//! Records a testbed's processes and mounts in a file, so that a later run can remove them if this
//! one is killed.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::Signal;
use serde::{Deserialize, Serialize};

use super::disk::{is_mounted, unmount_patiently};
use super::system::ProcessHandle;

/// Below the system's directory for temporary files, followed by the number of the user.
const DIR: &str = "aqueduct-beds";

/// Identifies a process even if its pid is reused.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct ProcessId {
    pid: u32,
    /// Clock ticks after boot.
    started: u64,
}

/// The contents of a cleanup file.
#[derive(Debug, Clone, Serialize, Deserialize)]
struct Resources {
    owner: ProcessId,
    processes: Vec<ProcessId>,
    mounts: Vec<PathBuf>,
}

/// The cleanup file of a running testbed. Dropping it deletes the file.
#[derive(Debug)]
pub struct CleanupFile {
    path: PathBuf,
    notes: Resources,
}

impl CleanupFile {
    /// Creates the cleanup file.
    pub fn begin() -> Result<CleanupFile> {
        let dir = dir();
        std::fs::create_dir_all(&dir).with_context(|| format!("create {}", dir.display()))?;
        let own = std::process::id();
        let owner = ProcessId::of(own).context("find this process in /proc")?;
        let path = dir.join(format!("{own}-{:016x}.json", fastrand::u64(..)));
        let notes = Resources { owner, processes: Vec::new(), mounts: Vec::new() };
        let cleanup = CleanupFile { path, notes };
        cleanup.save()?;
        Ok(cleanup)
    }

    /// Registers a process to kill during cleanup.
    pub fn add_process(&mut self, pid: u32) -> Result<()> {
        self.notes.processes.retain(ProcessId::is_alive);
        self.notes.processes.extend(ProcessId::of(pid));
        self.save()
    }

    /// Registers a mount point. Call it before mounting.
    pub fn add_mount(&mut self, root: &Path) -> Result<()> {
        self.notes.mounts.push(root.to_path_buf());
        self.save()
    }

    /// The registered mount points.
    pub fn mounts(&self) -> &[PathBuf] {
        &self.notes.mounts
    }

    fn save(&self) -> Result<()> {
        let new = self.path.with_extension("new");
        serde_json::to_writer(File::create(&new)?, &self.notes)?;
        std::fs::rename(&new, &self.path).context("save what the bed has set up")
    }
}

impl Drop for CleanupFile {
    fn drop(&mut self) {
        // If it stays, the next sweep finds nothing to do.
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Removes the processes and mounts listed in the cleanup files of dead testbeds, and returns one
/// line for each. Running testbeds are not affected.
pub fn sweep() -> Vec<String> {
    let Ok(files) = std::fs::read_dir(dir()) else { return Vec::new() };
    let mut swept = Vec::new();
    for path in files.flatten().map(|file| file.path()) {
        let Ok(text) = std::fs::read_to_string(&path) else { continue };
        let Ok(notes) = serde_json::from_str::<Resources>(&text) else { continue };
        if !notes.owner.is_alive() {
            notes.clear(&mut swept);
            let _ = std::fs::remove_file(path);
        }
    }
    swept
}

fn dir() -> PathBuf {
    let user = rustix::process::geteuid().as_raw();
    std::env::temp_dir().join(format!("{DIR}-{user}"))
}

impl Resources {
    fn clear(&self, swept: &mut Vec<String>) {
        for process in self.processes.iter().filter(|process| process.is_alive()) {
            process.kill();
            swept.push(format!("killed process {}", process.pid));
        }
        for root in self.mounts.iter().filter(|root| is_mounted(root)) {
            match unmount_patiently(root) {
                Ok(()) => swept.push(format!("unmounted {}", root.display())),
                Err(error) => swept.push(format!("{error:#}")),
            }
        }
    }
}

impl ProcessId {
    fn of(pid: u32) -> Option<ProcessId> {
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
        // The preceding command name may contain any character.
        let (_, rest) = stat.rsplit_once(')')?;
        let mut fields = rest.split_whitespace();
        let state = fields.next()?;
        let started = fields.nth(18)?.parse().ok()?;
        (state != "Z").then_some(ProcessId { pid, started })
    }

    fn is_alive(&self) -> bool {
        ProcessId::of(self.pid).as_ref() == Some(self)
    }

    /// Kills it, and waits a while for its end.
    fn kill(&self) {
        let Ok(handle) = ProcessHandle::open(self.pid) else { return };
        // Check again: the handle may refer to a later process with the same pid.
        if self.is_alive() && handle.signal(Signal::KILL).is_ok() {
            handle.wait(Duration::from_secs(5));
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn a_dead_run_is_swept_and_a_living_one_is_not() {
        let mut sleeping = std::process::Command::new("sleep").arg("600").spawn().unwrap();
        let mut ours = CleanupFile::begin().unwrap();
        ours.add_process(sleeping.id()).unwrap();
        sweep();
        assert!(sleeping.try_wait().unwrap().is_none(), "its owner lives");

        ours.notes.owner.started += 1;
        ours.save().unwrap();
        let swept = sweep();
        assert!(swept.contains(&format!("killed process {}", sleeping.id())), "{swept:?}");
        assert!(!sleeping.wait().unwrap().success());
        assert!(!ours.path.exists());
    }
}
