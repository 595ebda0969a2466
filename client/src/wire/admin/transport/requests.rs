//! Receives admin requests within the node's room for requests.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use aqueduct_types::unstable::{JsonSize, shortened};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncReadExt};
use tokio::time::timeout;

use super::{PIECE_BYTES, ReplyForm};
use crate::room::Taken;
use crate::types::limits;
use crate::wire::admin::service::Operation;
use crate::wire::admin::{AdminServiceRequest, AdminServiceResponse};

/// A request, which keeps its room until it is answered.
pub struct Received {
    /// The answer in its place, if it has found no room.
    pub(super) request: Result<Box<AdminServiceRequest>, Box<AdminServiceResponse>>,
    pub(super) room: Taken,
    pub(super) form: ReplyForm,
}

impl tarpc::RequestName for Received {
    fn name(&self) -> &str {
        self.request.as_deref().map_or("refused", tarpc::RequestName::name)
    }
}

/// The JSON of the next request; `None` if the connection ends between requests. It fails after a `pause`
/// inside a request, because the client would keep its room from the others.
pub(super) async fn read(
    reader: &mut (impl AsyncBufRead + Unpin),
    room: &mut Taken,
    pause: Duration,
) -> io::Result<Option<Vec<u8>>> {
    if reader.fill_buf().await?.is_empty() {
        return Ok(None);
    }
    let (length, mut text) = (reader.read_u32().await? as usize, Vec::new());
    if length > limits::ADMIN_BYTES_MAX {
        return Err(io::Error::other(format!("an admin request announces {length} bytes")));
    }
    // In pieces, so that an announced length takes no memory.
    while text.len() < length {
        let (start, end) = (text.len(), length.min(text.len() + PIECE_BYTES));
        room.resize(end)?;
        text.resize(end, 0);
        timeout(pause, reader.read_exact(&mut text[start..])).await??;
    }
    Ok(Some(text))
}

/// Takes the room to parse a request. Without enough for its values, returns its id and the answer to it.
pub(super) fn admit(
    text: &[u8],
    room: &mut Taken,
) -> io::Result<Option<(u64, AdminServiceResponse)>> {
    #[derive(Deserialize)]
    enum Head {
        Request { id: u64, message: BTreeMap<Operation, IgnoredAny> },
    }
    let size = JsonSize::of(text);
    room.resize(2 * text.len() + size.error_bytes())?;
    let Err(why) = room.resize(room.bytes() + size.value_bytes()) else { return Ok(None) };
    let Head::Request { id, message } = parse::<Head>(text)?;
    let operation = message.into_keys().next().ok_or(why)?;
    Ok(Some((id, operation.reject(why.into()))))
}

pub(super) fn parse<T: DeserializeOwned>(text: &[u8]) -> io::Result<T> {
    serde_json::from_slice(text).map_err(|why| io::Error::other(shortened(why)))
}
