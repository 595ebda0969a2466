//! Lists the commands around a time that can have removed events, so that a restore can end before one.

use serde::Serialize;

use super::progress::Progress;
use super::reader::{Reader, Until};
use super::store::Fault;
use crate::server::machine::{Command, Machine, Target};
use crate::server::offline::ArchivedEntry;
use crate::support::exit::Failure;
use crate::types::{ChannelId, ProxyId};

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
        /// A large purge is many commands, which follow each other within this time.
        const SAME_MS: u64 = 1000;
        let Some(batch) = entry.batch() else { return };
        let time_ms = self.date_ms(batch.stamp);
        let commands = batch.commands.iter().flat_map(|command| match command {
            Command::Redefine(parts) => &parts.0[..],
            command => std::slice::from_ref(command),
        });
        for (action, channel, proxy) in commands.filter_map(|command| describe(machine, command)) {
            let continues = removals.last().is_some_and(|last| {
                (last.action, &last.channel, &last.proxy) == (action, &channel, &proxy)
                    && time_ms < last.time_ms + SAME_MS
            });
            if !continues && removals.len() < REMOVALS_MAX {
                removals.push(Removal { index: entry.id.index, time_ms, action, channel, proxy });
            }
        }
    }
}

fn describe(
    machine: &Machine,
    command: &Command,
) -> Option<(&'static str, String, Option<String>)> {
    let of_channel =
        |action, id: &ChannelId| Some((action, machine.channel(*id)?.name().to_string(), None));
    let of_proxy = |action, id: &ProxyId| {
        // A subscriber without a name removes its private proxy when it ends.
        let proxy = machine.proxy(*id).filter(|proxy| !proxy.name().is_own())?;
        let channel = machine.channel(proxy.channel())?.name().to_string();
        Some((action, channel, Some(proxy.name().to_string())))
    };
    let of_target = |action, target: &Target| match target {
        Target::Channel(id) | Target::Admin(id, ..) => of_channel(action, id),
        Target::Proxy(id) => of_proxy(action, id),
        Target::Lane(_) => None,
    };
    match command {
        Command::Purge { proxy, .. } => of_proxy("proxy purge", proxy),
        Command::Seek { proxy, .. } => of_proxy("proxy seek", proxy),
        Command::DeleteProxy { proxy } => of_proxy("proxy rm", proxy),
        Command::DeleteChannel { channel } => of_channel("channel rm", channel),
        Command::DeleteAdmin { channel, .. } => of_channel("admin rm", channel),
        Command::DropLetters { channel, .. } => of_channel("dead drop", channel),
        Command::CancelSubject { channel, .. } | Command::CancelPending { channel, .. } => {
            of_channel("subjects cancel", channel)
        }
        Command::GiveUpLost { channel, .. } => of_channel("events give-up-lost", channel),
        Command::EraseEvents { channel, .. } => of_channel("events erase", channel),
        Command::RemoveSchedule { channel, .. } => of_channel("cron rm", channel),
        Command::ExpireProxies { proxies } => {
            proxies.iter().find_map(|id| of_proxy("inactivity_expiry", id))
        }
        Command::DeleteBridge { bridge } => {
            let legs = &machine.bridges().find(|found| found.id() == *bridge)?.spec().legs;
            Some((
                "bridge rm",
                Vec::from_iter(legs.iter().map(|leg| leg.local.as_str())).join(", "),
                None,
            ))
        }
        Command::SetQos { target, .. } | Command::ChangeQos { target, .. } => {
            of_target("qos set", target)
        }
        Command::SetFilter { target, .. } => of_target("filter set", target),
        Command::Subscribe { target, .. } => of_target("subscribe", target),
        _ => None,
    }
}
