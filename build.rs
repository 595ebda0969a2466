//! Lists the console's files, so that `src/adapters/console` can include them in the program, and finds
//! the commit for `src/support/version.rs`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, io};

const ASSETS: &str = "src/adapters/console/assets";

/// The digits of a commit that are shown.
const COMMIT_DIGITS: usize = 12;

fn main() -> io::Result<()> {
    let version = env!("CARGO_PKG_VERSION");
    let (long, release) = match commit() {
        Some(commit) => (format!("{version} ({commit})"), format!("{version}+{commit}")),
        None => (version.into(), version.into()),
    };
    println!("cargo::rustc-env=AQUEDUCT_VERSION_LONG={long}");
    println!("cargo::rustc-env=AQUEDUCT_VERSION_RELEASE={release}");

    println!("cargo::rerun-if-changed={ASSETS}");
    let mut names = Vec::new();
    list(Path::new(ASSETS), "", &mut names)?;
    names.sort();
    let entry = |name: &String| {
        let path = format!("/{ASSETS}/{name}");
        format!("({name:?}, include_bytes!(concat!(env!(\"CARGO_MANIFEST_DIR\"), {path:?}))),\n")
    };
    let entries: String = names.iter().map(entry).collect();
    let out = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets OUT_DIR"));
    fs::write(out.join("console_files.rs"), format!("&[\n{entries}]\n"))
}

/// The commit that the builder names, or that of the cargo package, or that of the checkout.
fn commit() -> Option<String> {
    println!("cargo::rerun-if-env-changed=AQUEDUCT_COMMIT");
    let packaged = || {
        let info = fs::read_to_string(".cargo_vcs_info.json").ok()?;
        Some(info.split_once("\"sha1\"")?.1.split('"').nth(1)?.to_string())
    };
    let named = env::var("AQUEDUCT_COMMIT").ok().filter(|commit| !commit.is_empty());
    let commit = named.or_else(packaged).or_else(checked_out)?;
    let digits: String =
        commit.chars().take_while(char::is_ascii_hexdigit).take(COMMIT_DIGITS).collect();
    Some(digits).filter(|digits| !digits.is_empty())
}

fn checked_out() -> Option<String> {
    // Sources that were unpacked inside another repository must not take its commit.
    Path::new(".git").exists().then_some(())?;
    let git = |arguments: &[&str]| {
        let output = Command::new("git").args(arguments).output().ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_string())
    };
    // The log of HEAD grows whenever HEAD names another commit. A missing file would rebuild every time.
    for file in ["HEAD", "logs/HEAD"] {
        let path = git(&["rev-parse", "--git-path", file])?;
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "HEAD"])
}

/// Adds the files under `dir`, except the hidden files and backups that editors leave.
fn list(dir: &Path, prefix: &str, names: &mut Vec<String>) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with(['.', '#']) || name.ends_with('~') {
            continue;
        }
        match entry.file_type()?.is_dir() {
            true => list(&entry.path(), &format!("{prefix}{name}/"), names)?,
            false => names.push(format!("{prefix}{name}")),
        }
    }
    Ok(())
}
