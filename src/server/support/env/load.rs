//! The load of this machine: how much of its processors, memory and disk is in use.
//!
//! Processors and memory come from Linux's `/proc`, and are unknown on other systems. In a container
//! with limits (cgroup v2), the share of the limit counts if it is higher than that of the machine.

use std::path::{Path, PathBuf};
use std::time::Instant;

use super::Ticks;

/// Where a container sees its own control group. The root group of a machine has no limits.
const CGROUP_DIR: &str = "/sys/fs/cgroup";

/// One measurement, in percent from 0 to 100. `None` is a value that cannot be measured.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Load {
    /// The time that the processors of this process were not idle, since the last measurement.
    pub cpu: Option<u8>,
    /// The memory that is not available to programs. Caches that can be dropped are available.
    pub memory: Option<u8>,
    /// The used space of the file system, as `df` shows it.
    pub disk: Option<u8>,
}

/// Measures the load repeatedly.
#[derive(Debug)]
pub struct LoadMeter {
    disk: PathBuf,
    proc_dir: PathBuf,
    cgroup_dir: PathBuf,
    ticks: Option<Ticks>,
    /// When the control group's processor time was read, and that time in microseconds.
    usage: Option<(Instant, u64)>,
    cpu: Option<u8>,
}

impl LoadMeter {
    /// Starts to measure this machine, and the file system that holds `disk`.
    pub fn new(disk: impl Into<PathBuf>) -> LoadMeter {
        LoadMeter::with_proc_dir(disk.into(), "/proc".into())
    }

    /// Like [`LoadMeter::new`], with the files `stat` and `meminfo` in another directory.
    pub fn with_proc_dir(disk: PathBuf, proc_dir: PathBuf) -> LoadMeter {
        let cgroup_dir = CGROUP_DIR.into();
        let mut meter =
            LoadMeter { disk, proc_dir, cgroup_dir, ticks: None, usage: None, cpu: None };
        meter.measure_cpu(Instant::now());
        meter
    }

    /// Measures the load. It blocks for as long as the file system does not answer.
    pub fn measure(&mut self) -> Load {
        let machine = read(&self.proc_dir, "meminfo").and_then(|text| memory(&text));
        Load {
            cpu: self.measure_cpu(Instant::now()),
            memory: machine.max(self.container_memory()),
            disk: disk(&self.disk),
        }
    }

    /// The last value holds if no tick has passed since it was measured.
    fn measure_cpu(&mut self, now: Instant) -> Option<u8> {
        let ticks = read(&self.proc_dir, "stat").and_then(|stat| Ticks::of_cpus(&stat, &allowed()));
        let before = std::mem::replace(&mut self.ticks, ticks);
        let machine = ticks.zip(before).and_then(|(ticks, before)| ticks.busy_since(before));
        let machine = machine.and_then(|busy| percent(busy, 100.0));
        self.cpu = machine.max(self.container_cpu(now)).or(ticks.and(self.cpu));
        self.cpu
    }

    fn container_cpu(&mut self, now: Instant) -> Option<u8> {
        let limit = read(&self.cgroup_dir, "cpu.max")?;
        let (quota, period) = limit.trim().split_once(' ')?;
        let processors = quota.parse::<f64>().ok()? / period.parse::<f64>().ok()?;
        let used = field(&read(&self.cgroup_dir, "cpu.stat")?, "usage_usec")?;
        let (then, before) = self.usage.replace((now, used))?;
        percent(used.checked_sub(before)? as f64, (now - then).as_micros() as f64 * processors)
    }

    fn container_memory(&self) -> Option<u8> {
        let number = |file| read(&self.cgroup_dir, file)?.trim().parse::<u64>().ok();
        let (limit, used) = (number("memory.max")?, number("memory.current")?);
        let stat = read(&self.cgroup_dir, "memory.stat")?;
        let cached = field(&stat, "active_file")?.saturating_add(field(&stat, "inactive_file")?);
        percent(used.saturating_sub(cached) as f64, limit as f64)
    }
}

pub(super) fn read(dir: &Path, file: &str) -> Option<String> {
    std::fs::read_to_string(dir.join(file)).ok()
}

/// The number after `key` in lines of keys and values.
pub(super) fn field(text: &str, key: &str) -> Option<u64> {
    let mut lines = text.lines().map(str::split_whitespace);
    lines.find_map(|mut words| if words.next()? == key { words.next()?.parse().ok() } else { None })
}

