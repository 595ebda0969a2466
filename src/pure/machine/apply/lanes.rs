//! Opening, skipping on, closing and expiring lanes.

use std::sync::Arc;

use super::step::{Answer, LogPosition};
use super::system;
use crate::machine::old_rules::OldRule;
use crate::machine::rejections::{unknown_admin, unknown_channel, unknown_lane};
use crate::machine::{
    Admin, Channel, Lane, LaneTarget, Machine, Reply, is_reserved_for_others, largest_share,
};
use crate::planted::{Bug, planted};
use crate::types::{
    ChannelId, Code, LaneId, LaneQos, Name, Opener, QosKey, Rejection, Side, limits,
};

crate::machine::commands! { |machine, place|
    OpenLane { channel, target, opener, admin } => {
        run: {
            let asked = Opening { target, opener: *opener, admin: admin.as_ref(), limit_checked: false, user: None };
            machine.open_lane(place, *channel, &asked)
        },
        since: 0, size: Small, page: None, protection: system::check_side(*channel, Side::Supplier), removes: None,
        stores: [], best_effort: None,
    }
    ExpireLanes { lanes } => {
        run: machine.expire_lanes(lanes),
        since: 0, size: About(12 * lanes.len()), page: None, protection: Ok(()), removes: None, stores: [],
        best_effort: None,
    }
    SkipSequences { lane, epoch, through } => {
        run: machine.skip_sequences(*lane, *epoch, *through),
        since: 0, size: Small, page: None, protection: Ok(()), removes: None, stores: [],
        best_effort: Some(Target::Lane(*lane)),
    }
    OpenSeatedLane { channel, target, opener, admin } => {
        run: {
            let asked = Opening { target, opener: *opener, admin: admin.as_ref(), limit_checked: true, user: None };
            machine.open_lane(place, *channel, &asked)
        },
        since: 0, size: Small, page: None, protection: system::check_side(*channel, Side::Supplier), removes: None,
        stores: [], best_effort: None,
    }
    OpenOwnedLane { channel, target, opener, admin, owner, limit_checked, takes_over } => {
        run: {
            let user = Some(OpeningUser { name: owner, takes_over: *takes_over });
            let (opener, admin, limit_checked) = (*opener, admin.as_ref(), *limit_checked);
            machine.open_lane(place, *channel, &Opening { target, opener, admin, limit_checked, user })
        },
        since: 13, size: Small, page: None, protection: system::check_side(*channel, Side::Supplier), removes: None,
        stores: [], best_effort: None,
    }
    CloseLane { lane, epoch } => {
        run: machine.close_lane(*lane, *epoch),
        since: 16, size: Small, page: None, protection: Ok(()), removes: None, stores: [], best_effort: None,
    }
}

/// The arguments of a request to open a lane.
struct Opening<'a> {
    pub target: &'a LaneTarget,
    pub opener: Opener,
    pub admin: Option<&'a Name>,
    /// The leader has already checked `max_suppliers`.
    pub limit_checked: bool,
    /// The user who asks. `None` for root and member clusters, which may open any lane.
    pub user: Option<OpeningUser<'a>>,
}

/// A user who asks for a lane.
#[derive(Clone, Copy)]
struct OpeningUser<'a> {
    pub name: &'a Name,
    /// It may open lanes that are not its own.
    pub takes_over: bool,
}

impl Machine {
    fn open_lane(&mut self, place: LogPosition, channel: ChannelId, asked: &Opening) -> Answer {
        let found = self.channel(channel).ok_or_else(unknown_channel)?;
        super::job_history::check_not_attempts(found)?;
        if found.is_dead_letters() {
            return Err(Rejection::new(
                Code::NotAllowed,
                format!("channel '{}' takes dead letters, not publishes", found.name()),
            ));
        }
        match asked.target {
            LaneTarget::Fresh => self.new_lane(place, channel, None, asked),
            LaneTarget::Named(name) => match found.lane(name) {
                Some(lane) => self.reopen_lane(channel, lane, asked),
                None => self.new_lane(place, channel, Some(name), asked),
            },
            LaneTarget::Existing(lane) | LaneTarget::Reopened(lane) => {
                self.reopen_lane(channel, *lane, asked)
            }
        }
    }

    fn new_lane(
        &mut self,
        place: LogPosition,
        channel: ChannelId,
        name: Option<&Name>,
        asked: &Opening,
    ) -> Answer {
        let admin = asked.admin.cloned().unwrap_or_else(Name::default_admin);
        let id = LaneId { index: place.index, position: place.command };
        let mut lane = Lane::new(id, (channel, admin), name.cloned(), asked.opener, self.stamp);
        lane.owner = asked.user.map(|user| user.name.clone());
        self.make_room_for(&lane)?;
        self.check_lanes(channel, lane.admin(), asked.limit_checked)?;
        if let Some(channel) = self.channels.get_mut(&channel) {
            Arc::make_mut(channel).add_lane(id, name);
        }
        self.lane_counts.add(&lane);
        let reply = opened(&lane);
        self.lanes.insert(id, Arc::new(lane));
        Ok(reply)
    }

