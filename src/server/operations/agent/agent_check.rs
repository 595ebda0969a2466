//! The port for HAProxy's agent checks: a connection may name a host in one line, gets one line, and
//! is closed.

use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;

use super::accept;
use super::weights::Weights;

/// Checks that are served at once.
const CHECKS_MAX: usize = 1024;
/// The protocol does not say whether a name will come. Without one by then, the own host is meant.
const NAME_WAIT: Duration = Duration::from_millis(50);
/// The wait of an agent that has no host of its own.
const NAME_WAIT_MAX: Duration = Duration::from_secs(1);
/// More than the longest name with its line end. A longer line names no host.
const LINE_BYTES_MAX: u64 = 256;

/// Answers checks until it is dropped.
pub async fn serve(listener: TcpListener, weights: Arc<Weights>) {
    accept::each(listener, CHECKS_MAX, |socket| answer(socket, weights.clone())).await;
}

async fn answer(mut socket: TcpStream, weights: Arc<Weights>) {
    let mut request = Vec::new();
    let wait = if weights.has_own() { NAME_WAIT } else { NAME_WAIT_MAX };
    if timeout(wait, socket.readable()).await.is_ok() {
        // A name without a line end counts too.
        let _ = timeout(NAME_WAIT, read_line(&mut socket, &mut request)).await;
    }
    let request = String::from_utf8_lossy(&request);
    let line = weights.answer(request.lines().next().unwrap_or_default().trim()) + "\n";
    // One line fits into the socket's buffer, and an error means that the asker is gone.
    let _ = socket.write_all(line.as_bytes()).await;
}

async fn read_line(socket: &mut TcpStream, line: &mut Vec<u8>) {
    let mut limited = socket.take(LINE_BYTES_MAX);
    while !line.contains(&b'\n') && matches!(limited.read_buf(line).await, Ok(1..)) {}
}
