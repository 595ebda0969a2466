//! Finds outside programs. If one is missing, its test is skipped and says so, or fails if
//! `AQUEDUCT_REQUIRE_TOOLS` is set.

use std::io::Write;
use std::path::{Path, PathBuf};

/// Where `scripts/test-tools` installs.
fn directory() -> PathBuf {
    let default = || Path::new(env!("CARGO_MANIFEST_DIR")).join("target/test-tools");
    std::env::var_os("AQUEDUCT_TEST_TOOLS").map_or_else(default, PathBuf::from)
}

/// A program in a directory of `PATH`.
pub fn on_path(name: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).map(|dir| dir.join(name)).find(|file| file.is_file());
    found.or_else(|| skip(&format!("{name} is not installed")))
}

/// `script` of util-linux, which gives a command a terminal. That of other systems has other flags.
pub fn script() -> Option<PathBuf> {
    if cfg!(target_os = "linux") { on_path("script") } else { skip("it needs util-linux") }
}

/// `go`, of release 1.21 or later.
pub fn go() -> Option<PathBuf> {
    let go = on_path("go")?;
    let output = std::process::Command::new(&go).args(["env", "GOVERSION"]).output().unwrap();
    let version = String::from_utf8_lossy(&output.stdout);
    let minor = version.split(|c: char| !c.is_ascii_digit()).filter(|part| !part.is_empty()).nth(1);
    match minor.and_then(|minor| minor.parse::<u32>().ok()) {
        Some(21..) => Some(go),
        _ => skip(&format!("it needs Go 1.21 or later, and found '{}'", version.trim())),
    }
}

/// A program of the Python environment, such as `python` or `schemathesis`.
pub fn python_program(name: &str) -> Option<PathBuf> {
    installed(&format!("python/bin/{name}"))
}

/// The wheels that the Python package and its tests need.
pub fn wheels() -> Option<PathBuf> {
    installed("wheels")
}

/// The npm packages that build, lint and run the TypeScript package.
pub fn sdk_modules() -> Option<PathBuf> {
    installed("sdk/node_modules")
}

/// The npm packages of the JavaScript examples.
pub fn node_modules() -> Option<PathBuf> {
    installed("javascript/node_modules")
}

/// The npm packages of the tests of SQS.
pub fn sqs_modules() -> Option<PathBuf> {
    installed("sqs/node_modules")
}

/// The npm packages of the console's tests.
pub fn console_modules() -> Option<PathBuf> {
    installed("console/node_modules")
}

/// The npm packages of `tests/issuers/provider.mjs`.
pub fn issuer_modules() -> Option<PathBuf> {
    installed("issuers/node_modules")
}

/// The npm packages that generate and check a TypeScript client.
pub fn typescript_modules() -> Option<PathBuf> {
    installed("typescript/node_modules")
}

fn installed(name: &str) -> Option<PathBuf> {
    let path = directory().join(name);
    match path.exists() {
        true => Some(path),
        false => skip(&format!("{} is missing; run scripts/test-tools", path.display())),
    }
}

/// Says why the test is skipped, or fails it.
pub fn skip<T>(why: &str) -> Option<T> {
    assert!(std::env::var_os("AQUEDUCT_REQUIRE_TOOLS").is_none(), "{why}");
    let thread = std::thread::current();
    // The test harness hides what `eprintln!` writes in a test that passes.
    let _ = writeln!(std::io::stderr(), "skipped {}: {why}", thread.name().unwrap_or("a test"));
    None
}
