//! The linearizable read of a subject's last event. The admin service and the simulation both use it.

use crate::core::consensus::{PayloadError, RaftRuntime, Replica};
use crate::core::machine::SubjectKey;
use crate::support::planted::{Bug, planted};
use crate::types::{Code, Name, Payload, Rejection, Seq};

impl<E: RaftRuntime> Replica<E> {
    /// Returns the last event of a subject, as of a moment during the call. This node must lead.
    pub async fn last_of_subject(
        &self,
        channel: &Name,
        subject: &str,
    ) -> Result<Option<(Seq, Payload)>, Rejection> {
        if planted(Bug::StaleSubjectRead) {
            return self.last_applied_of_subject(channel, subject).await;
        }
        self.linearize().await?;
        self.last_applied_of_subject(channel, subject).await
    }

    async fn last_applied_of_subject(
        &self,
        name: &Name,
        subject: &str,
    ) -> Result<Option<(Seq, Payload)>, Rejection> {
        let subject = SubjectKey::of(subject);
        let found = self.read(|machine| {
            let channel = machine.channel_with_last_events(name)?;
            let seq = channel.last_of_subject(subject);
            Ok::<_, Rejection>(seq.and_then(|seq| Some((seq, channel.slot(seq)?))))
        })?;
        let Some((seq, slot)) = found else { return Ok(None) };
        match self.payloads(vec![slot.key()]).await.pop() {
            Some(Ok(payload)) => Ok(Some((seq, Payload { accepted: slot.accepted, ..payload }))),
            None | Some(Err(PayloadError::Missing(_))) => {
                let message =
                    format!("event {seq} of channel '{name}' was dropped during the read");
                Err(Rejection::new(Code::Overloaded, message).hint("try again"))
            }
            Some(Err(error)) => {
                let message = format!("event {seq} of channel '{name}': {error}");
                Err(Rejection::new(Code::StorageFailed, message)
                    .hint("try again: damaged events are fetched from another member"))
            }
        }
    }
}
