//! The admin client's operations on dead letters.

use super::call::{Completed, mismatched, request};
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{Name, Seq, SeqRanges};
use crate::wire::admin::{
    AdminServiceRequest as Request, AdminServiceResponse as Response, Answer, DeadLetterDetail,
    DeadLetterList, DeadLettersDone,
};

impl<N: Net> AdminClient<N> {
    /// Lists dead letters from sequence `from` on, oldest first: at most `limit`, and at most
    /// [`DEAD_LETTERS_PER_COMMAND_MAX`](crate::types::limits::DEAD_LETTERS_PER_COMMAND_MAX). `channel` names
    /// the original channel or its dead-letter channel.
    pub async fn dead_letters(
        &self,
        channel: &Name,
        from: Seq,
        limit: u32,
    ) -> Result<Answer<DeadLetterList>, AdminError> {
        request!(self, DeadLetters { channel: channel.clone(), from, limit })
    }

    /// Returns a dead letter with its event.
    pub async fn dead_letter(
        &self,
        channel: &Name,
        seq: Seq,
    ) -> Result<Answer<DeadLetterDetail>, AdminError> {
        request!(self, DeadLetter { channel: channel.clone(), seq })
    }

    /// Republishes dead letters on their original channel, for the proxy that dead-lettered them
    /// or, with `to_all`, for all proxies.
    pub async fn replay_letters(
        &self,
        channel: &Name,
        sequences: &SeqRanges,
        to_all: bool,
    ) -> Result<Answer<DeadLettersDone>, AdminError> {
        let (channel, sequences) = (channel.clone(), sequences.clone());
        replay_or_drop_result(
            self.call(Request::ReplayLetters { channel, sequences, to_all }).await?,
        )
    }

    /// Deletes dead letters.
    pub async fn drop_letters(
        &self,
        channel: &Name,
        sequences: &SeqRanges,
    ) -> Result<Answer<DeadLettersDone>, AdminError> {
        let (channel, sequences) = (channel.clone(), sequences.clone());
        replay_or_drop_result(self.call(Request::DropLetters { channel, sequences }).await?)
    }
}

/// Extracts the result of a replay or drop. Repeating either is harmless, because the first attempt
/// removes the dead letters. But if a repeat finds some missing, it cannot tell whether the attempt
/// whose answer was lost removed them, so the outcome is unknown.
fn replay_or_drop_result(
    Completed { response, lost }: Completed,
) -> Result<Answer<DeadLettersDone>, AdminError> {
    let (Response::ReplayLetters(Ok(answer)) | Response::DropLetters(Ok(answer))) = response else {
        return Err(mismatched());
    };
    match (lost, answer.value.unknown) {
        (Some(lost), missing @ 1..) => Err(AdminError::Unknown {
            reason: format!(
                "{lost}; {missing} dead letters were gone when the request was repeated"
            ),
        }),
        _ => Ok(answer),
    }
}
