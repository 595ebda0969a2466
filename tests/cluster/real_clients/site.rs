//! Lints the programs that make the manual's site.

use std::path::Path;

use super::packages::{self, shell, source};
use super::tools;

#[test]
fn the_script_that_builds_the_site_passes_ruff_and_mypy() {
    let Some(mypy) = tools::python_program("mypy") else { return };
    let script = r#"
        "$BIN/ruff" check --no-cache --config sdk/python/pyproject.toml scripts/manual
        "$BIN/ruff" format --no-cache --config sdk/python/pyproject.toml --check scripts/manual
        "$BIN/mypy" --cache-dir /dev/null --strict scripts/manual"#;
    shell(&source(""), &[("BIN", mypy.parent().unwrap_or(Path::new("")))], script);
}

#[test]
fn the_ranking_of_search_results_passes_tsc_and_eslint() {
    let Some(installed) = packages::typescript() else { return };
    let script = r#"
        mkdir site && cp "$ROOT"/docs/ranking.js site
        tools=../build/node_modules/.bin
        $tools/tsc --noEmit --strict --allowJs --checkJs --lib es2022 --skipLibCheck site/*.js
        $tools/eslint --config ../build/eslint.config.js site"#;
    shell(installed, &[], script);
}