fn percent(part: f64, whole: f64) -> Option<u8> {
    (whole > 0.0).then(|| (100.0 * part / whole).round().clamp(0.0, 100.0) as u8)
}

fn memory(meminfo: &str) -> Option<u8> {
    let (total, available) = (field(meminfo, "MemTotal:")?, field(meminfo, "MemAvailable:")?);
    percent(total.saturating_sub(available) as f64, total as f64)
}

/// Blocks that are reserved for root count neither as used nor as free.
fn disk(path: &Path) -> Option<u8> {
    let stat = rustix::fs::statvfs(path).ok()?;
    let used = stat.f_blocks.saturating_sub(stat.f_bfree) as f64;
    percent(used, used + stat.f_bavail as f64)
}

/// The numbers of the processors that this process may run on; empty if they are unknown.
#[cfg(target_os = "linux")]
fn allowed() -> Vec<usize> {
    use rustix::thread::{CpuSet, sched_getaffinity};
    let Ok(set) = sched_getaffinity(Some(rustix::process::getpid())) else { return Vec::new() };
    (0..CpuSet::MAX_CPU).filter(|cpu| set.is_set(*cpu)).collect()
}

#[cfg(not(target_os = "linux"))]
fn allowed() -> Vec<usize> {
    Vec::new()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// A meter that reads only files in `dir`.
    fn meter(dir: &Path) -> LoadMeter {
        let meter = LoadMeter::with_proc_dir(dir.into(), dir.into());
        LoadMeter { cgroup_dir: dir.into(), usage: None, ..meter }
    }

    fn write(dir: &Path, files: &[(&str, &str)]) {
        files.iter().for_each(|(name, text)| std::fs::write(dir.join(name), text).unwrap());
    }

    #[test]
    fn processor_load_is_that_since_the_last_measurement() {
        let dir = tempfile::tempdir().unwrap();
        let mut meter = meter(dir.path());
        for (stat, cpu) in [
            ("cpu  900 0 0 100 0 0 0 0", None),
            ("cpu  910 0 10 160 20 0 0 0", Some(20)),
            ("cpu  910 0 10 160 20 0 0 0", Some(20)),
            ("cpu  960 0 10 160 20 0 0 50", Some(100)),
            // The counter of time spent waiting for I/O can fall.
            ("cpu  990 0 10 160 10 0 0 50", Some(100)),
            ("nonsense", None),
        ] {
            write(dir.path(), &[("stat", stat)]);
            assert_eq!(meter.measure().cpu, cpu, "{stat}");
        }
    }

    #[test]
    fn memory_that_can_be_reclaimed_is_free() {
        for (meminfo, wanted) in [
            ("MemTotal:  1000 kB\nMemFree: 10 kB\nMemAvailable:  750 kB\n", Some(25)),
            ("MemTotal: 1000 kB\nMemAvailable: 2000 kB\n", Some(0)),
            ("MemTotal: 0 kB\nMemAvailable: 0 kB\n", None),
            ("MemTotal: 1000 kB\n", None),
        ] {
            assert_eq!(memory(meminfo), wanted, "{meminfo}");
        }
    }

    #[test]
    fn the_limits_of_a_container_count_where_they_are_nearer() {
        let (dir, start) = (tempfile::tempdir().unwrap(), Instant::now());
        let (dir, mut meter) = (dir.path(), meter(dir.path()));
        write(dir, &[("meminfo", "MemTotal: 100 kB\nMemAvailable: 90 kB")]);
        write(dir, &[("memory.current", "900\n"), ("cpu.max", "50000 100000\n")]);
        write(dir, &[("memory.stat", "anon 1\ninactive_file 200\nactive_file 100\n")]);
        for (limit, wanted) in [("1000\n", 60), ("100000\n", 10), ("max\n", 10)] {
            write(dir, &[("memory.max", limit)]);
            assert_eq!(meter.measure().memory, Some(wanted), "{limit}");
        }
        for (second, usage, wanted) in
            [(0, "usage_usec 7", None), (1, "usage_usec 400007", Some(80))]
        {
            write(dir, &[("cpu.stat", usage)]);
            assert_eq!(meter.measure_cpu(start + Duration::from_secs(second)), wanted);
        }
    }

    #[test]
    fn a_disk_is_measured_if_it_exists() {
        let dir = tempfile::tempdir().unwrap();
        assert!(disk(dir.path()).is_some());
        assert_eq!(disk(&dir.path().join("absent")), None);
    }
}
