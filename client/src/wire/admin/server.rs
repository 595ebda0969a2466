//! The server's end of an admin connection. The stream and the handler are trait objects, so that
//! tarpc's server and the JSON codec are compiled once.

use std::sync::Arc;

use aqueduct_types::unstable::shortened;
use futures::StreamExt;
use futures::future::BoxFuture;
use tarpc::ServerError;
use tarpc::context::Context;
use tarpc::server::{BaseChannel, Channel, Serve};

use super::{AdminServiceRequest, AdminServiceResponse, EncodedReply, Received, server_transport};
use crate::room::Room;
use crate::types::{Code, Rejection, limits};

/// Answers admin requests of any operation.
pub trait RequestHandler: Send + Sync + 'static {
    /// Answers one request. An error is sent as the rejection of that request.
    fn handle(
        &self,
        context: Context,
        request: AdminServiceRequest,
    ) -> BoxFuture<'_, Result<AdminServiceResponse, Rejection>>;
}

/// A byte stream of any type.
pub trait AdminStream: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin {}

impl<S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Send + Unpin> AdminStream for S {}

/// Serves a connection whose handshake is done, until it closes. Up to
/// [`limits::ADMIN_REQUESTS_MAX`] requests run at a time, and each is answered when it finishes.
/// They count towards `room` until their answers are written.
pub fn serve_requests(
    stream: Box<dyn AdminStream>,
    handler: Arc<dyn RequestHandler>,
    room: Room,
) -> BoxFuture<'static, ()> {
    let requests =
        BaseChannel::with_defaults(server_transport(stream, room)).execute(Server(handler));
    Box::pin(requests.for_each_concurrent(limits::ADMIN_REQUESTS_MAX, std::convert::identity))
}

/// The error for a response that belongs to another operation than its request. The request may
/// have taken effect.
pub fn mismatched_response() -> Rejection {
    Rejection::new(Code::TenureLost, "the response belongs to another operation than the request")
}

#[derive(Clone)]
struct Server(Arc<dyn RequestHandler>);

impl Serve for Server {
    type Req = Received;
    type Resp = EncodedReply;

    async fn serve(
        self,
        context: Context,
        received: Received,
    ) -> Result<EncodedReply, ServerError> {
        let reply = received.answer(|request| self.respond(context, request)).await;
        reply.map_err(|error| ServerError::new(error.kind(), error.to_string()))
    }
}

impl Server {
    async fn respond(self, context: Context, request: AdminServiceRequest) -> AdminServiceResponse {
        let operation = request.operation();
        let response = self.0.handle(context, request).await;
        let mut rejection = match response {
            Ok(response) => match response.rejection() {
                Some(rejection) => rejection.clone(),
                None => return response,
            },
            Err(rejection) => rejection,
        };
        // It may quote a large request.
        rejection.message = shortened(&rejection.message);
        operation.reject(rejection)
    }
}
