//! The admin protocol's requests, responses and tarpc service, expanded from the table of operations.

use futures::future::BoxFuture;
use tarpc::client::{Config, NewClient, RpcError};
use tarpc::context::Context;
use tracing::instrument::WithSubscriber;

use super::server::{AdminStream, RequestHandler};
use super::*;
use crate::types::{
    AccessKey, BridgeSpec, BridgeUpdate, ClusterId, Code, Forecast, HostLoad, JobPage, JobQuery,
    LaneId, MoveSpec, MoveTask, Name, NodeId, Provenances, ProxyUpdate, QueueName, QuotaSpec,
    Rejection, Rights, Seq, SeqRanges, Side, Start, Subscription, TokenDigest, TypePattern,
};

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

/// Expands to the tarpc service `AdminService`, the properties of each request, and an implementation
/// of `AdminService` for every `RequestHandler`.
macro_rules! service {
    ($(
        $(#[$doc:meta])*
        $client:ident fn $name:ident($($(&$($life:lifetime)?)? $arg:ident $(as $alias:ident)?: $type:ty),*)
            -> $value:ty = $variant:ident
        { kind: $kind:expr, on: $on:expr, since: $since:expr, needs: $needs:expr }
    )*) => {
        /// tarpc's expansion. Its trait has no default methods, so it could not grow.
        mod generated {
            use super::*;

            /// The operations of the admin service.
            #[tarpc::service(derive = [Clone, serde::Serialize, serde::Deserialize])]
            pub trait AdminService {
                $(
                    $(#[$doc])*
                    async fn $name($($arg: $type),*) -> Result<$value, Rejection>;
                )*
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
            }

            /// Serves an implementation of the public trait.
            #[derive(Debug, Clone)]
            pub struct Adapter<S>(pub(super) S);

            impl<S: super::AdminService> AdminService for Adapter<S> {
                $(
                    async fn $name(
                        self,
                        context: Context,
                        $($arg: $type),*
                    ) -> Result<$value, Rejection> {
                        self.0.$name(context, $($arg),*).await
                    }
                )*
            }
        }

        pub use generated::{AdminServiceClient, AdminServiceRequest, AdminServiceResponse};

        /// The admin RPC service, which every node offers. Unless an operation says otherwise, a
        /// node that is not the leader forwards the request to the leader, or rejects it with the
        /// retryable code `no_leader`.
        ///
        /// An operation that an implementation leaves out is rejected with `version_mismatch`.
        #[allow(async_fn_in_trait, unused_variables)]
        pub trait AdminService: Sized {
            $(
                $(#[$doc])*
                async fn $name(self, context: Context, $($arg: $type),*) -> Result<$value, Rejection> {
                    let message = concat!("this service has no operation `", stringify!($name), "`");
                    Err(Rejection::new(Code::VersionMismatch, message))
                }
            )*

            /// The serving function for tarpc's `Channel::execute`.
            fn serve(self) -> generated::ServeAdminService<generated::Adapter<Self>> {
                generated::AdminService::serve(generated::Adapter(self))
            }
        }

        /// An admin operation without its arguments or result.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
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

            pub(super) fn since(&self) -> version::Since {
                use version::*;
                match self {
                    $(Self::$variant { $($arg $(: $alias)?),* } => $since,)*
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

        #[doc(hidden)]
        impl<H: RequestHandler> AdminService for H {
            $(
                async fn $name(
                    self,
                    context: Context,
                    $($arg: $type),*
                ) -> Result<$value, Rejection> {
                    let request = AdminServiceRequest::$variant { $($arg),* };
                    match self.handle(context, request).await? {
                        AdminServiceResponse::$variant(result) => result,
                        _ => Err(mismatched_response()),
                    }
                }
            )*
        }
    };
}

crate::admin_operations!(service);

impl AdminServiceRequest {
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
