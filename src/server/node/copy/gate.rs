//! A network that dials nobody until it is opened. A node learns its recorded address only from its running
//! replica, which must not be heard before the node knows that it is no copy.

use std::io;

use crate::support::env::Watch;
use crate::transport::{Net, Network};

/// The network of consensus.
#[derive(Clone)]
pub struct GatedNetwork {
    pub net: Network,
    pub is_open: Watch<bool>,
}

impl Net for GatedNetwork {
    type Stream = <Network as Net>::Stream;
    type Listener = <Network as Net>::Listener;

    async fn dial(&self, addr: &str) -> io::Result<Self::Stream> {
        let mut is_open = self.is_open.clone();
        if is_open.wait_for(|is_open| *is_open).await.is_none() {
            return Err(io::Error::other(format!("cannot connect to {addr}: this node stops")));
        }
        self.net.dial(addr).await
    }

    async fn listen(&self, addr: &str) -> io::Result<Self::Listener> {
        self.net.listen(addr).await
    }
}
