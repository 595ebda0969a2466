//! Adds the id, type and key of their events to a list of dead letters.

use std::collections::BTreeMap;

use serde::Serialize;
use utoipa::ToSchema;

use crate::client::{AdminClient, AdminError};
use crate::transport::Network;
use crate::types::{EventIdentity, Seq, limits};
use crate::wire::admin::{
    Answer, DeadLetterLedger, DeadLetterList, DeadLetterReport, DeadLettersFound,
};

/// Dead letters, oldest first.
#[derive(Serialize, ToSchema)]
pub struct IdentifiedLetters {
    /// How many dead letters match, on all pages. Absent if the request has `count=false`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub matched: Option<u64>,
    #[serde(flatten)]
    pub ledger: DeadLetterLedger,
    pub letters: Vec<IdentifiedLetter>,
}

/// A dead letter with the id, type and key of its event.
#[derive(Serialize, ToSchema)]
pub struct IdentifiedLetter {
    #[serde(flatten)]
    pub letter: DeadLetterReport,
    #[serde(flatten)]
    pub identity: EventIdentity,
}

/// Reads the identities of these dead letters.
pub async fn identify_letters(
    admin: &AdminClient<Network>,
    found: Answer<DeadLettersFound>,
) -> Result<Answer<IdentifiedLetters>, AdminError> {
    let Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value } = found;
    let DeadLetterList { ledger, letters, .. } = value.list;
    let mut identities = BTreeMap::<Seq, EventIdentity>::new();
    for part in letters.chunks(limits::JOBS_PER_REQUEST_MAX as usize) {
        let mut seqs: Vec<Seq> = part.iter().map(|letter| letter.seq).collect();
        while !seqs.is_empty() {
            let page = admin.identities(&ledger.dead_channel, seqs.clone()).await?.value;
            seqs.retain(|seq| page.next.is_some_and(|next| *seq >= next));
            identities.extend(page.events);
        }
    }
    let letters = letters.into_iter().map(|letter| IdentifiedLetter {
        identity: identities.remove(&letter.seq).unwrap_or_default(),
        letter,
    });
    let value =
        IdentifiedLetters { matched: Some(value.matched), ledger, letters: letters.collect() };
    Ok(Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value })
}
