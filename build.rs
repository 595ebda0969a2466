//! Lists the console's files, so that `src/adapters/console` can include them in the program, and tells
//! `src/main.rs` where its commit is.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

const ASSETS: &str = "src/adapters/console/assets";

fn main() -> io::Result<()> {
    println!("cargo::rustc-check-cfg=cfg(checkout)");
    // Sources that were unpacked inside another repository must not take its commit.
    if Path::new(".git").exists() {
        println!("cargo::rustc-cfg=checkout");
    }
    let packaged = packaged_commit().unwrap_or_default();
    println!("cargo::rustc-env=PACKAGED_COMMIT={packaged}");

    // Set by scripts/fuzz.
    println!("cargo::rustc-check-cfg=cfg(fuzzing)");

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

/// The commit that `cargo package` has recorded.
fn packaged_commit() -> Option<String> {
    let info = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    Some(info.split_once("\"sha1\"")?.1.split('"').nth(1)?.to_string())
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
