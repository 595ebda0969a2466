//! Checks in the nodes' metrics that a replay has read sealed pages.

use std::time::Duration;

use anyhow::{Context, Result};
use aqueduct::transport::Net;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, sleep, timeout};

use crate::history::What;
use crate::testbed::Testbed;

/// Note key. The count is the pages that the running nodes have loaded as leaders.
pub const PAGES_LOADED: &str = "pages_loaded";
const METRIC: &str = "aqueduct_pages_loaded_total";
const INVARIANT: &str = "history-sealed";

/// How long the metrics may take to show a load.
const WITHIN: Duration = Duration::from_secs(15);
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// The number of loaded pages as a note, or a violation if there is none. Only a sealed page is loaded.
pub async fn loaded(testbed: &Testbed) -> What {
    let deadline = Instant::now() + WITHIN;
    loop {
        let (mut count, mut detail) = (0, "no node has loaded a sealed page".to_string());
        for node in testbed.nodes().iter().filter(|node| node.is_live()) {
            match timeout(WITHIN, loaded_by(testbed, &node.http_addr)).await {
                Ok(Ok(pages)) => count += pages,
                Ok(Err(error)) => detail += &format!("; node {}: {error:#}", node.id),
                Err(_) => detail += &format!("; node {} does not answer", node.id),
            }
        }
        if count > 0 {
            return What::Note { key: PAGES_LOADED.into(), count, text: String::new() };
        }
        if Instant::now() >= deadline {
            return What::Violated { invariant: INVARIANT.into(), detail };
        }
        sleep(LOOK_EVERY).await;
    }
}

async fn loaded_by(testbed: &Testbed, address: &str) -> Result<u64> {
    let mut socket = testbed.registry().dialer().dial(address).await?;
    let request = format!("GET /metrics HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n\r\n");
    socket.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    socket.read_to_string(&mut answer).await?;
    let value = |line: &str| line.strip_prefix(METRIC)?.rsplit(' ').next()?.parse::<f64>().ok();
    let pages = answer.lines().find_map(value);
    Ok(pages.with_context(|| format!("its metrics lack {METRIC}"))? as u64)
}
