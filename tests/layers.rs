//! Imports point only downwards (docs/internals/architecture.md, "Code map"). This test reads the sources of the
//! crates with several modules; a new module must be given its layer here.

use std::path::{Path, PathBuf};

/// Bottom first. A module may use modules of lower layers only.
const LAYERS: &[&[&str]] = &[
    &["planted", "log", "runtime", "text"],
    &["types"],
    &[
        "console",
        "fairness",
        "env",
        "filter",
        "system",
        "leases",
        "seq_set",
        "room",
        "metrics",
        "version",
        "event_times",
        "trace_context",
    ],
    &["machine", "dispatch", "intake", "wire", "transport", "storage", "event_content"],
    &["clock", "keys", "attempts", "listing", "http_client"],
    &["consensus", "client", "access", "tls", "cron", "erasure", "machine_pair"],
    &["pager", "offline", "oidc"],
    &["hosts", "delivery", "handover", "qos_warnings", "reports"],
    &["session", "interface", "actions", "waits"],
    &["relay", "agent", "bridge", "http", "webhook", "datagram"],
    &["admin"],
    &["node"],
];

/// Sources that only declare or re-export modules, or are no part of a library.
const NOT_MODULES: &[&str] = &["lib", "build", "unstable", "mod", "tests"];

/// Folders that only group modules, bottom first.
const FOLDERS: &[&str] = &["support", "core", "adapters", "operations"];

fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn sources(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let paths = paths.flat_map(|path| if path.is_dir() { sources(&path) } else { vec![path] });
    paths.filter(|path| path.extension().is_some_and(|extension| extension == "rs")).collect()
}

fn layer(module: &str) -> Option<usize> {
    LAYERS.iter().position(|layer| layer.contains(&module))
}

/// The names that follow `prefix` in a source text, as `prefix::a` or as `prefix::{a, b::c}`.
fn named_after(prefix: &str, text: &str) -> Vec<String> {
    let code: Vec<&str> = text.lines().filter(|line| !line.trim().starts_with("//")).collect();
    let first_word = |text: &str| -> String {
        text.trim_start().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect()
    };
    let mut names = Vec::new();
    for path in code.join("\n").split(&format!("{prefix}::")).skip(1) {
        if !path.starts_with('{') {
            names.push(first_word(path));
            continue;
        }
        let mut depth = 0;
        for (at, c) in path.char_indices() {
            depth += i32::from(c == '{') - i32::from(c == '}');
            match (depth, c) {
                (0, _) => break,
                (1, '{' | ',') => names.push(first_word(&path[at + 1..])),
                _ => {}
            }
        }
    }
    names
}

#[test]
fn grouped_imports_are_seen() {
    let text = "use crate::{\n  a::{x, y},\n  b};\n// crate::c\nfn f() { crate::d::g() }";
    assert_eq!(named_after("crate", text), ["a", "b", "d"]);
}

/// Each source of a module: its path in the repository, its module, and its text.
fn module_sources() -> Vec<(String, String, String)> {
    let mut found = Vec::new();
    for root in ["src/server", "src/pure", "client/src"].map(|root| repository().join(root)) {
        let files = sources(&root);
        assert!(files.len() > 20, "only {} sources in {}", files.len(), root.display());
        for file in files {
            let parts = file.strip_prefix(&root).unwrap().iter().map(|part| part.to_str().unwrap());
            let module = parts.into_iter().find(|part| !FOLDERS.contains(part)).unwrap();
            let module = module.trim_end_matches(".rs");
            if !NOT_MODULES.contains(&module) {
                let path = file.strip_prefix(repository()).unwrap().display().to_string();
                found.push((path, module.into(), std::fs::read_to_string(&file).unwrap()));
            }
        }
    }
    found
}

