//! Lists the commands around a time that can have removed events, so that a restore can end before one.

use serde::Serialize;

use super::progress::Progress;
use super::reader::{Reader, Until};
use super::store::Fault;
use crate::server::machine::{Command, Machine, Removed, Target};
use crate::server::offline::ArchivedEntry;
use crate::support::exit::Failure;
use crate::types::{ChannelId, Name, ProxyId, Seq};

/// How far the list reaches to each side.
pub const AROUND_MS: u64 = 60_000;
/// The longest list.
pub const REMOVALS_MAX: usize = 1000;

#[derive(Debug, Serialize)]
pub struct Removal {
    /// Its first log entry.
    pub index: u64,
    pub time_ms: u64,
    /// The name of the command that does this.
    pub action: &'static str,
    pub channel: String,
    pub proxy: Option<String>,
    /// The channel's next sequence before it, if it concerns one channel.
    #[serde(skip)]
    next_seq: Option<Seq>,
}

impl Removal {
    /// Whether it belongs to the row of `earlier`, as the many commands of a large purge do. A restore
    /// that ends before that row must lack no event that this command has removed.
    fn continues(&self, earlier: &Removal) -> bool {
        const SAME_MS: u64 = 1000;
        (self.action, &self.channel, &self.proxy)
            == (earlier.action, &earlier.channel, &earlier.proxy)
            && self.time_ms < earlier.time_ms + SAME_MS
            && self.next_seq.is_some()
            && self.next_seq == earlier.next_seq
    }
}

impl Reader {
    pub async fn removals_around(&mut self, date_ms: u64) -> Result<Vec<Removal>, Failure> {
        self.despite_damage(async |reader| reader.find_removals(date_ms).await).await
    }

    /// Commands have ids, and only a replay tells their names.
    async fn find_removals(&self, date_ms: u64) -> Result<Vec<Removal>, Fault> {
        let mut removals: Vec<Removal> = Vec::new();
        let mut is_covered = false;
        for period in &self.periods {
            let from_ms = date_ms.saturating_sub(AROUND_MS);
            let until_ms = date_ms.saturating_add(AROUND_MS);
            if from_ms > period.until_ms || until_ms < period.from_ms {
                continue;
            }
            is_covered = true;
            let first = if from_ms <= period.from_ms {
                period.first_index
            } else {
                self.index_of(Until::Date(from_ms)).await?
            };
            let last = if until_ms >= period.until_ms {
                period.last_index
            } else {
                self.index_of(Until::Date(until_ms)).await?
            };
            let (base, _) =
                self.inventory.route(first).ok_or_else(|| self.refusal(Until::Index(first)))?;
            let pieces = self.inventory.pieces_after(base.id.index, last);
            let mut state = self.state_of(base).await?;
            let mut observe = |machine: &Machine, entry: &ArchivedEntry| {
                if entry.id.index > first {
                    self.add_removals(machine, entry, &mut removals);
                }
            };
            let mut progress = Progress::new(self.bytes_of(&pieces));
            self.replay(&pieces, &mut progress, &mut |log| state.apply(log, last, &mut observe))
                .await?;
        }
        if is_covered { Ok(removals) } else { Err(self.refusal(Until::Date(date_ms)).into()) }
    }

    fn add_removals(&self, machine: &Machine, entry: &ArchivedEntry, removals: &mut Vec<Removal>) {
        let Some(batch) = entry.batch() else { return };
        let time_ms = self.date_ms(batch.stamp);
        let commands = batch.commands.iter().flat_map(Command::parts);
        for (action, channel, proxy) in commands.filter_map(|command| describe(machine, command)) {
            let found = Name::new(&channel).ok().and_then(|name| machine.channel_by_name(&name));
            let next_seq = found.map(|found| found.next_seq());
            let removal =
                Removal { index: entry.id.index, time_ms, action, channel, proxy, next_seq };
            let continues = removals.last().is_some_and(|last| removal.continues(last));
            if !continues && removals.len() < REMOVALS_MAX {
                removals.push(removal);
            }
        }
    }
}

