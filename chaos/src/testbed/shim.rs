//! Controls the shim, a small C library preloaded into nodes to inject disk and clock faults.
//!
//! The shim is compiled on demand, so only runs that use it need a C compiler. Each node maps its
//! control file as shared memory, so changes take effect immediately.

use std::fs::{File, OpenOptions};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};

const SOURCE: &str = include_str!("../../shim/shim.c");

// Offsets in `struct control`.
const FAIL_SYNCS: u64 = 0;
const SLOW_SYNC_MS: u64 = 4;
const FULL: u64 = 8;
const LATE: u64 = 12;
const CLOCK_OFFSET_NS: u64 = 16;
const COUNTS: u64 = 24;
const STEPPED: u64 = 88;
const CONTROL_BYTES: u64 = 4096;

/// Counters of a node's shim, summed over all of the node's processes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ShimCounts {
    pub syncs: u64,
    pub failed_syncs: u64,
    pub slowed_syncs: u64,
    pub refused_writes: u64,
    /// Readings of the wall clock that were shifted.
    pub shifted_reads: u64,
    /// Failed syncs of files of the log, and writes of the same process to such a file afterwards.
    pub failed_log_syncs: u64,
    pub writes_after_failure: u64,
}

/// The control file of one node's shim. Its settings outlive the node's process.
#[derive(Debug)]
pub struct ShimControl {
    file: File,
    path: PathBuf,
}

/// Compiles the shim in `dir`.
///
/// # Errors
/// If there is no C compiler (`CC`, else `cc`), or it fails.
pub fn compile(dir: &Path) -> Result<PathBuf> {
    let (source, library) = (dir.join("shim.c"), dir.join("shim.so"));
    std::fs::write(&source, SOURCE).with_context(|| format!("write {}", source.display()))?;
    let compiler = std::env::var("CC").unwrap_or_else(|_| "cc".into());
    let mut command = Command::new(&compiler);
    command.args(["-O2", "-shared", "-fPIC", "-o"]).arg(&library).arg(&source).arg("-ldl");
    let output = command.output().with_context(|| format!("run the C compiler '{compiler}'"))?;
    if !output.status.success() {
        bail!("'{compiler}' cannot compile the shim: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(library)
}

impl ShimControl {
    /// Creates a control file with no faults enabled.
    pub fn create(path: &Path) -> Result<ShimControl> {
        let mut options = OpenOptions::new();
        let file = options.create(true).truncate(true).read(true).write(true).open(path);
        let file = file.with_context(|| format!("create {}", path.display()))?;
        file.set_len(CONTROL_BYTES).with_context(|| format!("size {}", path.display()))?;
        Ok(ShimControl { file, path: path.to_path_buf() })
    }

    /// What a node needs in its environment: this file, the shim, and where its data is.
    pub fn environment(&self, library: &Path, data_dir: &Path) -> [(&'static str, PathBuf); 3] {
        [
            ("LD_PRELOAD", library.to_path_buf()),
            ("AQUEDUCT_SHIM_CONTROL", self.path.clone()),
            ("AQUEDUCT_SHIM_DIR", data_dir.to_path_buf()),
        ]
    }

    /// The next `count` syncs fail with EIO; `u32::MAX`: all, until told otherwise.
    pub fn fail_syncs(&self, count: u32) -> Result<()> {
        self.write(FAIL_SYNCS, &count.to_ne_bytes())
    }

    /// Whether writing back (`sync_file_range`) is spared, so that only the sync after it is slow or
    /// fails.
    pub fn fail_late(&self, late: bool) -> Result<()> {
        self.write(LATE, &u32::from(late).to_ne_bytes())
    }

    /// Each sync takes so many milliseconds longer.
    pub fn slow_syncs(&self, ms: u32) -> Result<()> {
        self.write(SLOW_SYNC_MS, &ms.to_ne_bytes())
    }

    /// Whether writes to the node's data fail with ENOSPC.
    pub fn fill_disk(&self, full: bool) -> Result<()> {
        self.write(FULL, &u32::from(full).to_ne_bytes())
    }

    /// Shifts the wall clock by so many milliseconds, against the machine's.
    pub fn shift_clock(&self, ms: i64) -> Result<()> {
        self.write(CLOCK_OFFSET_NS, &ms.saturating_mul(1_000_000).to_ne_bytes())
    }

    /// Makes the monotonic clock run 1, 5 and 25 times slower in turn, for 250 µs each, after a jump that
    /// makes up for it. So it keeps time, and two readings in a row are often 1 to 9 µs apart, in a fast
    /// build as in a slow one. This cannot be undone, because the clock would go back.
    pub fn step_clock(&self) -> Result<()> {
        self.write(STEPPED, &1u32.to_ne_bytes())
    }

    /// Disables all faults.
    pub fn reset(&self) -> Result<()> {
        self.write(0, &[0; COUNTS as usize])
    }

    /// The current counters.
    pub fn counts(&self) -> Result<ShimCounts> {
        let count = |place: u64| {
            let mut bytes = [0; 8];
            let read = self.file.read_exact_at(&mut bytes, COUNTS + 8 * place);
            read.map(|()| u64::from_ne_bytes(bytes)).context("read the shim's counters")
        };
        Ok(ShimCounts {
            syncs: count(0)?,
            failed_syncs: count(1)?,
            slowed_syncs: count(2)?,
            refused_writes: count(3)?,
            shifted_reads: count(4)?,
            failed_log_syncs: count(5)?,
            writes_after_failure: count(6)?,
        })
    }

    fn write(&self, at: u64, bytes: &[u8]) -> Result<()> {
        self.file.write_all_at(bytes, at).context("write the shim's control file")
    }
}
