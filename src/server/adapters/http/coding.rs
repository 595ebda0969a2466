//! The codings of a request's body. An event has no place for one, so gzip is removed and any other
//! refused.

use std::io::Read;

use aqueduct_client::unstable::shorten;
use axum::http::header::{CONTENT_ENCODING, TRANSFER_ENCODING};
use axum::http::{HeaderMap, StatusCode};
use flate2::bufread::MultiGzDecoder;

use super::ApiError;

/// How often a body may be packed: once as its content, and once for its transfer.
const LAYERS_MAX: usize = 2;
/// The bytes that are unpacked at a time.
const PIECE_BYTES: u64 = 64 << 10;

/// How often the body was packed with gzip.
pub fn gzip_layers(headers: &HeaderMap) -> Result<usize, ApiError> {
    let mut layers = 0;
    for (header, name) in
        [(CONTENT_ENCODING, "Content-Encoding"), (TRANSFER_ENCODING, "Transfer-Encoding")]
    {
        let lists = headers.get_all(&header).iter().map(|value| value.as_bytes());
        let codings = lists.flat_map(|list| list.split(|byte| *byte == b','));
        let mut codings = codings.map(<[u8]>::trim_ascii).filter(|c| !c.is_empty()).peekable();
        while let Some(coding) = codings.next() {
            match String::from_utf8_lossy(coding).to_ascii_lowercase().as_str() {
                // Some senders name the character set here.
                "identity" | "utf-8" | "utf8" => {}
                // The server has removed this one.
                "chunked" if header == TRANSFER_ENCODING && codings.peek().is_none() => {}
                "gzip" | "x-gzip" if layers < LAYERS_MAX => layers += 1,
                other => return Err(unsupported(name, other)),
            }
        }
    }
    Ok(layers)
}

fn unsupported(header: &str, coding: &str) -> ApiError {
    ApiError::malformed(format!("the {header} '{}' is not supported", shorten(coding, 32)))
        .status(StatusCode::UNSUPPORTED_MEDIA_TYPE)
        .hint(
            "send the body as it is, or compressed once with gzip; to store it compressed, use a \
             Content-Type such as application/zstd and no Content-Encoding",
        )
}

/// Unpacks gzip. `admit` gets the length so far, and may refuse. Blocks.
pub fn unpack(
    packed: &[u8],
    admit: &mut dyn FnMut(usize) -> Result<(), ApiError>,
) -> Result<Vec<u8>, ApiError> {
    let (mut decoder, mut unpacked) = (MultiGzDecoder::new(packed), Vec::new());
    loop {
        match (&mut decoder).take(PIECE_BYTES).read_to_end(&mut unpacked) {
            Ok(0) => return Ok(unpacked),
            Ok(_) => admit(unpacked.len())?,
            Err(error) => {
                return Err(ApiError::malformed(format!("the body is not valid gzip: {error}"))
                    .hint(
                        "compress it with gzip, and send it whole: with curl, --data-binary @FILE",
                    ));
            }
        }
    }
}
