//! Reads a channel's retained events page by page, and notes on stderr what is left out.

use crate::args::Common;
use crate::commands::receive::say;
use crate::server::reports::unreadable_event;
use crate::support::connect::Admin;
use crate::support::exit::Failure;
use crate::support::{connect, output};
use crate::types::{FilterErrors, Name, Seq, SeqRange, Start};
use crate::wire::admin::{EventPage, EventQuery, UnreadableEvent};

/// The pages of one query. It covers the events that exist at its first page.
pub struct Pages {
    admin: Admin,
    channel: Name,
    /// The query for the next page.
    query: Option<EventQuery>,
    is_of_subjects: bool,
    /// The error for the first events that are left out.
    failure: Option<Failure>,
    /// Whether the next page began within the history, when the last one was read.
    is_in_history: bool,
    /// The errors of the query's filter on all pages so far.
    pub filter_errors: FilterErrors,
}

impl Pages {
    /// Prepares the query; nothing is requested yet.
    pub fn new(common: &Common, channel: &Name, query: EventQuery) -> Result<Pages, Failure> {
        let (admin, filter_errors) = (connect::admin(common)?, FilterErrors::default());
        Ok(Pages {
            admin,
            channel: channel.clone(),
            query: Some(query),
            is_of_subjects: false,
            failure: None,
            is_in_history: false,
            filter_errors,
        })
    }

    /// Selects only the last event of each subject, up to the newest at the last page.
    pub fn of_subjects(self) -> Pages {
        Pages { is_of_subjects: true, ..self }
    }

    /// The next page, which may be empty; `None` after the last one, or a failure if events were left out.
    pub async fn next(&mut self) -> Result<Option<EventPage>, Failure> {
        let Some(query) = self.query.take() else {
            return self.failure.take().map_or(Ok(None), Err);
        };
        let page = if self.is_of_subjects {
            self.admin.subjects(&self.channel, &query).await?.value
        } else {
            self.admin.events(&self.channel, &query).await?.value
        };
        // What a proxy has pending is always retained.
        if let (Start::Seq(from), None) = (query.from, &query.proxy)
            && !self.is_of_subjects
        {
            self.check_start(from, &page).await?;
        }
        self.is_in_history = page.history_start.is_some_and(|start| start <= page.next);
        for event in &page.unreadable {
            warn_unreadable(event);
            self.failure.get_or_insert_with(|| unreadable_event(&self.channel, event).into());
        }
        for range in page.lost.iter() {
            warn_lost(range);
            self.failure.get_or_insert_with(|| missing_events(&self.channel, range));
        }
        let errors = &mut self.filter_errors;
        errors.count = errors.count.saturating_add(page.filter_errors.count);
        errors.latest = page.filter_errors.latest.clone().or(errors.latest.take());
        self.query = query.after(&page);
        Ok(Some(page))
    }

    /// Notes the events at the start of a page that are gone. It is a failure if they have left the history
    /// since the page before.
    async fn check_start(&mut self, from: Seq, page: &EventPage) -> Result<(), Failure> {
        if from.max(1) < page.first_retained {
            let first = page.first_retained;
            say(format_args!("note: the events before sequence {first} are no longer retained"));
        }
        if self.is_in_history && page.history_start > Some(from) && self.failure.is_none() {
            // A proxy may still wait for them.
            let mut query = EventQuery::default();
            query.from = Start::Seq(from);
            query.end = Some(page.end);
            query.max = Some(0);
            let next = self.admin.events(&self.channel, &query).await?.value.next;
            let gone = SeqRange { first: from, last: next.saturating_sub(1) };
            self.failure = (!gone.is_empty()).then(|| missing_events(&self.channel, gone));
        }
        Ok(())
    }
}

/// The failure of a command whose output has a gap.
pub fn missing_events(channel: &Name, SeqRange { first, last }: SeqRange) -> Failure {
    Failure::from(anyhow::anyhow!("the output lacks events {first} to {last} of channel {channel}"))
        .hint(
            "this is its first gap. They were damaged, or have left the history meanwhile; \
             see docs/operate/damage.md",
        )
}

/// Warns that events were left out because they were given up.
pub fn warn_lost(SeqRange { first, last }: SeqRange) {
    say(format_args!("warning: events {first} to {last} were given up as lost"));
}

/// Warns that an event was left out because it cannot be read.
pub fn warn_unreadable(event: &UnreadableEvent) {
    let (seq, reason) = (event.seq, output::escape(&event.reason));
    say(format_args!("warning: event {seq} is left out, because it cannot be read: {reason}"));
}