fn describe(
    machine: &Machine,
    command: &Command,
) -> Option<(&'static str, String, Option<String>)> {
    let of_channel = |id: ChannelId| Some((machine.channel(id)?.name().to_string(), None));
    let of_proxy = |id: ProxyId| {
        // A subscriber without a name removes its private proxy when it ends.
        let proxy = machine.proxy(id).filter(|proxy| !proxy.name().is_own())?;
        let channel = machine.channel(proxy.channel())?.name().to_string();
        Some((channel, Some(proxy.name().to_string())))
    };
    let (action, removed) = command.facts().removes?;
    let (channel, proxy) = match removed {
        Removed::Channel(id)
        | Removed::Admin(id, ..)
        | Removed::Events(id)
        | Removed::Letters(id, _)
        | Removed::Unreadable(id)
        | Removed::Schedule(id)
        | Removed::ByDefinition(Target::Channel(id) | Target::Admin(id, ..)) => of_channel(id)?,
        Removed::Pending(id) | Removed::ByDefinition(Target::Proxy(id)) => of_proxy(id)?,
        Removed::Proxies(ids) => ids.iter().copied().find_map(of_proxy)?,
        Removed::ByQuota(spec) => (spec.channels.to_string(), None),
        Removed::ByBridge(id) => {
            let legs = &machine.bridges().find(|bridge| bridge.id() == id)?.spec().legs;
            (Vec::from_iter(legs.iter().map(|leg| leg.local.as_str())).join(", "), None)
        }
        // These remove no stored event.
        Removed::Rights(_) | Removed::ByDefinition(Target::Lane(_)) => return None,
    };
    Some((action, channel, proxy))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::machine::{Batch, Reply};
    use crate::types::{
        BridgeSpec, Direction, Leg, Qos, QuotaSpec, Start, Subscription, Timestamp,
    };

    fn apply(machine: &mut Machine, command: Command) -> Reply {
        let batch =
            Batch { tenure: machine.tenure(), stamp: Timestamp(1), commands: vec![command] };
        machine.apply_batch(machine.applied() + 1, &batch).remove(0)
    }

    #[test]
    fn a_quick_repeat_gets_its_own_row_if_events_may_have_come_in_between() {
        let purge = |time_ms, next_seq| {
            let (action, channel) = ("proxy purge", "shop".into());
            Removal { index: time_ms, time_ms, action, channel, proxy: None, next_seq }
        };
        assert!(purge(999, Some(51)).continues(&purge(0, Some(51))));
        assert!(!purge(1000, Some(51)).continues(&purge(0, Some(51))));
        assert!(!purge(10, Some(61)).continues(&purge(0, Some(51))));
        assert!(!purge(10, None).continues(&purge(0, None)));
    }

    #[test]
    fn changes_of_quotas_bridges_and_dead_letter_channels_are_listed() {
        let name = |text: &str| Name::new(text).unwrap();
        let mut machine = Machine::new();
        let create = Command::CreateChannel { name: name("shop"), qos: Qos::default() };
        let Reply::ChannelCreated { channel } = apply(&mut machine, create) else { panic!() };
        let create = Command::CreateProxy {
            channel,
            name: name("work"),
            start: Start::New,
            admin: None,
            qos: Qos::default(),
            types: Subscription::default(),
        };
        let Reply::ProxyReady { proxy, .. } = apply(&mut machine, create) else { panic!() };
        let (local, remote, types) = (name("shop"), name("shop"), Subscription::default());
        let legs = vec![Leg { way: Direction::Export, local, remote, types }];
        let wish =
            Box::new(BridgeSpec { servers: vec!["east:1".into()], legs, ..Default::default() });
        let define = Command::DefineBridge { name: name("east"), wish };
        let Reply::BridgeDefined { bridge } = apply(&mut machine, define) else { panic!() };
        let mut spec = QuotaSpec::default();
        spec.channels = "shop".parse().unwrap();

        let commands = [
            Command::SetQuota { name: name("team"), spec },
            Command::UpdateBridge { bridge, update: Box::default() },
            Command::SetDeadLetterChannel { proxy, channel: name("default"), settings: Vec::new() },
            Command::PauseBridge { bridge, paused: true },
        ];
        let in_shop =
            |action, proxy: Option<&str>| Some((action, "shop".into(), proxy.map(String::from)));
        assert_eq!(
            commands.map(|command| describe(&machine, &command)),
            [
                in_shop("quota set", None),
                in_shop("bridge set", None),
                in_shop("qos set", Some("work")),
                None
            ]
        );
    }
}
