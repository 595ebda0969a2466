//! The admin protocol's requests, responses and tarpc service, expanded from the table of operations.

use futures::future::BoxFuture;
use tarpc::client::{Config, NewClient, RpcError};
use tarpc::context::Context;
use tracing::instrument::WithSubscriber;

use super::server::AdminStream;
use super::*;
use crate::types::{
    AccessKey, BridgeSpec, BridgeUpdate, ClusterId, Code, Forecast, HostLoad, JobPage, JobQuery,
    LaneId, MoveSpec, MoveTask, Name, NodeId, Provenances, ProxyUpdate, QueueName, QuotaSpec,
    Rejection, Rights, Seq, SeqRanges, Side, Start, Subscription, TokenDigest, TypePattern,
    Validity,
};
use crate::wire::features::Feature;

/// Whether the client may send a request again after its answer was lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Safe to repeat on any server, and its outcome is never reported as unknown.
    Read,
    /// A read that only the server of the previous request can answer, so a rejection is final.
    FollowUp,
    /// A change that has no further effect when repeated. After a lost answer it ends as done or as
    /// unknown.
    Idempotent,
    /// A change that is not repeated once it may have arrived.
    Change,
}

impl Kind {
    /// Whether the request changes the cluster.
    pub(crate) fn changes(self) -> bool {
        matches!(self, Kind::Idempotent | Kind::Change)
    }
}

/// Which node executes a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RunsOn {
    /// The leader; any other node forwards the request.
    Leader,
    /// The node that received the request.
    Receiver,
}

fn leader_unless(stale: bool) -> RunsOn {
    if stale { RunsOn::Receiver } else { RunsOn::Leader }
}

/// Expands to the tarpc service `AdminService`, and the properties of each request.
macro_rules! service {
    (|$($context:ident),*| $(
        $(#[$doc:meta])*
        $client:ident fn $name:ident($($(&$($life:lifetime)?)? $arg:ident $(as $alias:ident)?: $type:ty),*)
            -> $value:ty = $variant:ident
        { kind: $kind:expr, on: $on:expr, $(since: $since:expr,)? needs: $needs:expr, $($others:tt)* }
    )*) => {
        /// The admin RPC service, which every node offers. Unless an operation says otherwise, a
        /// node that is not the leader forwards the request to the leader, or rejects it with the
        /// retryable code `no_leader`.
        #[tarpc::service(derive = [Clone, serde::Serialize, serde::Deserialize])]
        pub trait AdminService {
            $(
                $(#[$doc])*
                async fn $name($($arg: $type),*) -> Result<$value, Rejection>;
            )*
        }

        /// An admin operation without its arguments or result.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Deserialize)]
        pub(super) enum Operation {
            $($variant,)*
        }

        impl Operation {
            pub(super) fn kind(self) -> Kind {
                use Kind::*;
                match self {
                    $(Operation::$variant => $kind,)*
                }
            }

            /// The response that rejects a request for this operation.
            pub(super) fn reject(self, rejection: Rejection) -> AdminServiceResponse {
                match self {
                    $(Operation::$variant => AdminServiceResponse::$variant(Err(rejection)),)*
                }
            }
        }

        #[allow(unused_variables, reason = "most rows do not look at their arguments")]
        impl AdminServiceRequest {
            /// The names of all operations, in camel case.
            #[doc(hidden)]
            pub fn operation_names() -> &'static [&'static str] {
                &[$(stringify!($variant)),*]
            }

            /// Whether only the leader can execute this request.
            #[doc(hidden)]
            pub fn needs_leader(&self) -> bool {
                use RunsOn::*;
                Leader == match self {
                    $(Self::$variant { $($arg $(: $alias)?),* } => $on,)*
                }
            }

            /// The gate that this request needs, if any, and what an error calls it.
            fn since(&self) -> Option<(Feature, &'static str)> {
                match self {
                    $(Self::$variant { $($arg $(: $alias)?),* } => None $(.or($since))?,)*
                }
            }

            pub(super) fn operation(&self) -> Operation {
                match self {
                    $(AdminServiceRequest::$variant { .. } => Operation::$variant,)*
                }
            }
        }

        impl AdminServiceResponse {
            pub(super) fn operation(&self) -> Operation {
                match self {
                    $(AdminServiceResponse::$variant(_) => Operation::$variant,)*
                }
            }

            /// The rejection in this response, if the request was rejected.
            #[doc(hidden)]
            pub fn rejection(&self) -> Option<&Rejection> {
                match self {
                    $(AdminServiceResponse::$variant(result) => result.as_ref().err(),)*
                }
            }
        }
    };
}

crate::admin_operations!(service);

impl AdminServiceRequest {
    /// Refuses this request if `node`, which speaks protocol `version`, cannot decode it. That node
    /// would close the connection without an answer.
    #[doc(hidden)]
    pub fn check_version(&self, node: &str, version: u16) -> Result<(), Rejection> {
        let Some((_, feature)) = self.since().filter(|(gate, _)| !gate.is_in(version)) else {
            return Ok(());
        };
        let message = format!(
            "{feature} needs a later protocol version, and the connection to {node} speaks {version}"
        );
        Err(Rejection::new(Code::VersionMismatch, message)
            .hint("upgrade all nodes, and remove protocol_version_max from their configuration"))
    }

    /// Whether this request changes the cluster.
    #[doc(hidden)]
    pub fn is_change(&self) -> bool {
        self.kind().changes()
    }

    /// Whether any node can answer a repeat of this request, which changes nothing.
    #[doc(hidden)]
    pub fn is_read(&self) -> bool {
        self.kind() == Kind::Read
    }

    /// Whether the client may repeat this request.
    pub(crate) fn kind(&self) -> Kind {
        match self {
            // A second reseed would undo the first contact that followed the first reseed.
            Self::ChangeBridge { change: BridgeChange::Reseed, .. } => Kind::Change,
            other => other.operation().kind(),
        }
    }
}

impl AdminServiceClient {
    /// Sends a request of any operation.
    #[doc(hidden)]
    pub fn send(
        &self,
        context: Context,
        request: AdminServiceRequest,
    ) -> BoxFuture<'_, Result<AdminServiceResponse, RpcError>> {
        Box::pin(self.0.call(context, request))
    }

    /// Starts a client on a stream whose handshake is done. Not generic, so that tarpc's client and
    /// the JSON codec are compiled once.
    pub(crate) fn start(stream: Box<dyn AdminStream>) -> AdminServiceClient {
        let NewClient { client, dispatch } =
            AdminServiceClient::new(Config::default(), client_transport(stream));
        // tarpc logs every request at the level INFO. Its failures reach the caller.
        tokio::spawn(dispatch.with_subscriber(tracing::Dispatch::none()));
        client
    }
}
