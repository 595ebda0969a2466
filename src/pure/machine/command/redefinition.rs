//! The list of commands in a [`Command::Redefine`].

use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};

use super::Command;

/// Commands that take effect together.
///
/// In the log, each is a string of bytes of its own. So a list inside a list is refused before it is decoded,
/// and no entry can exhaust the stack.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Redefinition(pub Vec<Command>);

impl Serialize for Redefinition {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if to.is_human_readable() {
            return self.0.serialize(to);
        }
        let encoded = self.0.iter().map(|command| postcard::to_extend(command, Vec::new()));
        encoded.collect::<Result<Vec<Vec<u8>>, _>>().map_err(ser::Error::custom)?.serialize(to)
    }
}

impl<'de> Deserialize<'de> for Redefinition {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Redefinition, D::Error> {
        if from.is_human_readable() {
            return Vec::deserialize(from).map(Redefinition);
        }
        let variant =
            |bytes: &[u8]| postcard::take_from_bytes::<u32>(bytes).map(|(index, _)| index);
        let empty = postcard::to_extend(&Command::Redefine(Redefinition::default()), Vec::new());
        let list = empty.and_then(|bytes| variant(&bytes)).map_err(de::Error::custom)?;
        let decode = |bytes: &Vec<u8>| {
            if variant(bytes) == Ok(list) {
                return Err(de::Error::custom("a list of changes holds another list"));
            }
            postcard::from_bytes(bytes).map_err(de::Error::custom)
        };
        let encoded = Vec::<Vec<u8>>::deserialize(from)?;
        encoded.iter().map(decode).collect::<Result<_, _>>().map(Redefinition)
    }
}

impl Command {
    /// Whether it may be a part of a [`Command::Redefine`]. The machine refuses any other list, so a released
    /// command can join them only with a new version in `since_as_part`.
    pub fn is_redefinition(&self) -> bool {
        matches!(
            self,
            Command::DeleteChannel { .. }
                | Command::ChangeLabels { .. }
                | Command::CreateAdmin { .. }
                | Command::DeleteAdmin { .. }
                | Command::CreateProxy { .. }
                | Command::CreateWebhookProxy { .. }
                | Command::DeleteProxy { .. }
                | Command::Seek { .. }
                | Command::SetWebhook { .. }
                | Command::RemoveWebhook { .. }
                | Command::SetQos { .. }
                | Command::ChangeQos { .. }
                | Command::SetDeadLetterChannel { .. }
                | Command::Subscribe { .. }
                | Command::SetFilter { .. }
                | Command::SetSchedule { .. }
                | Command::SetScheduleWithDeadline { .. }
                | Command::RemoveSchedule { .. }
                | Command::SetQuota { .. }
                | Command::RemoveQuota { .. }
                | Command::DefineBridge { .. }
                | Command::UpdateBridge { .. }
                | Command::DeleteBridge { .. }
        )
    }

    /// The protocol version that it needs as such a part.
    pub(in crate::machine) fn since_as_part(&self) -> u16 {
        self.since().max(if matches!(self, Command::DefineBridge { .. }) { 19 } else { 0 })
    }
}
