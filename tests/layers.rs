//! Imports point only downwards (docs/ARCHITECTURE.md, "Code map"). This test reads the sources of the
//! server and of the client package; a new module must be given its layer here.

use std::path::{Path, PathBuf};

/// Bottom first. A module may use modules of lower layers only.
const LAYERS: &[&[&str]] = &[
    &["planted", "runtime", "console"],
    &["types"],
    &["schedule", "env", "filter", "system", "leases"],
    &["machine", "dispatch", "intake", "wire", "transport", "storage"],
    &["consensus", "client", "access", "tls"],
    &["hosts", "delivery", "handover"],
    &["session"],
    &["relay", "agent", "bridge", "api", "webhook", "datagram"],
    &["admin"],
    &["node"],
    &["cli"],
];

/// Sources that are crate roots, or belong to the program and not the library.
const NOT_MODULES: &[&str] = &["lib", "main", "heap"];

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

/// The top-level modules that a source text names, as `crate::a` or as `crate::{a, b::c}`.
fn imports(text: &str) -> Vec<String> {
    let code: Vec<&str> = text.lines().filter(|line| !line.trim().starts_with("//")).collect();
    let first_word = |text: &str| -> String {
        text.trim_start().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect()
    };
    let mut names = Vec::new();
    for path in code.join("\n").split("crate::").skip(1) {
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
    assert_eq!(imports(text), ["a", "b", "d"]);
}

#[test]
fn imports_point_downwards() {
    let mut faults = Vec::new();
    for root in ["src", "client/src"].map(|root| repository().join(root)) {
        let files = sources(&root);
        assert!(files.len() > 20, "only {} sources in {}", files.len(), root.display());
        for file in files {
            let inside = file.strip_prefix(&root).unwrap();
            let module = inside.iter().next().unwrap().to_str().unwrap().trim_end_matches(".rs");
            if NOT_MODULES.contains(&module) {
                continue;
            }
            let Some(own) = layer(module) else {
                faults.push(format!("{}: module '{module}' has no layer yet", inside.display()));
                continue;
            };
            for used in imports(&std::fs::read_to_string(&file).unwrap()) {
                if used != module && layer(&used).is_some_and(|layer| layer >= own) {
                    faults.push(format!("{}: '{module}' uses '{used}'", inside.display()));
                }
            }
        }
    }
    assert!(faults.is_empty(), "imports that do not point downwards:\n{}", faults.join("\n"));
}

#[test]
fn pure_modules_arm_the_bans() {
    for module in [
        "client/src/types",
        "src/schedule",
        "src/filter",
        "src/machine",
        "src/dispatch",
        "src/intake",
    ] {
        let head = std::fs::read_to_string(repository().join(module).join("mod.rs")).unwrap();
        assert!(
            head.contains("#![deny(clippy::disallowed_types, clippy::disallowed_methods)]"),
            "{module}/mod.rs must deny what clippy.toml bans: no clock, randomness, hash order, I/O"
        );
    }
}
