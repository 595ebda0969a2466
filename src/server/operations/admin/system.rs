//! The leader's side of `@system`: publishes the nodes' events, after its own election.

use serde_json::json;

use super::context::AdminContext;
use crate::core::access::{Need, Principal};
use crate::core::machine::{Command, Publish};
use crate::core::system::limits::{BATCH_MAX, DATA_BYTES_MAX};
use crate::core::system::{EventParts, Kind};
use crate::support::log::warn;
use crate::types::{ChannelId, Code, EventBytes, LaneId, Name, Rejection, Tenure};
use crate::wire::admin::{SystemEvent, SystemReport};

impl AdminContext {
    /// Whether this node's state has the channel.
    pub(crate) fn has_system_channel(&self) -> bool {
        self.replica().read(|machine| machine.system_channel().is_some())
    }

    /// Reports the channel, if it exists and `principal` may see it.
    pub(super) async fn system_report(&self, principal: &Principal) -> SystemReport {
        let (name, mut report) = (Name::system(), SystemReport::default());
        if principal.meets(Need::View(&name)) {
            report.system = self.channel(&name).await.ok();
        }
        report
    }

    /// Publishes events on the leader, and before them its election if that is not in the channel yet.
    /// The first call creates the channel, if the cluster is formed.
    pub(crate) async fn announce(&self, events: &[SystemEvent]) -> Result<(), Rejection> {
        if events.len() > BATCH_MAX {
            let message = format!("a node announces at most {BATCH_MAX} events at once");
            return Err(Rejection::new(Code::BadRequest, message));
        }
        if !self.has_system_channel() {
            self.check_formed()?;
        }
        let mut published = self.system_publisher().0.lock().await;
        let leadership = self.leadership();
        let not_leader = || Rejection::new(Code::NoLeader, "this node is no longer the leader");
        let tenure = leadership.tenure.ok_or_else(not_leader)?;
        let elected = (published.elected != Some(tenure))
            .then(|| self.elected(tenure, leadership.term, leadership.handed_over));
        let events: Vec<_> = elected.iter().chain(events).filter_map(|e| self.encode(e)).collect();
        if events.is_empty() {
            return Ok(());
        }
        let first_sequence = published.count + 1;
        published.count += events.len() as u64;
        self.execute(command(tenure, first_sequence, &events)).await?;
        published.elected = Some(tenure);
        Ok(())
    }

    fn elected(&self, tenure: Tenure, term: u64, handed_over: bool) -> SystemEvent {
        let (me, mut event) = (self.replica().member(), SystemEvent::default());
        (event.id, event.kind) = (format!("tenure-{tenure}"), Kind::LeaderElected.to_string());
        (event.subject, event.reporter) = (me.id.to_string(), Some(me.id));
        event.time = self.replica().wall();
        event.data = json!({
            "node": me.id, "addr": me.client_addr, "term": term, "tenure": tenure,
            "handed_over": handed_over,
        });
        event
    }

    /// An invalid event is logged and left out, so that it does not hold up the node's later ones.
    fn encode(&self, event: &SystemEvent) -> Option<EventBytes> {
        let SystemEvent { id, subject, data, .. } = event;
        let (cluster, time, reporter) = (self.cluster(), event.time, event.reporter);
        let encoded = match Kind::named(&event.kind) {
            None => Err("its type is unknown".to_string()),
            Some(_) if data.to_string().len() > DATA_BYTES_MAX => Err("it is too large".into()),
            Some(kind) => EventParts { cluster, id, kind, subject, time, reporter, data }.encode(),
        };
        encoded.inspect_err(|why| warn!(kind = event.kind, why, "an announcement is invalid")).ok()
    }
}

fn command(tenure: Tenure, first_sequence: u64, events: &[EventBytes]) -> Command {
    // The place of the command that began the tenure, which no real lane has.
    let lane = LaneId { index: tenure.0, position: 0 };
    Command::Announce(Publish::without_lane(ChannelId::SYSTEM, (lane, first_sequence), events))
}
