//! Tells `src/main.rs` where its commit is.

use std::fs;
use std::path::Path;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rustc-check-cfg=cfg(checkout)");
    // Sources that were unpacked inside another repository must not take its commit.
    if Path::new(".git").exists() {
        println!("cargo::rustc-cfg=checkout");
    }
    let packaged = packaged_commit().unwrap_or_default();
    println!("cargo::rustc-env=PACKAGED_COMMIT={packaged}");
}

/// The commit that `cargo package` has recorded.
fn packaged_commit() -> Option<String> {
    let info = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    Some(info.split_once("\"sha1\"")?.1.split('"').nth(1)?.to_string())
}
