//! A proxy's `dead_letter_channel`: setting it, and moving dead letters there.

use std::sync::Arc;

use super::qos::since_of_settings;
use super::settle::Letter;
use super::step::Answer;
use crate::machine::old_rules::OldRule;
use crate::machine::rejections::{unknown_channel, unknown_proxy};
use crate::machine::{Channel, Machine, Target};
use crate::types::{ChannelId, Code, Name, ProxyId, QosSetting, Rejection};

crate::machine::commands! { |machine, place|
    SetDeadLetterChannel { proxy, channel, settings } => {
        run: machine.set_dead_letter_channel(*proxy, channel, settings),
        since: since_of_settings(settings).max(14), size: Small, page: None, protection: Ok(()),
        removes: Some(("qos set", Removed::ByDefinition(Target::Proxy(*proxy)))), stores: [], best_effort: None,
    }
}

impl Machine {
    fn set_dead_letter_channel(
        &mut self,
        id: ProxyId,
        name: &Name,
        settings: &[QosSetting],
    ) -> Answer {
        let source = self.proxy(id).ok_or_else(unknown_proxy)?.channel();
        self.check_dead_letter_channel(source, name)?;
        let reply = self.set_qos(&Target::Proxy(id), settings)?;
        let proxy = self.proxies.get_mut(&id).ok_or_else(unknown_proxy)?;
        Arc::make_mut(proxy).qos.set_dead_letter_channel(Some(name.clone()));
        Ok(reply)
    }

    /// Checks that the proxies of `source` may send their dead letters to the channel `name`.
    pub fn check_dead_letter_channel(
        &self,
        source: ChannelId,
        name: &Name,
    ) -> Result<(), Rejection> {
        let source = self.channel(source).ok_or_else(unknown_channel)?;
        let ordinary = "choose a persistent channel that suppliers can publish to";
        let (why, hint) = match self.channel_by_name(name) {
            _ if !source.is_ordinary() => (
                format!("channel '{}' keeps no dead letters", source.name()),
                "only the proxies of an ordinary persistent channel have dead letters",
            ),
            _ if *name == source.name().dead_letter() => {
                ("that is the default".into(), "unset the property, with the value `inherit`")
            }
            None => ("there is no such channel".into(), "create it first, and a proxy in it"),
            Some(target) if target.id() == source.id() => {
                ("a dead letter would come back at once".into(), "choose another channel")
            }
            Some(target) if !target.is_ordinary() => {
                ("it is best effort, or only the cluster writes to it".into(), ordinary)
            }
            Some(_) => return Ok(()),
        };
        let message = format!("dead_letter_channel cannot be '{name}': {why}");
        Err(Rejection::new(Code::InvalidQos, message).hint(hint))
    }

    /// Appends dead letters to the channel that their proxy names, as new events. Those that it cannot
    /// take stay in `letters`: all, if it is gone or has no proxy that would keep them.
    pub(super) fn forward_dead_letters(&mut self, proxy: ProxyId, letters: &mut Vec<Letter>) {
        let name = self.proxies.get(&proxy).and_then(|proxy| proxy.qos.dead_letter_channel());
        let id = name.filter(|_| !letters.is_empty()).and_then(|name| self.names.get(name));
        let keeps = |target: &&mut Arc<Channel>| target.is_ordinary() && !target.proxies.is_empty();
        let Some(target) = id.and_then(|id| self.channels.get_mut(id)).filter(keeps) else {
            return;
        };
        let (target, now) = (Arc::make_mut(target), self.stamp);
        let source = self.proxies.get(&proxy).map(|proxy| proxy.channel());
        let ceiling = self.quota_accounts.ceiling(target.id(), source.as_slice());
        let has_provenance = !self.level.follows(OldRule::ForwardedLettersLackProvenance);
        letters.retain_mut(|(slot, kind, _, past)| {
            if ceiling.room(target) == 0 {
                return true;
            }
            let Ok(seq) = target.append_replayed((&*slot, kind.borrow()), None, now) else {
                return true;
            };
            if let Some(past) = past.take().filter(|_| has_provenance) {
                target.record_provenance(seq, past);
            }
            false
        });
        target.trim(now);
        self.touched.insert(target.id());
    }
}
