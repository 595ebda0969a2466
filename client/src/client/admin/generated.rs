//! The admin client's methods that send one request as it stands in the table of operations.

use super::call::request;
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{
    BridgeSpec, ClusterId, Forecast, JobPage, JobQuery, LaneId, MoveSpec, MoveTask, Name, NodeId,
    Provenances, ProxyUpdate, QueueName, Seq, Side, TokenDigest,
};
use crate::wire::admin::*;

macro_rules! methods {
    (|$($context:ident),*| $(
        $(#[$doc:meta])*
        $client:ident fn $name:ident($($(&$($life:lifetime)?)? $arg:ident $(as $alias:ident)?: $type:ty),*)
            -> $value:ty = $variant:ident
        { kind: $kind:expr, on: $on:expr, $(since: $since:expr,)? needs: $needs:expr, $($others:tt)* }
    )*) => {
        impl<N: Net> AdminClient<N> {
            $(method! { $client $(#[$doc])* fn $name -> $value = $variant {
                $($arg $(as $alias)?: $type = $(&$($life)?)? $type),*
            }})*
        }
    };
}

macro_rules! method {
    (priv $($row:tt)*) => {};
    (pub $(#[$doc:meta])* fn $name:ident -> $value:ty = $variant:ident {
        $($arg:ident $(as $alias:ident)?: $owned:ty = $given:ty),*
    }) => {
        $(#[$doc])*
        pub async fn $name(&self, $(last!($arg $($alias)?): $given),*) -> Result<$value, AdminError> {
            request!(self, $variant { $($arg: <$owned>::clone(&last!($arg $($alias)?))),* })
        }
    };
}

macro_rules! last {
    ($name:ident) => {
        $name
    };
    ($other:ident $name:ident) => {
        $name
    };
}

crate::admin_operations!(methods);

impl<N: Net> AdminClient<N> {
    /// Sends a request of any operation. A rejection becomes the error.
    #[doc(hidden)]
    pub async fn send(
        &self,
        request: AdminServiceRequest,
    ) -> Result<AdminServiceResponse, AdminError> {
        Ok(self.call(request).await?.response)
    }
}
