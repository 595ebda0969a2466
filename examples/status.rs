//! Prints a line whenever the leader or the state of a node changes. It goes on through kills, hangs and
//! the loss of the majority.
//!
//! ```text
//! cargo run --example status -- 127.0.0.1:7400,127.0.0.1:7410,127.0.0.1:7420
//! ```
//!
//! Like the command line, it takes a token from `AQUEDUCT_TOKEN_FILE`, and a private CA from `AQUEDUCT_CA_FILE`.

use std::time::Duration;

use aqueduct_client::transport::Network;
use aqueduct_client::{AdminClient, AdminOptions};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let servers = std::env::args().nth(1).unwrap_or_else(|| "127.0.0.1:7400".into());
    let patience = Duration::from_secs(5);
    let mut options = AdminOptions { patience, ..AdminOptions::new(servers.split(',')) };
    if let Some(file) = std::env::var_os("AQUEDUCT_TOKEN_FILE") {
        options = options.with_token_file(file);
    }
    let admin = match std::env::var_os("AQUEDUCT_CA_FILE") {
        Some(file) => AdminClient::over(Network::with_ca_file(file)?, options),
        None => AdminClient::by_scheme(options),
    };
    let mut shown = String::new();
    loop {
        // Without a majority, only a node's own view is left.
        let answer = match admin.status(false).await {
            Err(_) => admin.status(true).await,
            answer => answer,
        };
        let line = match answer {
            Ok(answer) => {
                let nodes = answer.value.nodes.iter();
                let nodes = nodes.map(|node| format!("{} {} ({})", node.id, node.role, node.state));
                let view = if answer.linearizable { "" } else { "no majority: " };
                format!("{view}{}", nodes.collect::<Vec<_>>().join(", "))
            }
            Err(error) => format!("no status: {error}"),
        };
        if line != shown {
            println!("{}", line.escape_debug());
            shown = line;
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}
