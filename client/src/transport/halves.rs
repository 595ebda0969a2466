//! A stream as a reader and a writer of frames.

use tokio::io::{ReadHalf, WriteHalf};

use super::{ByteStream, Frame, FrameError, FrameOut, FrameReader, FrameWriter};

/// The reading end of a framed stream.
pub type Reader<S> = FrameReader<ReadHalf<S>>;
/// The writing end of a framed stream.
pub type Writer<S> = FrameWriter<WriteHalf<S>>;

/// Splits a stream into a frame reader and a frame writer. Both limit bodies to `frame_bytes_max`;
/// raise that with `set_frame_bytes_max` once the peer is authenticated.
pub fn split<S: ByteStream>(stream: S, frame_bytes_max: usize) -> (Reader<S>, Writer<S>) {
    let (read, write) = tokio::io::split(stream);
    (FrameReader::new(read, frame_bytes_max), FrameWriter::new(write, frame_bytes_max))
}

/// The dialling side of a handshake: sends `hello`, and returns the answering frame with both ends
/// of the stream. The caller interprets the answer and applies a timeout.
pub async fn exchange<S: ByteStream>(
    stream: S,
    hello: FrameOut,
    frame_bytes_max: usize,
) -> Result<(Frame, Reader<S>, Writer<S>), FrameError> {
    let (mut reader, mut writer) = split(stream, frame_bytes_max);
    writer.write([hello]).await?;
    let answer = reader.read().await?.ok_or(FrameError::NoAnswer)?;
    Ok((answer, reader, writer))
}
