//! The admin client's operations on hosts.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::Name;
use crate::wire::admin::{Answer, HostEntry, HostList, HostReport, HostReported, PoolWeights};

/// Hosts. A cluster that speaks a protocol version below 13 has none, and these requests are refused
/// with the code `version_mismatch`.
impl<N: Net> AdminClient<N> {
    /// Reports a host's load and health. The first report adds the host. The caller needs the host
    /// among its [`Rights::hosts`](crate::types::Rights::hosts).
    ///
    /// Give the client a patience of about a second, so that it leaves a leader that hangs before
    /// the next one counts the host as down.
    pub async fn report_host(&self, report: &HostReport) -> Result<HostReported, AdminError> {
        request!(self, ReportHost { report: report.clone() })
    }

    /// Lists the nodes and the hosts with an agent.
    pub async fn hosts(&self) -> Result<Answer<HostList>, AdminError> {
        request!(self, Hosts {})
    }

    /// Gives a host the weight 0 until [`Self::resume_host`].
    pub async fn drain_host(&self, name: &Name) -> Result<Answer<HostEntry>, AdminError> {
        request!(self, DrainHost { name: name.clone(), drained: true })
    }

    /// Ends the drain of a host.
    pub async fn resume_host(&self, name: &Name) -> Result<Answer<HostEntry>, AdminError> {
        request!(self, DrainHost { name: name.clone(), drained: false })
    }

    /// Forgets a host and its drain, and returns its last entry. If its agent runs, it joins again.
    pub async fn forget_host(&self, name: &Name) -> Result<Answer<HostEntry>, AdminError> {
        request!(self, ForgetHost { name: name.clone() })
    }

    /// Returns the weights of a pool as the connected node knows them. It answers without a leader
    /// too, and [`Answer::stale_ms`] is the age of what it knows.
    pub async fn traffic(&self, pool: &Name) -> Result<Answer<PoolWeights>, AdminError> {
        request!(self, Traffic { pool: pool.clone() })
    }
}