    fn has_room_for(&self, lane: &Lane) -> bool {
        let all = self.lanes.len();
        let is_reserved = !self.level.follows(OldRule::NoLanesAreReserved)
            && self.is_shared()
            && is_reserved_for_others(self.lane_counts.of_user(lane), all, limits::LANES_MAX);
        all < limits::LANES_MAX && !is_reserved
    }

    /// Refuses a new lane for which the cluster has no room, even after an eviction.
    fn make_room_for(&mut self, lane: &Lane) -> Result<(), Rejection> {
        if !self.has_room_for(lane) {
            self.evict_spare_lanes();
        }
        if self.has_room_for(lane) {
            return Ok(());
        }
        let all = self.lanes.len();
        let why = if all < limits::LANES_MAX {
            "and the rest is for users that have few"
        } else {
            "which is the limit"
        };
        let most = largest_share("user", self.lanes_by_user());
        let message = format!("the cluster has {all} lanes, {why}{most}");
        let hint = "reuse or close publishers; an unused lane makes room after an hour, or after a \
                    day if it has a name";
        Err(Rejection::new(Code::TooManyLanes, message).hint(hint))
    }

    /// At the cluster's lane limit, evicts spare lanes before their idle time is over, least
    /// recently used first. A program that publishes once and exits leaves such a lane each time.
    fn evict_spare_lanes(&mut self) {
        if self.stamp < self.no_spare_before {
            return;
        }
        // Publishes on best-effort lanes are not replicated, so their last use is unknown.
        let known = |lane: &&Arc<Lane>| !self.best_effort.contains(&lane.channel());
        let spare = self.lanes.values().filter(known).filter(|lane| lane.is_spare(self.stamp));
        let mut spare: Vec<_> = spare.map(|lane| (lane.last_used(), lane.id())).collect();
        spare.sort_unstable();
        let gone: Vec<LaneId> = spare.iter().take(limits::LANES_THINNED).map(|at| at.1).collect();
        self.forget_lanes(&gone);
        // No remaining lane can become spare before this time. An earlier scan would find nothing,
        // so replicas agree whether or not they cached it.
        let nameless = self.lanes.values().filter(|lane| lane.name().is_none());
        let nameless = nameless.filter(|lane| !self.best_effort.contains(&lane.channel()));
        let oldest = nameless.map(|lane| lane.last_used()).min().unwrap_or(self.stamp);
        self.no_spare_before = oldest.plus_millis(limits::LANE_SPARE_MS);
    }

    /// Refuses one more lane than a channel or a supplier admin may have.
    fn check_lanes(
        &self,
        id: ChannelId,
        admin: &Name,
        limit_checked: bool,
    ) -> Result<(), Rejection> {
        let channel = self.channel(id).ok_or_else(unknown_channel)?;
        let set = channel.admins.get(Side::Supplier, admin);
        let set = set.ok_or_else(|| unknown_admin(channel, Side::Supplier, admin))?;
        if limit_checked {
            return Ok(());
        }
        let check = |max: u64, what: String, lanes: usize| match max > 0 && lanes as u64 >= max {
            false => Ok(()),
            true => {
                let message = format!("{what} has {lanes} lanes of {max} (max_suppliers)");
                Err(Rejection::new(Code::TooManyLanes, message)
                    .hint("reuse named lanes, or raise max_suppliers there"))
            }
        };
        let max = channel.admission().max_suppliers;
        check(max, format!("channel '{}'", channel.name()), channel.lanes.len())?;
        match set.qos.value(QosKey::MAX_SUPPLIERS).unwrap_or_default().unsigned_abs() {
            0 => Ok(()),
            max => {
                let lanes = self.lanes_of(id).filter(|lane| lane.admin() == admin).count();
                check(max, format!("supplier admin '{admin}'"), lanes)
            }
        }
    }

    /// The effective QoS of a lane; refused if the lane or its admin is suspended.
    pub(in crate::machine) fn lane_qos(
        channel: &Channel,
        lane: &Lane,
    ) -> Result<LaneQos, Rejection> {
        let (unset, name) = (Admin::default(), lane.admin());
        let admin = channel.admins.written(Side::Supplier, name).unwrap_or(&unset);
        let suspended = |what: String| {
            Rejection::new(Code::Suspended, format!("{what} is suspended: it accepts no events"))
                .hint("no event is lost: send the events again after `resume`")
        };
        match (lane.is_suspended(), admin.suspended) {
            (true, _) => Err(suspended(label(lane))),
            (_, true) => Err(suspended(format!("supplier admin '{name}'"))),
            _ => Ok(LaneQos::new(lane.qos(), &admin.qos, channel.qos())),
        }
    }

