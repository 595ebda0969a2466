//! The limit on polls and streams that are open at a time.

use std::sync::Arc;

use axum::http::StatusCode;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::adapters::http::{ApiError, Caller, limits};

/// Polls and streams per node. One more is refused with 503. The remaining connections are left for
/// publishing and settling.
pub const WAITING_MAX: usize = limits::CONNECTIONS_MAX / 4 * 3;
/// Polls and streams per user on a node. One more is refused with 429.
pub const WAITING_PER_USER_MAX: usize = WAITING_MAX / 2;

struct Places<const MAX: usize>(Arc<Semaphore>);

impl<const MAX: usize> Default for Places<MAX> {
    fn default() -> Self {
        Places(Arc::new(Semaphore::new(MAX)))
    }
}

impl<const MAX: usize> Places<MAX> {
    fn take(&self, whose: &str, status: StatusCode) -> Result<OwnedSemaphorePermit, ApiError> {
        self.0.clone().try_acquire_owned().map_err(|_| {
            ApiError::overloaded(status, format!("{whose} has {MAX} polls and streams open"))
                .hint("close some, or use another node")
        })
    }
}

/// Counts one poll or stream until it is dropped.
pub struct Waiting {
    _places: [OwnedSemaphorePermit; 2],
}

impl Waiting {
    pub fn admit(caller: &Caller) -> Result<Waiting, ApiError> {
        let of_user = caller.account().state::<Places<WAITING_PER_USER_MAX>>();
        let of_user = of_user.take("this user", StatusCode::TOO_MANY_REQUESTS)?;
        let of_node = caller.api().state::<Places<WAITING_MAX>>();
        let of_node = of_node.take("this node", StatusCode::SERVICE_UNAVAILABLE)?;
        Ok(Waiting { _places: [of_user, of_node] })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_free_again_when_its_poll_ends() {
        let places = Places::<2>::default();
        let take = || places.take("this user", StatusCode::TOO_MANY_REQUESTS);
        let (first, _second) = (take().unwrap(), take().unwrap());
        let refusal = take().unwrap_err();
        assert_eq!((refusal.status.as_u16(), refusal.retryable), (429, true));
        drop(first);
        assert!(take().is_ok());
    }
}
