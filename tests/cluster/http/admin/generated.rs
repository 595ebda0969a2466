//! Requests that schemathesis generates from the OpenAPI document, and their answers against it.

use std::path::Path;

use tokio::process::Command;

use crate::real_clients::tools::python_program;
use crate::support::{CLIENT_TOKEN, both, secured_cluster};

#[tokio::test]
async fn generated_requests_get_the_documented_answers() {
    let Some(program) = python_program("schemathesis") else { return };
    // `webhook_allow` is empty, and the settings leave out bridges, so the node dials nothing.
    let cluster = secured_cluster(1, "").await;
    let files = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cluster/http/admin");
    let origin = format!("http://{}", cluster.local.http_addrs()[0]);
    let mut command = Command::new(program);
    command.arg("--config-file").arg(files.join("schemathesis.toml"));
    command.args(["run", &format!("{origin}/v1/openapi.json"), "--no-color"]);
    command.env("SCHEMATHESIS_HOOKS", files.join("hooks.py")).env("PYTHONDONTWRITEBYTECODE", "1");
    command.env("ORIGIN", &origin).env("TOKEN", CLIENT_TOKEN).env("no_proxy", "127.0.0.1");
    let output = command.current_dir(cluster.path("")).kill_on_drop(true).output().await.unwrap();
    assert!(output.status.success(), "{}", both(&output));
    assert!(!cluster.logs().contains("panicked"), "{}", cluster.logs());
    cluster.audit().await;
}
