//! How much memory this process may use, and how much it does. Both are unknown without Linux's `/proc`.

use std::path::Path;
use std::sync::OnceLock;

use super::load::{field, read};

static TRIM: OnceLock<fn()> = OnceLock::new();

/// Names the function with which the program's allocator returns its free memory to the system.
pub fn set_trim(trim: fn()) {
    TRIM.get_or_init(|| trim);
}

/// Calls that function, if there is one. Blocks.
pub fn trim() {
    TRIM.get().into_iter().for_each(|trim| trim());
}

/// The least of the machine's memory and the limits of the control groups that this process is in.
pub fn limit() -> Option<u64> {
    limit_in(Path::new("/proc"), Path::new("/sys/fs/cgroup"))
}

/// The resident memory that the kernel cannot take back: all but mapped files.
pub fn used() -> Option<u64> {
    let statm = read(Path::new("/proc/self"), "statm")?;
    let mut pages = statm.split_whitespace().skip(1).map(str::parse::<u64>);
    let resident = pages.next()?.ok()?;
    let of_files = pages.next()?.ok()?;
    Some(resident.saturating_sub(of_files).saturating_mul(rustix::param::page_size() as u64))
}

fn limit_in(proc_dir: &Path, cgroup_dir: &Path) -> Option<u64> {
    let machine = read(proc_dir, "meminfo").and_then(|text| field(&text, "MemTotal:"));
    let groups = read(proc_dir, "self/cgroup").unwrap_or_default();
    let limits = groups.lines().filter_map(|line| group_limit(line, cgroup_dir));
    limits.chain(machine.map(|kib| kib.saturating_mul(1024))).min()
}

/// The lowest limit at which the kernel kills or throttles the group in a line of `/proc/self/cgroup`.
/// A parent's limit holds too, and a container may see its own group as the root.
fn group_limit(line: &str, cgroup_dir: &Path) -> Option<u64> {
    let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
    let (root, files) = match controllers {
        "" => (cgroup_dir.to_path_buf(), &["memory.max", "memory.high"][..]),
        "memory" => (cgroup_dir.join("memory"), &["memory.limit_in_bytes"][..]),
        _ => return None,
    };
    let groups = Path::new(path.trim_start_matches('/')).ancestors();
    let files = groups.flat_map(|group| files.iter().map(move |file| (group, file)));
    files.filter_map(|(group, file)| read(&root.join(group), file)?.trim().parse().ok()).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_limit_of_the_machine_and_all_enclosing_groups_counts() {
        for (groups, files, wanted) in [
            ("", &[][..], 4096),
            ("0::/a/b", &[("a/b/memory.max", "max"), ("a/memory.max", "900\n")], 900),
            ("0::/a", &[("a/memory.max", "9000")], 4096),
            ("0::/a", &[("a/memory.max", "900"), ("a/memory.high", "800")], 800),
            ("5:cpu:/\n4:memory:/a", &[("memory/a/memory.limit_in_bytes", "700")], 700),
            ("4:memory:/docker/unseen", &[("memory/memory.limit_in_bytes", "600")], 600),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let proc_files = [("meminfo", "MemTotal:  4 kB"), ("self/cgroup", groups)];
            for (name, text) in proc_files.iter().chain(files) {
                let path = dir.path().join(name);
                std::fs::create_dir_all(path.parent().unwrap()).unwrap();
                std::fs::write(path, text).unwrap();
            }
            assert_eq!(limit_in(dir.path(), dir.path()), Some(wanted), "{groups}");
        }
    }
}