#[test]
fn imports_point_downwards() {
    let mut faults = Vec::new();
    for (path, module, text) in module_sources() {
        let Some(own) = layer(&module) else {
            faults.push(format!("{path}: module '{module}' has no layer yet"));
            continue;
        };
        let prefixes = FOLDERS.iter().map(|folder| format!("crate::{folder}"));
        let used = prefixes.chain(["crate".into()]).flat_map(|prefix| named_after(&prefix, &text));
        for used in used.filter(|used| *used != module && layer(used) >= Some(own)) {
            faults.push(format!("{path}: '{module}' uses '{used}'"));
        }
        let rank = |folder: &str| FOLDERS.iter().position(|known| *known == folder);
        let Some(folder) =
            path.strip_prefix("src/server/").and_then(|p| rank(p.split('/').next()?))
        else {
            continue;
        };
        for used in named_after("crate", &text).iter().filter(|used| rank(used) > Some(folder)) {
            faults.push(format!("{path}: '{}' uses '{used}'", FOLDERS[folder]));
        }
    }
    assert!(faults.is_empty(), "imports that do not point downwards:\n{}", faults.join("\n"));
}

/// The files of the product, outside `allowed`, in whose code `is_found` holds for some word.
fn files_with(allowed: &[&str], is_found: impl Fn(&str) -> bool) -> Vec<String> {
    let files = ["src", "client/src", "types/src"].map(|root| sources(&repository().join(root)));
    let mut found = Vec::new();
    for file in files.concat() {
        let path = file.strip_prefix(repository()).unwrap().display().to_string();
        let text = std::fs::read_to_string(&file).unwrap();
        let code = text.lines().filter(|line| !line.trim().starts_with("//"));
        let mut words =
            code.flat_map(|line| line.split(|c: char| !c.is_alphanumeric() && !"_:".contains(c)));
        if !allowed.iter().any(|start| path.starts_with(start)) && words.any(&is_found) {
            found.push(path);
        }
    }
    found
}

const NO_FILES: [&str; 0] = [];

#[test]
fn no_module_keeps_names_for_old_programs() {
    assert_eq!(files_with(&[], |word| word == "compat" || word.starts_with("compat_")), NO_FILES);
}

#[test]
fn all_version_gates_are_in_one_file() {
    let is_gate =
        |word: &str| word.trim_end_matches(':').ends_with("SINCE") || word == "Feature::new";
    assert_eq!(files_with(&["client/src/wire/features.rs"], is_gate), NO_FILES);
}

#[test]
fn only_the_machine_and_the_file_that_raises_the_level_name_it() {
    let allowed = ["src/pure/machine/", "src/server/core/consensus/level.rs"];
    assert_eq!(files_with(&allowed, |word| word.contains("ProtocolLevel")), NO_FILES);
}

#[test]
fn no_crate_imports_its_own_unstable_module() {
    assert_eq!(files_with(&[], |word| word.starts_with("crate::unstable")), NO_FILES);
}

#[test]
fn pure_crates_arm_the_bans() {
    for root in ["types/src/lib.rs", "src/pure/lib.rs"] {
        let head = std::fs::read_to_string(repository().join(root)).unwrap();
        assert!(
            head.contains("#![deny(clippy::disallowed_types, clippy::disallowed_methods)]"),
            "{root} must deny what clippy.toml bans: no clock, randomness, hash order, I/O"
        );
    }
}

#[test]
fn the_pure_core_and_its_tests_depend_on_no_runtime_raft_or_database() {
    let tree = std::process::Command::new(env!("CARGO"))
        .args(["tree", "--frozen", "--package", "aqueduct-pure", "--prefix", "none"])
        .output()
        .unwrap();
    let names = String::from_utf8_lossy(&tree.stdout);
    assert!(names.contains("serde"), "{}", String::from_utf8_lossy(&tree.stderr));
    for banned in ["tokio", "openraft", "sled"] {
        assert_eq!(names.lines().find(|name| name.starts_with(banned)), None);
    }
}

/// The macros of `tracing` would log under the name of an internal crate, which no log filter has.
#[test]
fn the_server_logs_with_its_own_macros() {
    for (path, module, text) in module_sources() {
        if path.starts_with("src/server/") && module != "log" {
            assert_eq!(named_after("tracing", &text), [""; 0], "{path}: use crate::support::log");
        }
    }
}
