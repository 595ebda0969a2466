//! [`MachinePair`] as it was released.

use crate::machine::{Channel, Machine};
use crate::machine_pair::MachinePair;
use crate::types::{ChannelId, LaneId};

#[derive(Debug, Clone, Copy)]
pub struct World<'a> {
    pub facts: &'a Machine,
    pub transient: Option<&'a Machine>,
}

impl<'a> World<'a> {
    pub fn of_facts(facts: &'a Machine) -> World<'a> {
        World { facts, transient: None }
    }

    pub fn of(&self, channel: ChannelId) -> &'a Machine {
        self.pair().of(channel)
    }

    pub fn of_lane(&self, lane: LaneId) -> &'a Machine {
        self.pair().of_lane(lane)
    }

    pub fn all_channels(&self) -> impl Iterator<Item = &'a Channel> {
        self.facts.channels().filter_map(|channel| self.pair().channel(channel.id()))
    }

    pub(super) fn pair(&self) -> MachinePair<'a> {
        MachinePair::new(self.facts, self.transient)
    }
}

impl<'a> From<MachinePair<'a>> for World<'a> {
    fn from(pair: MachinePair<'a>) -> World<'a> {
        World { facts: pair.replicated(), transient: pair.transient }
    }
}
