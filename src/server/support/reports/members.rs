//! Lists the members, with what each says about itself.

use crate::client::{AdminClient, AdminError};
use crate::transport::Network;
use crate::wire::admin::{Answer, Members, Role};

/// The members of the configuration. One that is stopped or does not answer has the role `down`.
pub async fn members_now(admin: &AdminClient<Network>) -> Result<Answer<Members>, AdminError> {
    let mut answer = admin.cluster().await?;
    let nodes = admin.nodes().await?.value.nodes;
    for member in &mut answer.value.members {
        if nodes.iter().any(|node| (node.report.id, node.report.role) == (member.id, Role::Down)) {
            member.role = Role::Down;
        }
    }
    Ok(answer)
}