    fn reopen_lane(&mut self, channel: ChannelId, id: LaneId, asked: &Opening) -> Answer {
        let opener = asked.opener;
        let lane = self.lanes.get_mut(&id).filter(|lane| lane.channel() == channel);
        let lane = lane.ok_or_else(unknown_lane)?;
        // This comes first, because the other refusals describe the lane.
        check_owner(lane, asked)?;
        if let Some(admin) = asked.admin.filter(|admin| *admin != lane.admin()) {
            let message = format!(
                "{} belongs to supplier admin '{}', not '{admin}'",
                label(lane),
                lane.admin()
            );
            return Err(Rejection::new(Code::LaneExists, message)
                .hint("open it without naming an admin, or choose another name"));
        }
        // The request came over a connection that the client has left. Nobody reads the answer, and
        // the same client now uses the lane.
        if lane.opener().overtakes(opener) {
            let message = "the same supplier has opened the lane again since this request";
            return Err(Rejection::new(Code::LaneFenced, message));
        }
        // An automatic reopen must not take the lane from another client.
        if matches!(asked.target, LaneTarget::Reopened(_)) && lane.opener().client != opener.client
        {
            return Err(fenced_by_other(lane));
        }
        let epoch = lane.epoch().checked_add(1).ok_or_else(|| {
            Rejection::new(Code::NotAllowed, format!("{} was opened too often", label(lane)))
                .hint("open another lane")
        })?;
        let lane = Arc::make_mut(lane);
        lane.reopen(epoch, opener, self.stamp);
        if let Some(user) = asked.user {
            self.lane_counts.remove(lane);
            lane.owner = Some(user.name.clone());
            self.lane_counts.add(lane);
        }
        if planted(Bug::LaneReopensOneBack) {
            lane.forget_last();
        }
        Ok(opened(lane))
    }

    fn skip_sequences(&mut self, id: LaneId, epoch: u32, through: u64) -> Answer {
        let lane = self.lanes.get_mut(&id).ok_or_else(unknown_lane)?;
        if epoch != lane.epoch() {
            return Err(fenced(lane, epoch));
        }
        if through == u64::MAX {
            return Err(Rejection::new(Code::BadRequest, "lane sequences end at 2^64 - 2"));
        }
        let lane = Arc::make_mut(lane);
        lane.skip(through);
        lane.last_used = self.stamp;
        Ok(Reply::Done)
    }

    fn close_lane(&mut self, id: LaneId, epoch: u32) -> Answer {
        if self.lane(id).is_some_and(|lane| lane.epoch() == epoch && lane.is_plain()) {
            self.forget_lanes(&[id]);
        }
        Ok(Reply::Done)
    }

    fn expire_lanes(&mut self, lanes: &[LaneId]) -> Answer {
        let now = self.stamp;
        let idle = |id: &&LaneId| self.lane(**id).is_some_and(|lane| lane.is_idle(now));
        let idle: Vec<LaneId> = lanes.iter().filter(idle).copied().collect();
        self.forget_lanes(&idle);
        Ok(Reply::Done)
    }

    /// Removes lanes. Their ids are never reused, so nobody can publish on them again.
    pub(super) fn forget_lanes(&mut self, gone: &[LaneId]) {
        for lane in gone.iter().filter_map(|id| self.lanes.remove(id)) {
            self.lane_counts.remove(&lane);
            if let Some(channel) = self.channels.get_mut(&lane.channel()) {
                Arc::make_mut(channel).remove_lane(lane.id(), lane.name());
            }
        }
    }
}

/// Refuses a user a lane that is not its own. An id does not even reveal that the lane exists.
fn check_owner(lane: &Lane, asked: &Opening) -> Result<(), Rejection> {
    if asked.user.is_none_or(|user| user.takes_over || lane.owner() == Some(user.name)) {
        return Ok(());
    }
    if !matches!(asked.target, LaneTarget::Named(_)) {
        return Err(unknown_lane());
    }
    let message = format!(
        "{} belongs to another user, and taking it over needs the right `manage`",
        label(lane)
    );
    Err(Rejection::new(Code::NotAllowed, message)
        .hint("choose another name for the lane, or ask an operator for that right on the channel"))
}

fn opened(lane: &Lane) -> Reply {
    let last_sequence = lane.next_sequence() - 1;
    let (lane, epoch, held_since) = (lane.id(), lane.epoch(), lane.held_since());
    Reply::LaneOpened { lane, epoch, held_since, last_sequence }
}

/// How messages name a lane: by its name, or else by the id that `proxy ls` shows.
pub(super) fn label(lane: &Lane) -> String {
    lane.name().map_or_else(|| format!("lane {}", lane.id()), |name| format!("lane '{name}'"))
}

fn fenced_by_other(lane: &Lane) -> Rejection {
    let message = format!("{} was opened by another supplier since", label(lane));
    Rejection::new(Code::LaneFenced, message)
        .hint("a lane has one user at a time; open it by name to take over")
}

pub(super) fn fenced(lane: &Lane, epoch: u32) -> Rejection {
    Rejection::new(
        Code::LaneFenced,
        format!("{} is at epoch {}, not {epoch}: it was opened again", label(lane), lane.epoch()),
    )
    .hint("a lane has one user at a time; open it again to take over")
}
