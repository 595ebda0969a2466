//! Dead letters.

use super::call::{Completed, mismatched, request};
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{Name, Seq, SeqRanges};
use crate::wire::admin::{
    AdminServiceRequest as Request, AdminServiceResponse as Response, Answer, DeadLetterDetail,
    DeadLetterList, DeadLettersDone,
};

impl<N: Net> AdminClient<N> {
    /// Dead letters of a channel (or of a dead-letter channel), oldest first: at most `limit` of them,
    /// and at most [`LETTERS_PER_COMMAND_MAX`](crate::types::limits::LETTERS_PER_COMMAND_MAX), with
    /// sequence `from` or later.
    pub async fn dead_letters(
        &self,
        channel: &Name,
        from: Seq,
        limit: u32,
    ) -> Result<Answer<DeadLetterList>, AdminError> {
        request!(self, DeadLetters { channel: channel.clone(), from, limit })
    }

    /// A dead letter with its event.
    pub async fn dead_letter(
        &self,
        channel: &Name,
        seq: Seq,
    ) -> Result<Answer<DeadLetterDetail>, AdminError> {
        request!(self, DeadLetter { channel: channel.clone(), seq })
    }

    /// Gives dead letters back to the consumers that gave them up, or `to_all` of the channel.
    pub async fn replay_letters(
        &self,
        channel: &Name,
        sequences: &SeqRanges,
        to_all: bool,
    ) -> Result<Answer<DeadLettersDone>, AdminError> {
        let (channel, sequences) = (channel.clone(), sequences.clone());
        known(self.call(Request::ReplayLetters { channel, sequences, to_all }).await?)
    }

    /// Gives dead letters up for good.
    pub async fn drop_letters(
        &self,
        channel: &Name,
        sequences: &SeqRanges,
    ) -> Result<Answer<DeadLettersDone>, AdminError> {
        let (channel, sequences) = (channel.clone(), sequences.clone());
        known(self.call(Request::DropLetters { channel, sequences }).await?)
    }
}

/// A letter that was replayed or dropped is a letter no more, so a repeat is harmless. But it cannot
/// tell whether the letters that it misses were taken by the attempt whose answer was lost.
fn known(Completed { response, lost }: Completed) -> Result<Answer<DeadLettersDone>, AdminError> {
    let (Response::ReplayLetters(Ok(answer)) | Response::DropLetters(Ok(answer))) = response else {
        return Err(mismatched());
    };
    match (lost, answer.value.unknown) {
        (Some(lost), missing @ 1..) => Err(AdminError::Unknown {
            reason: format!("{lost}; {missing} of the letters were gone when it was repeated"),
        }),
        _ => Ok(answer),
    }
}
