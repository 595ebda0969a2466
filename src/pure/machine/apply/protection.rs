//! Refuses the commands that `deletion_protection` forbids. Every way in ends in one of them.
//!
//! `loss_protection` forbids the same. The leader checks all else that it forbids, with a forecast.

use crate::machine::{Channel, Command, Machine, Proxy};
use crate::types::{
    BridgeId, ChannelId, Code, Name, ProxyId, QosKey, Rejection, Side, Start, Timestamp, advice,
};

impl Machine {
    /// Refuses a command that would remove a protected channel, remove or purge one of its proxies, or
    /// change what is fixed about `@system`. What does not exist is left for the command to report.
    pub fn check_protection(&self, command: &Command) -> Result<(), Rejection> {
        command.handler().protection(command, self)
    }

    /// Refuses the removal of `CHANNEL.dead` while `CHANNEL` is protected. Only the leader checks this,
    /// before it proposes, because replicas of older builds would apply the removal.
    pub fn check_origin_unprotected(&self, name: &Name) -> Result<(), Rejection> {
        let Some(origin) = self.origin_of_letters(name) else { return Ok(()) };
        self.check_unprotected(origin.id(), &format!("'{name}' cannot be removed"))
    }

    /// Refuses an event of a user with only the right `append`, if the channel's settings let it replace or
    /// discard another one. Only the leader checks this, before it proposes.
    pub fn check_append(&self, id: ChannelId, has_subject: bool) -> Result<(), Rejection> {
        let Some(channel) = self.channel(id) else { return Ok(()) };
        let discards = |proxy: &Proxy| proxy.service().max_events > 0 && !proxy.name().is_own();
        let why = if has_subject && channel.replaces_subjects() {
            "its on_same_subject lets an event replace another of its subject".into()
        } else if has_subject && channel.keeps_last() {
            "its keep_last lets an event replace the last value of its subject".into()
        } else if channel.discard_limit() > 0 {
            "it discards events at its max_queue_length".into()
        } else if let Some(proxy) = self.proxies(id).find(|proxy| discards(proxy)) {
            format!("its proxy '{}' discards events at its max_events_per_consumer", proxy.name())
        } else {
            return Ok(());
        };
        let name = channel.name();
        let message = format!("the right `append` is not enough for channel '{name}': {why}");
        Err(Rejection::new(Code::NotAllowed, message)
            .hint("an operator can change that property; the right `publish` would do too, but it can cancel anybody's events"))
    }

    /// Whether a proxy is to be deleted for inactivity. A protected one never is.
    pub fn is_proxy_expired(&self, proxy: &Proxy, now: Timestamp) -> bool {
        proxy.is_inactive(now) && self.may_expire(proxy)
    }

    pub(in crate::machine) fn may_expire(&self, proxy: &Proxy) -> bool {
        self.check_proxy_unprotected(proxy.id(), "expire").is_ok()
    }

    /// Whether any channel has `loss_protection`.
    pub fn has_loss_protection(&self) -> bool {
        self.channels().any(Channel::has_loss_protection)
    }

    pub(super) fn check_unprotected(
        &self,
        id: ChannelId,
        consequence: &str,
    ) -> Result<(), Rejection> {
        let Some(channel) = self.channel(id) else { return Ok(()) };
        let keys = [QosKey::DELETION_PROTECTION, QosKey::LOSS_PROTECTION];
        let Some(key) = keys.into_iter().find(|key| key.resolve(&[channel.qos()]) != 0) else {
            return Ok(());
        };
        let name = channel.name();
        let message = format!("channel '{name}' has {key}, so {consequence}");
        let hint = format!("if you mean it, first run {}", advice!(unprotect, name, key));
        Err(Rejection::new(Code::NotAllowed, message).hint(hint))
    }

    /// The private proxy of a subscriber without a name is not protected: it goes with its subscriber.
    pub(super) fn check_proxy_unprotected(
        &self,
        id: ProxyId,
        action: &str,
    ) -> Result<(), Rejection> {
        let Some(proxy) = self.proxy(id).filter(|proxy| !proxy.name().is_own()) else {
            return Ok(());
        };
        self.check_unprotected(
            proxy.channel(),
            &format!("proxy '{}' cannot {action}", proxy.name()),
        )
    }

    pub(super) fn check_exports_unprotected(
        &self,
        id: BridgeId,
        is_removed: &dyn Fn(&Name) -> bool,
    ) -> Result<(), Rejection> {
        // A standby has no proxies of its own.
        let bridge =
            self.bridges().find(|bridge| bridge.id() == id && bridge.spec().standby_for.is_none());
        let Some(bridge) = bridge else { return Ok(()) };
        let legs = bridge.spec().legs.iter().filter(|leg| is_removed(&leg.local));
        legs.filter_map(|leg| self.export_proxy_id(bridge, leg))
            .try_for_each(|proxy| self.check_proxy_unprotected(proxy, "be removed with its export"))
    }

    pub(super) fn check_admin_unprotected(
        &self,
        id: ChannelId,
        side: Side,
        name: &Name,
    ) -> Result<(), Rejection> {
        let mut own =
            self.proxies(id).filter(|proxy| side == Side::Consumer && proxy.admin() == name);
        own.try_for_each(|proxy| {
            self.check_proxy_unprotected(proxy.id(), "be removed with its admin")
        })
    }

    /// Only a seek that may skip a pending event is refused. Those of a best-effort channel are not known here.
    pub(super) fn check_seek_unprotected(
        &self,
        id: ProxyId,
        start: Start,
    ) -> Result<(), Rejection> {
        let start = self.calendar().log_start(start);
        let channel = self.proxy(id).map(Proxy::channel).and_then(|id| self.channel(id));
        let skips = channel.is_some_and(|channel| {
            channel.admission().best_effort
                || self.next_unsettled(id, 1).is_some_and(|first| first < channel.start_seq(start))
        });
        if skips { self.check_proxy_unprotected(id, "seek past pending events") } else { Ok(()) }
    }
}
