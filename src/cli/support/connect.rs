//! Creates clients from the global options, and reports connection trouble on stderr.

use std::sync::Once;
use std::time::Duration;

use futures::future::select_ok;
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::exit::Failure;
use super::options::Common;
use super::values;
use crate::client::{AdminClient, AdminOptions, Client, ConnectionEvent, Options};

/// The server that is used without `--servers`.
const DEFAULT_SERVER: &str = "127.0.0.1:7400";

/// The servers to connect to.
fn servers(common: &Common) -> Vec<String> {
    match common.servers.as_slice() {
        [] => vec![DEFAULT_SERVER.into()],
        given => given.to_vec(),
    }
}

/// The value of `--timeout`.
pub fn timeout(common: &Common) -> Result<Duration, Failure> {
    seconds("--timeout", common.timeout)
}

/// Converts the seconds given for the flag `what`.
pub fn seconds(what: &str, value: f64) -> Result<Duration, Failure> {
    Duration::try_from_secs_f64(value)
        .map_err(|_| Failure::usage(format!("{what} {value} is not a number of seconds")))
}

/// The client token from `--token-file`; empty without that option.
pub fn token(common: &Common) -> Result<String, Failure> {
    let Some(path) = &common.token_file else { return Ok(String::new()) };
    let text = std::fs::read_to_string(path).map_err(|e| Failure::unreadable(path, &e))?;
    Ok(text.trim().to_string())
}

/// How long an outage lasts before the user is told about it.
const NOTE_AFTER: Duration = Duration::from_secs(1);

/// Prints a note, once per process, if no server accepts a connection after [`NOTE_AFTER`].
fn note_if_unreachable(common: &Common) {
    static STARTED: Once = Once::new();
    let (servers, seconds) = (servers(common), common.timeout);
    STARTED.call_once(|| {
        tokio::spawn(async move {
            tokio::time::sleep(NOTE_AFTER).await;
            let dials = servers.iter().map(|server| Box::pin(TcpStream::connect(server)));
            let why = match tokio::time::timeout(NOTE_AFTER, select_ok(dials)).await {
                Ok(Ok(_)) => return,
                Ok(Err(error)) => error.to_string(),
                Err(_) => "no answer".into(),
            };
            let servers = servers.join(", ");
            let how_long = match seconds < values::FOREVER_SECS {
                true => format!("for {seconds} s"),
                false => "indefinitely".into(),
            };
            eprintln!("note: no connection to {servers} ({why}); retrying {how_long}");
        });
    });
}

/// Prints a note when the connection is lost for longer than [`NOTE_AFTER`], and when it is back.
pub fn note_reconnects(client: &Client) {
    async fn reconnected(events: &mut mpsc::Receiver<ConnectionEvent>) -> Option<()> {
        while !matches!(events.recv().await?, ConnectionEvent::Connected { .. }) {}
        Some(())
    }
    let mut events = client.observe();
    tokio::spawn(async move {
        while let Some(event) = events.recv().await {
            let ConnectionEvent::Reconnecting { reason, .. } = event else { continue };
            if tokio::time::timeout(NOTE_AFTER, reconnected(&mut events)).await.is_ok() {
                continue;
            }
            eprintln!("note: connection lost ({reason}); reconnecting");
            if reconnected(&mut events).await.is_some() {
                eprintln!("note: connected again");
            }
        }
    });
}

/// Connects a client for publishing and consuming.
pub async fn client(common: &Common) -> Result<Client, Failure> {
    note_if_unreachable(common);
    let mut options = Options::new(servers(common)).token(token(common)?).name("cli");
    options.connect_timeout = timeout(common)?;
    Ok(Client::connect(options).await?)
}

/// Creates an admin client, which connects on its first request.
pub fn admin(common: &Common) -> Result<AdminClient, Failure> {
    note_if_unreachable(common);
    let mut options = AdminOptions::new(servers(common));
    (options.token, options.patience) = (token(common)?, timeout(common)?);
    Ok(AdminClient::new(options))
}
