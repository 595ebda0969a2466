//! Builds the wheel and the npm tarball of `sdk`, and installs each into an empty directory, once
//! for all tests. What they depend on comes from `scripts/test-tools`, without a network.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use super::tools;
use crate::support::both;

/// A path in the repository.
pub fn source(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// Runs a shell script in `dir`, with the repository's path in `ROOT`.
pub fn shell(dir: &Path, variables: &[(&str, &Path)], script: &str) {
    let mut command = Command::new("bash");
    command.args(["-euc", script]).current_dir(dir).env("ROOT", source(""));
    let output = command.envs(variables.iter().copied()).output().unwrap();
    assert!(output.status.success(), "{script}\n{}", both(&output));
}

/// The first lines of a script that runs Go with [`go_path`] as `GOPATH`. All tests share what they compile.
pub const GO_SETTINGS: &str = r"
    export GOCACHE=$GOPATH/cache GOTOOLCHAIN=local GOPROXY=off GOWORK=off CGO_ENABLED=1 CC=cc
    # Under the race detector, a TLS handshake would take most of a second.
    export GOFLAGS='-race -gcflags=crypto/...=-race=false -buildvcs=false'";

pub fn go_path() -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR")).join("go")
}

fn empty_directory(name: &str) -> PathBuf {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    let _ = std::fs::remove_dir_all(&dir);
    std::fs::create_dir_all(&dir).unwrap();
    dir
}

/// A directory for `PYTHONPATH` with the package, what it declares to need, and what its tests use.
pub fn python() -> Option<&'static Path> {
    static INSTALLED: OnceLock<PathBuf> = OnceLock::new();
    let (pip, wheels) = tools::python_program("pip").zip(tools::wheels())?;
    Some(INSTALLED.get_or_init(|| {
        let dir = empty_directory("sdk-python");
        let script = r#"
            export PIP_NO_INDEX=1 PIP_FIND_LINKS="$WHEELS" PIP_DISABLE_PIP_VERSION_CHECK=1
            "$PIP" wheel --no-deps --no-build-isolation "$ROOT/sdk/python"
            "$PIP" install --no-compile --target alone aqueduct_client-*.whl
            PYTHONPATH=alone "${PIP%pip}python" -S -B -c 'import aqueduct_client, certifi'
            "$PIP" install --no-compile --target installed aqueduct_client-*.whl \
                pytest httpx fastapi uvicorn django gunicorn gevent opentelemetry-sdk sentry-sdk \
                django-tasks 'psycopg[binary]'
            test -e installed/aqueduct_client/py.typed"#;
        shell(&dir, &[("PIP", &pip), ("WHEELS", &wheels)], script);
        dir.join("installed")
    }))
}

/// A directory whose `node_modules` has the package and what it declares to need. Beside it, `build`
/// has the package's sources and tools.
pub fn typescript() -> Option<&'static Path> {
    static INSTALLED: OnceLock<PathBuf> = OnceLock::new();
    let modules = tools::on_path("npm").and(tools::sdk_modules())?;
    Some(INSTALLED.get_or_init(|| {
        let dir = empty_directory("sdk-typescript");
        let script = r#"
            export npm_config_offline=true npm_config_audit=false npm_config_update_notifier=false
            mkdir build installed
            cp -r "$ROOT"/sdk/typescript/{src,test,*.json,*.js,README.md,LICENSE-*} build
            ln -s "$MODULES" build/node_modules
            (cd build && npm pack --pack-destination ..)
            cd installed
            echo '{"type": "module"}' >package.json
            npm install --ignore-scripts ../aqueduct-client-*.tgz
            test -e node_modules/aqueduct-client/dist/cjs/index.d.ts"#;
        shell(&dir, &[("MODULES", &modules)], script);
        dir.join("installed")
    }))
}
