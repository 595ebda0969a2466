//! Finds dead letters by proxy and reason, and an event by its id.

use super::unreadable_event;
use crate::client::{AdminClient, AdminError};
use crate::transport::Network;
use crate::types::{Code, Name, Rejection, Seq, limits};
use crate::wire::admin::{Answer, DeadLetterFilter, DeadLettersFound, EventQuery, ExplainReport};

/// The most events with one id that are looked for.
const SAME_ID_MAX: u64 = 20;

/// One page of the dead letters that match. Without conditions, the ledger gives their number.
pub async fn find_letters(
    admin: &AdminClient<Network>,
    channel: &Name,
    filter: &DeadLetterFilter,
    from: Seq,
    limit: u32,
) -> Result<Answer<DeadLettersFound>, AdminError> {
    if !filter.is_empty() {
        return admin.find_letters(channel, filter, from, limit).await;
    }
    let Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value } =
        admin.dead_letters(channel, from, limit).await?;
    let value = DeadLettersFound::new(value.ledger.kept, value);
    Ok(Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value })
}

/// Explains the first retained event with this CloudEvents id, or else the event of such a dead letter.
pub async fn explain_by_id(
    admin: &AdminClient<Network>,
    channel: &Name,
    id: &str,
    proxy: Option<&Name>,
) -> Result<Answer<ExplainReport>, AdminError> {
    let mut seqs: Vec<Seq> =
        with_id(admin, channel, id).await?.iter().map(|found| found.0).collect();
    let has_letters =
        !channel.is_system() && !channel.as_str().ends_with(limits::DEAD_LETTER_SUFFIX);
    if seqs.is_empty() && has_letters {
        let letters = match with_id(admin, &channel.dead_letter(), id).await {
            Err(AdminError::Refused(why)) if why.code == Code::UnknownChannel => Vec::new(),
            found => found?,
        };
        // For a filter, a letter without an id has its own sequence as one.
        let letters = letters.into_iter().filter(|(seq, _)| seq.to_string() != id);
        seqs.extend(letters.filter_map(|(_, origin)| origin));
        seqs.sort_unstable();
        seqs.dedup();
    }
    let Some((first, others)) = seqs.split_first() else {
        let message = format!("channel '{channel}' retains no event with the id {id:?}");
        let hint = "it was never accepted, or it is settled and has left the history; \
                    its sequence can still be explained";
        return Err(AdminError::Refused(Rejection::new(Code::BadRequest, message).hint(hint)));
    };
    let mut answer = admin.explain(channel, Some(*first), proxy).await?;
    if !others.is_empty() {
        let others: Vec<String> = others.iter().map(Seq::to_string).collect();
        answer.value.summary += &format!(" Later events with this id: {}.", others.join(", "));
    }
    Ok(answer)
}

/// The filter that selects the events with this CloudEvents id.
pub(crate) fn id_filter(id: &str) -> String {
    // A text of the filter language cannot have a backslash before its own kind of quote.
    let quote = if id.contains("\\'") { "\"" } else { "'" };
    format!("id = {quote}{}{quote}", id.replace(quote, &quote.repeat(2)))
}

/// The id that [`id_filter`] has made this filter of, unless it has a backslash.
pub(crate) fn id_of_filter(filter: &str) -> Option<String> {
    let id = filter.strip_prefix("id = '")?.strip_suffix('\'')?.replace("''", "'");
    (!id.contains('\\') && id_filter(&id) == filter).then_some(id)
}

/// The sequences of the events with this id, each with its original one if it is a dead letter.
async fn with_id(
    admin: &AdminClient<Network>,
    channel: &Name,
    id: &str,
) -> Result<Vec<(Seq, Option<Seq>)>, AdminError> {
    let mut query = EventQuery::default();
    query.filter = Some(id_filter(id));
    query.max = Some(SAME_ID_MAX);
    let mut next = Some(query);
    let mut found = Vec::new();
    while let Some(query) = next {
        let page = admin.events(channel, &query).await?.value;
        next = query.after(&page);
        // A damaged event may be the first one with this id.
        if let Some(damaged) = page.unreadable.first().filter(|_| found.is_empty())
            && page.events.first().is_none_or(|event| damaged.seq < event.seq)
        {
            return Err(AdminError::Refused(unreadable_event(channel, damaged)));
        }
        for event in page.events {
            found.push((event.seq, event.dead_letter.map(|letter| letter.seq)));
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_filter_of_one_id_gives_that_id() {
        for id in ["A-17", "it's", "a' OR id = 'b"] {
            assert_eq!(id_of_filter(&id_filter(id)).as_deref(), Some(id));
        }
        for filter in ["id = 'a' OR id = 'b'", r"id = 'a\'b'", "subject = 'a'", "id = '"] {
            assert_eq!(id_of_filter(filter), None, "{filter}");
        }
    }
}
