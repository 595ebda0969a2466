//! The command that changes a channel's labels.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::step::Answer;
use crate::machine::rejections::unknown_channel;
use crate::machine::{Machine, Reply};
use crate::types::limits::{LABEL_BYTES_MAX, LABEL_KEY_BYTES_MAX, LABELS_MAX};
use crate::types::{ChannelId, Code, Rejection};

crate::machine::commands! { |machine, place|
    ChangeLabels { channel, changes } => {
        run: machine.change_labels(*channel, changes),
        since: 14, size: Encoded, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
}

impl Machine {
    fn change_labels(
        &mut self,
        id: ChannelId,
        changes: &BTreeMap<String, Option<String>>,
    ) -> Answer {
        let channel = self.channels.get_mut(&id).ok_or_else(unknown_channel)?;
        let mut labels = channel.labels().clone();
        for (key, value) in changes {
            match value {
                Some(value) => labels.insert(checked(key)?, value.clone()),
                None => labels.remove(key),
            };
        }
        let bytes: usize = labels.iter().map(|(key, value)| key.len() + value.len()).sum();
        if labels.len() > LABELS_MAX || bytes > LABEL_BYTES_MAX {
            let (name, count) = (channel.name(), labels.len());
            let message = format!(
                "channel '{name}' would have {count} labels of {bytes} bytes, and the limits are \
                 {LABELS_MAX} and {LABEL_BYTES_MAX}"
            );
            return Err(Rejection::new(Code::BadRequest, message).hint("remove labels first"));
        }
        Arc::make_mut(&mut Arc::make_mut(channel).extras).labels = labels;
        Ok(Reply::Done)
    }
}

fn checked(key: &str) -> Result<String, Rejection> {
    if (1..=LABEL_KEY_BYTES_MAX).contains(&key.len()) && !key.contains(char::is_control) {
        return Ok(key.into());
    }
    let hint = format!("use 1 to {LABEL_KEY_BYTES_MAX} bytes without control characters");
    Err(Rejection::new(Code::BadRequest, "the key of a label is invalid").hint(hint))
}
