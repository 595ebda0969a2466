//! Implements `Control` for a simulated cluster by proposing directly on the leader, without the
//! admin service.

use std::time::Duration;

use aqueduct::types::{Code, Name, Rejection, Side};
use aqueduct::unstable::consensus::{ProposeError, Replica};
use aqueduct::unstable::intake::SourceId;
use aqueduct::unstable::machine::{Command, Machine, Reply, Target};

use super::cluster::Cluster;
use super::env::{SimEnv, now};
use super::executor;
use crate::history::{Cut, Definition, Outcome, Predicate};
use crate::workloads::{Control, changes};

/// How long an answer may take.
const ANSWER_MAX: Duration = Duration::from_secs(3);
/// Pause before a leader is asked again.
const AGAIN: Duration = Duration::from_millis(20);

impl Cluster {
    /// Proposes a command on the current leader, retrying until it is answered.
    ///
    /// # Errors
    /// The cluster's refusal, or the last failure if there is no answer within `longest`.
    pub async fn propose_until_answered(
        &self,
        command: Command,
        longest: Duration,
    ) -> Result<Reply, Rejection> {
        let deadline = now() + longest;
        let mut last = Rejection::new(Code::NoLeader, "nobody leads");
        while now() < deadline {
            if let Some(leader) = self.leader().and_then(|leader| self.replica(leader)) {
                let answer = tokio::select! { biased;
                    answer = leader.execute(SourceId::Admin.into(), command.clone()) => answer,
                    () = executor::sleep(ANSWER_MAX) => continue,
                };
                match answer {
                    Ok(Reply::Rejected(rejection)) => return Err(rejection),
                    Ok(reply) => return Ok(reply),
                    Err(error) => last = error.into(),
                }
            }
            executor::sleep(AGAIN).await;
        }
        Err(last)
    }
}

impl Control for Cluster {
    async fn redefine(&self, channel: &str, consumer: &str, to: &Definition) -> Outcome<Cut> {
        let leader = self.leader().and_then(|leader| self.replica(leader));
        let Some(replica) = leader else { return Outcome::Fail("no_leader".into()) };
        let serves = || replica.leadership().peek().tenure.map_or(0, |tenure| tenure.0);
        let tenure = serves();
        let command = match command(&replica, channel, consumer, to) {
            Ok(command) => command,
            Err(rejection) => return Outcome::Fail(rejection.code.to_string()),
        };
        let answer = tokio::select! { biased;
            answer = replica.execute(SourceId::Admin.into(), command) => answer,
            () = executor::sleep(ANSWER_MAX) => return Outcome::Unknown("no answer".into()),
        };
        match answer {
            // An entry of another tenure would have been refused.
            Ok(Reply::Changed { index, .. }) => {
                Outcome::Ok(Cut { index, tenure: if serves() == tenure { tenure } else { 0 } })
            }
            Ok(Reply::Rejected(rejection)) => Outcome::Fail(rejection.code.to_string()),
            Ok(other) => Outcome::Unknown(format!("an answer to something else: {other:?}")),
            Err(error) => refused(error),
        }
    }
}

fn refused(error: ProposeError) -> Outcome<Cut> {
    let certain = !matches!(error, ProposeError::TenureLost | ProposeError::Storage(_));
    let code = Rejection::from(error).code.to_string();
    if certain { Outcome::Fail(code) } else { Outcome::Unknown(code) }
}

fn command(
    replica: &Replica<SimEnv>,
    channel: &str,
    consumer: &str,
    to: &Definition,
) -> Result<Command, Rejection> {
    let target = replica.read(|machine| target(machine, channel, consumer, to));
    let target = target.ok_or_else(|| Rejection::new(Code::UnknownProxy, consumer))?;
    Ok(match to {
        Definition::Qos(wish) => Command::ChangeQos { target, settings: changes(wish)? },
        Definition::Suspended(suspended) => Command::Suspend { target, suspended: *suspended },
        Definition::Filter(filter) | Definition::AdminFilter(filter) => {
            Command::SetFilter { target, filter: filter.as_ref().map(Predicate::to_string) }
        }
    })
}

fn target(machine: &Machine, channel: &str, consumer: &str, to: &Definition) -> Option<Target> {
    let channel = machine.channel_by_name(&Name::new(channel).ok()?)?;
    let proxy = channel.proxy(&Name::new(consumer).ok()?)?;
    Some(match to {
        Definition::AdminFilter(_) => {
            Target::Admin(channel.id(), Side::Consumer, machine.proxy(proxy)?.admin().clone())
        }
        _ => Target::Proxy(proxy),
    })
}
