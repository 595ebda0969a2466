//! The admin client's operations on dead letters.

use super::call::{Completed, mismatched};
use super::{AdminClient, AdminError};
use crate::transport::Net;
use crate::types::{Name, SeqRanges};
use crate::wire::admin::{
    AdminServiceRequest as Request, AdminServiceResponse as Response, Answer, DeadLettersDone,
};

impl<N: Net> AdminClient<N> {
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
