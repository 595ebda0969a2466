//! A TCP forwarder whose link can be cut, for `demo --global` and the cluster tests.

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use crate::server::env::{Watch, WatchSender, watch};

/// Forwards each connection to one of several addresses, in turn. Stops when dropped.
pub struct Forwarder {
    addr: String,
    targets: Vec<String>,
    /// The current targets; empty while the link is cut.
    route: WatchSender<Vec<String>>,
    task: JoinHandle<()>,
}

impl Forwarder {
    /// Listens on a free loopback port.
    pub async fn start(targets: Vec<String>) -> std::io::Result<Forwarder> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let addr = listener.local_addr()?.to_string();
        let (route, routes) = watch(targets.clone());
        let task = tokio::spawn(forward(listener, routes));
        Ok(Forwarder { addr, targets, route, task })
    }

    /// The address that it listens on.
    pub fn addr(&self) -> &str {
        &self.addr
    }

    /// Closes all connections, and closes new ones at once.
    pub fn cut(&self) {
        self.lead_to(Vec::new());
    }

    /// Forwards to the original targets again.
    pub fn mend(&self) {
        self.lead_to(self.targets.clone());
    }

    /// Closes all connections, and forwards new ones to these addresses.
    pub fn lead_to(&self, targets: Vec<String>) {
        self.route.set(targets);
    }
}

impl Drop for Forwarder {
    fn drop(&mut self) {
        // Open connections close when `route` is dropped.
        self.task.abort();
    }
}

async fn forward(listener: TcpListener, mut route: Watch<Vec<String>>) {
    let mut turn = 0;
    while let Ok((stream, _)) = listener.accept().await {
        let targets = route.get();
        let mut changes = route.clone();
        turn += 1;
        tokio::spawn(async move {
            tokio::select! { biased;
                _ = changes.changed() => {}
                () = relay(stream, &targets, turn) => {}
            }
        });
    }
}

/// Relays the stream to the next target that accepts a connection.
async fn relay(mut stream: TcpStream, targets: &[String], turn: usize) {
    for index in turn..turn + targets.len() {
        if let Ok(mut upstream) = TcpStream::connect(&targets[index % targets.len()]).await {
            // Either side may close the connection.
            let _ = copy_bidirectional(&mut stream, &mut upstream).await;
            return;
        }
    }
}
