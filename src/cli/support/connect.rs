//! From flags to connections.

use std::sync::Once;
use std::time::Duration;

use futures::future::select_ok;
use tokio::net::TcpStream;
use tokio::sync::mpsc;

use super::exit::Failure;
use super::options::Common;
use super::values;
use crate::client::{AdminClient, AdminOptions, Client, ConnectionEvent, Options};

/// The server asked when nobody is named.
const DEFAULT_SERVER: &str = "127.0.0.1:7400";

/// The servers to ask.
fn servers(common: &Common) -> Vec<String> {
    match common.servers.as_slice() {
        [] => vec![DEFAULT_SERVER.into()],
        given => given.to_vec(),
    }
}

/// The patience that `--timeout` asks for.
pub fn patience(common: &Common) -> Result<Duration, Failure> {
    seconds("--timeout", common.timeout)
}

/// A number of seconds given by the user.
pub fn seconds(what: &str, value: f64) -> Result<Duration, Failure> {
    Duration::try_from_secs_f64(value)
        .map_err(|_| Failure::usage(format!("{what} {value} is not a number of seconds")))
}

/// The client token, if a file was named.
pub fn token(common: &Common) -> Result<String, Failure> {
    let Some(path) = &common.token_file else { return Ok(String::new()) };
    let text = std::fs::read_to_string(path).map_err(|e| Failure::unreadable(path, &e))?;
    Ok(text.trim().to_string())
}

/// After so long people are told what they wait for.
const SILENCE: Duration = Duration::from_secs(1);

/// Says once, to those who are still waiting, if no server takes a connection.
fn mind_silence(common: &Common) {
    static MINDED: Once = Once::new();
    let (servers, patience) = (servers(common), common.timeout);
    MINDED.call_once(|| {
        tokio::spawn(async move {
            tokio::time::sleep(SILENCE).await;
            let dials = servers.iter().map(|server| Box::pin(TcpStream::connect(server)));
            let why = match tokio::time::timeout(SILENCE, select_ok(dials)).await {
                Ok(Ok(_)) => return,
                Ok(Err(error)) => error.to_string(),
                Err(_) => "no answer".into(),
            };
            let servers = servers.join(", ");
            let how_long = match patience < values::FOREVER_SECS {
                true => format!("for {patience} s"),
                false => "indefinitely".into(),
            };
            eprintln!("note: no connection to {servers} ({why}); retrying {how_long}");
        });
    });
}

/// Says when the connection is gone for longer than a moment, and when it is back.
pub fn mind_losses(client: &Client) {
    async fn until_back(events: &mut mpsc::Receiver<ConnectionEvent>) -> Option<()> {
        while !matches!(events.recv().await?, ConnectionEvent::Connected { .. }) {}
        Some(())
    }
    let mut events = client.observe();
    tokio::spawn(async move {
        while let Some(event) = events.recv().await {
            let ConnectionEvent::Reconnecting { reason, .. } = event else { continue };
            if tokio::time::timeout(SILENCE, until_back(&mut events)).await.is_ok() {
                continue;
            }
            eprintln!("note: connection lost ({reason}); reconnecting");
            if until_back(&mut events).await.is_some() {
                eprintln!("note: connected again");
            }
        }
    });
}

/// A connection for events.
pub async fn client(common: &Common) -> Result<Client, Failure> {
    mind_silence(common);
    let mut options = Options::new(servers(common)).token(token(common)?).name("cli");
    options.connect_timeout = patience(common)?;
    Ok(Client::connect(options).await?)
}

/// An asker of the cluster; it connects with the first question.
pub fn admin(common: &Common) -> Result<AdminClient, Failure> {
    mind_silence(common);
    let mut options = AdminOptions::new(servers(common));
    (options.token, options.patience) = (token(common)?, patience(common)?);
    Ok(AdminClient::new(options))
}
