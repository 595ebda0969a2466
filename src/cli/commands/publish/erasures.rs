//! Keeps `pub --rescued` from bringing back events that the cluster has erased, and the saved copy has not.

use super::saved::Saved;
use super::waiting::TICK;
use crate::args::{Common, Publish};
use crate::client::AdminError;
use crate::support::connect::{self, Admin};
use crate::support::exit::Failure;
use crate::types::{Code, Name};

/// The erasures in the channel that the events were saved from.
pub struct Erasures {
    admin: Admin,
    channel: Name,
    /// Their checksum in the copy.
    in_copy: u32,
}

impl Erasures {
    /// `None` if there is nothing to compare.
    pub fn of(
        common: &Common,
        flags: &Publish,
        saved: Option<&Saved>,
    ) -> Result<Option<Erasures>, Failure> {
        let mark = saved.and_then(|saved| saved.mark.as_ref()).filter(|_| !flags.with_erased);
        let Some(mark) = mark else { return Ok(None) };
        let (admin, channel) = (connect::admin(common)?, mark.channel.clone());
        Ok(Some(Erasures { admin, channel, in_copy: mark.erasures }))
    }

    /// Fails if the cluster has had other erasures than the copy.
    pub async fn check(&self) -> Result<(), Failure> {
        if !self.differ().await? {
            return Ok(());
        }
        let message =
            format!("channel '{}' has had an erasure that the saved events have not", self.channel);
        Err(failure(message).hint(
            "restore the copy again and save its events again; the rescue then goes on. If the copy \
             cannot get that erasure, as from a backup or from the archive of an earlier cluster, give \
             --with-erased, and repeat the erasures afterwards",
        ))
    }

    /// The same at the end of a run into a lane that no erasure fences.
    pub async fn check_unfenced(&self) -> Result<(), Failure> {
        if self.differ().await? { Err(self.during_run()) } else { Ok(()) }
    }

    /// Completes when such a run must stop.
    pub async fn watch(&self) -> Failure {
        // The run reports an outage itself.
        while !self.differ().await.unwrap_or(false) {
            tokio::time::sleep(TICK).await;
        }
        self.during_run()
    }

    fn during_run(&self) -> Failure {
        let message = format!(
            "an erasure in channel '{}' began during this run, which may have brought its events back",
            self.channel
        );
        failure(message).hint("repeat that erasure in the channel that has got them")
    }

    /// Whether an erasure fences the lane of a rescue in this channel.
    pub fn fences(&self, channel: &Name) -> bool {
        self.channel == *channel
    }

    async fn differ(&self) -> Result<bool, Failure> {
        match self.admin.channel(&self.channel).await {
            // The events go to a channel of another name.
            Err(AdminError::Refused(refusal)) if refusal.code == Code::UnknownChannel => Ok(false),
            report => Ok(report?.value.erasure_checksum.is_some_and(|it| it != self.in_copy)),
        }
    }
}

fn failure(message: String) -> Failure {
    Failure::from(anyhow::Error::msg(message)).code("erased_since")
}
