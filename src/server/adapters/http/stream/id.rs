//! The id of a stream's message, with which a reader resumes.
//!
//! A sequence alone does not say which events a reader has seen: a restored cluster, and a channel that is
//! made again, use sequences a second time. So the id is `CLUSTER-CHANNEL-SEQUENCE`.

use std::fmt;

use crate::types::{ChannelId, ClusterId, Seq};

/// A position in a channel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MessageId {
    /// Whose sequence it is. `None` in a bare sequence, which is taken to be of the present channel.
    pub place: Option<(ClusterId, ChannelId)>,
    pub seq: Seq,
}

impl MessageId {
    pub fn bare(seq: Seq) -> MessageId {
        MessageId { place: None, seq }
    }

    pub fn parse(text: &str) -> Option<MessageId> {
        let Some((cluster, rest)) = text.split_once('-') else {
            return text.parse().ok().map(MessageId::bare);
        };
        let (channel, seq) = rest.split_once('-')?;
        let cluster = ClusterId::try_from(cluster.to_string()).ok()?;
        let place = Some((cluster, ChannelId(channel.parse().ok()?)));
        Some(MessageId { place, seq: seq.parse().ok()? })
    }

    /// `None` if the id is a position in the channel `here`, which was restored from the `predecessors`.
    /// Otherwise, the last sequence up to which that channel is known to have the events that the reader saw.
    pub fn stale_after(
        self,
        here: (ClusterId, ChannelId),
        predecessors: &[(Seq, ClusterId)],
    ) -> Option<Seq> {
        let (cluster, channel) = self.place.filter(|place| *place != here)?;
        match predecessors.iter().find(|(_, former)| *former == cluster && channel == here.1) {
            Some((last, _)) => (*last < self.seq).then_some(*last),
            None => Some(0),
        }
    }
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((cluster, channel)) = self.place {
            write!(f, "{cluster}-{}-", channel.0)?;
        }
        write!(f, "{}", self.seq)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_read_as_it_was_written() {
        for text in ["7", "00000000000000ff-2-7"] {
            assert_eq!(MessageId::parse(text).unwrap().to_string(), text);
        }
        for text in ["x", "-7", "ff-7", "ff-2-", "ff-2-7-1", "g-2-7", "ff--7"] {
            assert_eq!(MessageId::parse(text), None, "{text}");
        }
    }

    #[test]
    fn an_id_is_stale_beyond_what_its_cluster_has_passed_on() {
        let here = (ClusterId(0xc), ChannelId(2));
        let predecessors = [(5, ClusterId(0xa)), (8, ClusterId(0xb))];
        for (id, stale_after) in [
            ("99", None),
            ("c-2-99", None),
            ("a-2-5", None),
            ("a-2-6", Some(5)),
            ("b-2-8", None),
            ("b-2-9", Some(8)),
            ("c-1-3", Some(0)),
            ("a-1-3", Some(0)),
            ("d-2-3", Some(0)),
        ] {
            let found = MessageId::parse(id).unwrap().stale_after(here, &predecessors);
            assert_eq!(found, stale_after, "{id}");
        }
    }
}
