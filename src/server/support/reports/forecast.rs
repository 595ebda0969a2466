//! Asks the leader what changes would lose or stop.

use std::time::Duration;

use crate::client::{AdminClient, AdminError};
use crate::transport::Network;
use crate::types::{Forecast, ForecastWarning, Name, Start};
use crate::wire::admin::{AdminServiceRequest as Request, EventQuery, ProxySpec};

/// How long a new consumer waits for the warnings about its start.
const START_CHECK_MAX: Duration = Duration::from_secs(2);

/// The forecast of one request. A lack of rights becomes its refusal, which the request itself then reports.
pub async fn forecast_one(
    admin: &AdminClient<Network>,
    request: Request,
) -> Result<Forecast, AdminError> {
    match admin.forecast(vec![request]).await {
        Err(AdminError::Refused(why)) if !why.code.retryable() => {
            let mut refused = Forecast::default();
            refused.refusal = Some((0, why));
            Ok(refused)
        }
        answer => Ok(answer?.value),
    }
}

/// Says if a new consumer will not get all that it asks for: a plain subscriber that begins at `start`, or
/// else `proxy`. The consumer starts whether or not this can be found out.
pub async fn start_warnings(
    admin: &AdminClient<Network>,
    channel: &Name,
    start: Start,
    proxy: Option<&ProxySpec>,
) -> Vec<ForecastWarning> {
    let channel = channel.clone();
    let has_patterns = proxy.is_some_and(|spec| spec.types.has_patterns());
    let request = match (start, proxy) {
        (Start::New, _) | (Start::All | Start::UNSET, None) if !has_patterns => return Vec::new(),
        (_, Some(spec)) => Request::CreateProxy { channel, wish: spec.clone() },
        (from, None) => {
            let mut query = EventQuery::default();
            query.from = from;
            Request::Events { channel, query }
        }
    };
    match tokio::time::timeout(START_CHECK_MAX, admin.forecast(vec![request])).await {
        Ok(Ok(answer)) => answer.value.warnings,
        _ => Vec::new(),
    }
}
