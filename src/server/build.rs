//! Lists the console's files, so that `adapters/console` can include them in the program.

use std::path::{Path, PathBuf};
use std::{env, fs, io};

const ASSETS: &str = "adapters/console/assets";

fn main() -> io::Result<()> {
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
