//! A network that dials nobody until it is opened. A node learns its recorded address only from its running
//! replica, which must not be heard before the node knows that it is no copy.

use std::io;

use crate::support::env::Watch;
use crate::transport::Net;

/// The network of consensus.
#[derive(Clone)]
pub struct GatedNetwork<N> {
    pub net: N,
    pub is_open: Watch<bool>,
}

impl<N: Net> Net for GatedNetwork<N> {
    type Stream = N::Stream;
    type Listener = N::Listener;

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
