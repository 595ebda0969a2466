//! The cluster token that a node presents. It can be replaced while the node runs.

use std::sync::Arc;

use parking_lot::Mutex;

/// The cluster token; empty if the cluster has none. Clones share it.
#[derive(Clone)]
pub struct SharedToken(Arc<Mutex<String>>);

impl SharedToken {
    pub fn get(&self) -> String {
        self.0.lock().clone()
    }

    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    pub fn set(&self, token: String) {
        *self.0.lock() = token;
    }
}

impl From<&str> for SharedToken {
    fn from(token: &str) -> SharedToken {
        SharedToken(Arc::new(Mutex::new(token.into())))
    }
}
