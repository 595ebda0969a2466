//! `connections`: lists and closes the connections of clients.

use std::time::Duration;

use crate::args::{Common, Connections};
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, output};
use crate::types::parse;
use crate::wire::admin::{ConnectionConsumer, ConnectionReport};

/// The most channels that a cell of the table names.
const NAMED_MAX: usize = 3;

/// Runs a `connections` command.
pub async fn run(common: &Common, command: &Connections) -> Result<Exit, Failure> {
    let admin = connect::admin(common)?;
    match command {
        Connections::Ls { user } => {
            let mut answer = admin.connections().await?;
            if let Some(user) = user {
                answer.value.connections.retain(|connection| connection.user == user.as_str());
            }
            output::result(common.output, &answer, |answer| table(&answer.value.connections));
            for missing in &answer.value.unanswered {
                let (node, reason) = (missing.node, output::escape(&missing.reason));
                eprintln!("warning: the connections of node {node} are not listed: {reason}");
            }
        }
        Connections::Close { id } => {
            let answer = admin.close_connection(id.trim()).await?;
            output::result(common.output, &answer, |answer| {
                let ConnectionReport { id, user, name, addr, .. } = &answer.value;
                let text = format!("closed {id} of user {user} ('{name}' at {addr})");
                format!("{}; the client may connect again", output::escape(&text))
            });
        }
    }
    Ok(Exit::Ok)
}

fn table(connections: &[ConnectionReport]) -> String {
    if connections.is_empty() {
        return "no connections".into();
    }
    let mut table = output::table(&[
        "id",
        "user",
        "name",
        "address",
        "adapter",
        "kind",
        "node",
        "age",
        "publishes",
        "consumes",
        "in flight",
    ]);
    for connection in connections {
        table.add_row(row(connection));
    }
    let identities: Vec<_> =
        connections.iter().map(|of| of.identity.as_ref().map(output::identity)).collect();
    let cells: Vec<_> = identities.iter().map(Option::as_deref).collect();
    table.insert_optional_column(2, "identity", &cells);
    table.to_string()
}

fn row(connection: &ConnectionReport) -> Vec<String> {
    let ConnectionReport { id, user, name, addr, adapter, kind, node, via, .. } = connection;
    let lanes = connection.publishes.iter().map(|lane| lane.channel.to_string());
    let consumers =
        connection.consumes.iter().map(|ConnectionConsumer { channel, proxy, .. }| {
            proxy.as_ref().map_or(channel.to_string(), |proxy| format!("{channel}/{proxy}"))
        });
    let mut cells = Vec::from([id, user, name, addr, adapter, kind].map(String::clone));
    cells.extend([
        via.map_or(node.to_string(), |via| format!("{node} via {via}")),
        parse::format_duration(Duration::from_secs(connection.age_ms / 1000)),
        first_few(lanes, connection.lanes),
        first_few(consumers, connection.consumers),
        output::count(connection.in_flight),
    ]);
    cells
}

/// Names the first of `total` items, and counts the rest.
fn first_few(items: impl Iterator<Item = String>, total: u64) -> String {
    let named: Vec<String> = items.take(NAMED_MAX).collect();
    match total.saturating_sub(named.len() as u64) {
        0 if named.is_empty() => "-".into(),
        0 => named.join(", "),
        more => format!("{} and {} more", named.join(", "), output::count(more)),
    }
}
