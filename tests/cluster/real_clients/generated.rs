//! Clients that are generated from the OpenAPI document keep every route, and publish, pull and settle.
//! The programs in `generated/` are linted here too, because they import what is generated.

use std::path::Path;

use serde_json::Value;
use tokio::process::Command;

use super::tools;
use crate::http::client::Http;
use crate::support::{CLIENT_TOKEN, Cluster, SOON, both, secured_cluster};

/// A node, and in its directory these files, its document, and the ids of all operations.
async fn prepare(files: &[&str]) -> (Cluster, String, Vec<String>) {
    let cluster = secured_cluster(1, "").await;
    let sources =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cluster/real_clients/generated");
    for file in files {
        std::fs::copy(sources.join(file), cluster.path(file)).unwrap();
    }
    let address = cluster.local.http_addrs().remove(0);
    let document = Http::new(&address).get("/v1/openapi.json").await.json(200);
    std::fs::write(cluster.path("openapi.json"), document.to_string()).unwrap();
    let values = |object: &Value| object.as_object().unwrap().values().cloned().collect::<Vec<_>>();
    let operations = values(&document["paths"]).into_iter().flat_map(|item| values(&item));
    let ids = operations.map(|it| it["operationId"].as_str().unwrap().into()).collect();
    (cluster, format!("http://{address}"), ids)
}

/// Runs a program of the directory `bin`.
async fn run(cluster: &Cluster, bin: &Path, line: &str) {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().unwrap());
    command.env("PATH", format!("{}:{}", bin.display(), std::env::var("PATH").unwrap()));
    command.args(words).current_dir(cluster.path("")).env("no_proxy", "*").kill_on_drop(true);
    let output = tokio::time::timeout(SOON * 4, command.output()).await.expect(line).expect(line);
    assert!(output.status.success(), "{line}: {}", both(&output));
}

async fn acked(cluster: &Cluster, proxy: &str) -> Value {
    cluster.lines(&["proxy", "show", "default", proxy]).await[0]["acked"].clone()
}

#[tokio::test]
async fn a_python_client_is_generated_and_works() {
    let Some(generator) = tools::python_program("openapi-python-client") else { return };
    let (cluster, url, ids) = prepare(&["client.py"]).await;
    for line in [
        "ruff check --no-cache client.py",
        "openapi-python-client generate --path openapi.json --meta none --output-path api --fail-on-warning",
        &format!("python client.py {url} {CLIENT_TOKEN}"),
    ] {
        run(&cluster, generator.parent().unwrap(), line).await;
    }
    assert_eq!(acked(&cluster, "python").await, 5);
    let tags: Vec<_> = cluster.path("api/api").read_dir().unwrap().map(Result::unwrap).collect();
    for id in ids {
        assert!(tags.iter().any(|tag| tag.path().join(format!("{id}.py")).exists()), "{id}");
    }
}

#[tokio::test]
async fn a_typescript_client_is_generated_and_works() {
    let Some(modules) = tools::on_path("node").and(tools::typescript_modules()) else { return };
    let (cluster, url, ids) = prepare(&["client.ts", "eslint.config.js", "package.json"]).await;
    std::os::unix::fs::symlink(&modules, cluster.path("node_modules")).unwrap();
    for line in [
        "eslint client.ts",
        "openapi-typescript openapi.json --output api.d.ts",
        "tsc --strict --target es2022 --module nodenext client.ts",
        &format!("node client.js {url} {CLIENT_TOKEN}"),
    ] {
        run(&cluster, &modules.join(".bin"), line).await;
    }
    assert_eq!(acked(&cluster, "typescript").await, 3);
    let types = std::fs::read_to_string(cluster.path("api.d.ts")).unwrap();
    for id in ids {
        assert!(types.contains(&format!("operations[\"{id}\"]")), "{id}");
    }
}
