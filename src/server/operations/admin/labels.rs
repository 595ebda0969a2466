//! Admin operations on the labels of a channel. The state machine checks keys and limits.

use super::context::{AdminContext, after_change};
use super::drafts::Draft;
use super::qos::find_channel;
use crate::core::machine::Command;
use crate::types::limits::LABEL_BYTES_MAX;
use crate::types::{Code, Name, Rejection};
use crate::wire::admin::{ChannelLabels, LabelChanges};

impl AdminContext {
    /// Returns the labels of a channel.
    pub(crate) fn labels(&self, name: &Name) -> Result<ChannelLabels, Rejection> {
        let labels =
            self.replica().read(|machine| Ok(find_channel(machine, name)?.labels().clone()));
        labels.map(|labels| ChannelLabels::new(name.clone(), labels))
    }

    /// Sets and removes labels, and returns all that the channel has then.
    pub(crate) async fn change_labels(
        &self,
        name: &Name,
        changes: LabelChanges,
    ) -> Result<ChannelLabels, Rejection> {
        self.commit(draft_labels(name.clone(), changes)?).await?;
        self.labels(name).map_err(after_change)
    }
}

pub(super) fn draft_labels(channel: Name, changes: LabelChanges) -> Result<Draft, Rejection> {
    let length = |(key, value): (&String, &Option<String>)| {
        key.len() + value.as_ref().map_or(0, String::len)
    };
    // Enough to remove all labels and to set as many. Anything longer is kept out of the log.
    if changes.iter().map(length).sum::<usize>() > 2 * LABEL_BYTES_MAX {
        let message = format!("the labels of a channel have at most {LABEL_BYTES_MAX} bytes");
        return Err(Rejection::new(Code::BadRequest, message).hint("set shorter values"));
    }
    Ok(Box::new(move |machine| {
        Ok(Command::ChangeLabels { channel: find_channel(machine, &channel)?.id(), changes })
    }))
}
