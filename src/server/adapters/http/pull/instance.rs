//! Keeps the worker of an exclusive proxy at one node, also behind a load balancer.
//!
//! The worker's consumer is in the memory of the node that attached it, and at any other node the worker
//! would stand by for itself. So a pull's answer names this run of the node, and the worker sends that
//! name back. Other nodes refuse such a request at once, and the worker tries again.

use axum::http::{HeaderMap, StatusCode};

use crate::adapters::http::{Api, ApiError};

const HEADER: &str = "aqueduct-instance";

struct Instance(String);

impl Default for Instance {
    fn default() -> Instance {
        Instance(format!("{:016x}", fastrand::u64(..)))
    }
}

/// The name of this run of the node.
pub fn name(api: &Api) -> String {
    api.state::<Instance>().0.clone()
}

/// Refuses a request that is meant for another instance.
pub fn check(api: &Api, headers: &HeaderMap) -> Result<(), ApiError> {
    if headers.get(HEADER).is_none_or(|wanted| *wanted == name(api)) {
        return Ok(());
    }
    let message = "the header Aqueduct-Instance names another node, or an earlier run of this one";
    Err(ApiError::new(StatusCode::MISDIRECTED_REQUEST, "wrong_instance", message).hint(
        "send the request again on a new connection; if that node is gone, without the header",
    ))
}
