//! A way to a cluster that can be cut, for `demo --global` and the cluster tests.

use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use crate::env::{Watch, WatchSender, watch};

/// Passes connections on to one of several addresses. Ends when dropped.
pub struct Forwarder {
    addr: String,
    targets: Vec<String>,
    /// Where connections go now; nowhere while it is cut.
    way: WatchSender<Vec<String>>,
    task: JoinHandle<()>,
}

impl Forwarder {
    /// Listens on a port of the system's choice.
    pub async fn start(targets: Vec<String>) -> std::io::Result<Forwarder> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let addr = listener.local_addr()?.to_string();
        let (way, leads) = watch(targets.clone());
        let task = tokio::spawn(forward(listener, leads));
        Ok(Forwarder { addr, targets, way, task })
    }

    /// Where it listens.
    pub fn addr(&self) -> &str {
        &self.addr
    }

    /// Ends all connections, and every new one at once.
    pub fn cut(&self) {
        self.lead_to(Vec::new());
    }

    /// Lets connections through again.
    pub fn mend(&self) {
        self.lead_to(self.targets.clone());
    }

    /// Ends all connections; new ones go to these addresses.
    pub fn lead_to(&self, targets: Vec<String>) {
        self.way.set(targets);
    }
}

impl Drop for Forwarder {
    fn drop(&mut self) {
        // The connections end with the writer of the way.
        self.task.abort();
    }
}

async fn forward(listener: TcpListener, mut way: Watch<Vec<String>>) {
    let mut turn = 0;
    while let Ok((stream, _)) = listener.accept().await {
        let targets = way.get();
        let mut changes = way.clone();
        turn += 1;
        tokio::spawn(async move {
            tokio::select! { biased;
                _ = changes.changed() => {}
                () = pass_on(stream, &targets, turn) => {}
            }
        });
    }
}

/// Joins the stream to the next target that answers.
async fn pass_on(mut stream: TcpStream, targets: &[String], turn: usize) {
    for place in turn..turn + targets.len() {
        if let Ok(mut there) = TcpStream::connect(&targets[place % targets.len()]).await {
            // Either end may break off.
            let _ = copy_bidirectional(&mut stream, &mut there).await;
            return;
        }
    }
}
