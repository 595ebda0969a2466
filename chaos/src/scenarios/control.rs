//! Reconfigures consumers on real nodes, through the admin service of any member that answers.

use std::time::Duration;

use aqueduct::client::AdminError;
use aqueduct::types::{Code, Name, Rejection, Side};
use aqueduct::wire::admin::{self, Target};

use super::probe::AdminProbe;
use crate::history::{Cut, Definition, Outcome, Predicate};
use crate::testbed::Admin;
use crate::workloads::{Control, Probe, changes};

/// How long one change may take.
const CHANGE_WITHIN: Duration = Duration::from_secs(5);

impl Control for AdminProbe {
    async fn redefine(&self, channel: &str, consumer: &str, to: &Definition) -> Outcome<Cut> {
        // Rotating through the members eventually skips those that are down.
        let nodes = self.nodes();
        let turn = self.turn();
        let via =
            nodes.get(turn % nodes.len().max(1)).and_then(|via| self.admin(*via, CHANGE_WITHIN));
        let Some(client) = via else { return Outcome::Fail("unreachable".into()) };
        match tokio::time::timeout(2 * CHANGE_WITHIN, change(&client, channel, consumer, to)).await
        {
            Ok(Ok(cut)) => Outcome::Ok(cut),
            Ok(Err(AdminError::Refused(refused))) if refused.code != Code::TenureLost => {
                Outcome::Fail(refused.code.to_string())
            }
            Ok(Err(error)) => Outcome::Unknown(error.to_string()),
            Err(_) => Outcome::Unknown("no answer in time".into()),
        }
    }
}

async fn change(
    client: &Admin,
    channel: &str,
    consumer: &str,
    to: &Definition,
) -> Result<Cut, AdminError> {
    let client = client.accepting_losses();
    let target = target(channel, consumer, to).map_err(AdminError::Refused)?;
    let (tenure, admin::Cut { index, .. }) = match to {
        Definition::Qos(wish) => {
            let changes = changes(wish).map_err(AdminError::Refused)?;
            let (answer, cut) = client.change_qos(&target, &changes).await?;
            (answer.tenure.0, cut)
        }
        Definition::Filter(filter) | Definition::AdminFilter(filter) => {
            let filter = filter.as_ref().map(Predicate::to_string);
            let answer = client.set_filter(&target, filter.as_deref()).await?;
            (answer.tenure.0, answer.value.cut)
        }
        Definition::Suspended(suspended) => {
            let answer = client.suspend(&target, *suspended).await?;
            (answer.tenure.0, answer.value.cut)
        }
    };
    // A tenure that began after the index is not the tenure of that index.
    Ok(Cut { index, tenure: if tenure <= index { tenure } else { 0 } })
}

fn target(channel: &str, consumer: &str, to: &Definition) -> Result<Target, Rejection> {
    let name =
        |text: &str| Name::new(text).map_err(|e| Rejection::new(Code::BadRequest, e.to_string()));
    let channel = name(channel)?;
    Ok(match to {
        Definition::AdminFilter(_) => {
            Target::Admin { channel, side: Side::Consumer, admin: Name::default_admin() }
        }
        _ => Target::Proxy { channel, proxy: name(consumer)? },
    })
}
