//! Calls the handler or the draft that an operation's row in the client's `wire/admin/operations.rs` names.

use futures::future::BoxFuture;

use super::call::Call;
use super::context::AdminContext;
use super::drafts::{Draft, finished};
use super::{bridges, channels, filters, imports, qos, quotas, users, webhooks};
use crate::core::access::Principal;
use crate::core::machine::Command;
use crate::types::Rejection;
use crate::wire::admin::{AdminServiceRequest as Request, AdminServiceResponse as Response};

macro_rules! dispatch {
    (|$admin:ident, $call:ident, $caller:ident, $answer:ident| $(
        $(#[$doc:meta])*
        $client:ident fn $name:ident($($(&$($life:lifetime)?)? $arg:ident $(as $alias:ident)?: $type:ty),*)
            -> $value:ty = $variant:ident
        { kind: $kind:expr, on: $on:expr, $(since: $since:expr,)? needs: $needs:expr,
          record: $record:expr, outcome: $outcome:expr, draft: $draft:expr, handler: $handler:expr }
    )*) => {
        impl Call<'_> {
            pub fn execute(&self, request: Request) -> BoxFuture<'_, Response> {
                let ($admin, $call, $caller) = (self.admin, self, self.principal);
                match request {
                    $(Request::$variant { $($arg $(: $alias)?),* } => {
                        Box::pin(async move { Response::$variant($handler) })
                    })*
                }
            }
        }

        impl AdminContext {
            /// The draft of a request, if that can lose something, or creates what another request may name.
            #[allow(unused_variables, reason = "most rows have no draft")]
            pub(super) fn draft(&self, $caller: &Principal, request: Request) -> Result<Option<Draft>, Rejection> {
                let $admin = self;
                Ok(match request {
                    $(Request::$variant { $($arg $(: $alias)?),* } => $draft,)*
                })
            }
        }
    };
}

aqueduct_client::admin_operations!(dispatch);
