//! Reads a channel's retained events page by page, and notes on stderr what is left out.

use crate::args::Common;
use crate::commands::receive::say;
use crate::server::reports::unreadable_event;
use crate::support::connect::Admin;
use crate::support::exit::Failure;
use crate::support::{connect, output};
use crate::types::{FilterErrors, Name, Start};
use crate::wire::admin::{EventPage, EventQuery, UnreadableEvent};

/// The pages of one query. It covers the events that exist at its first page.
pub struct Pages {
    admin: Admin,
    channel: Name,
    /// The query for the next page.
    query: Option<EventQuery>,
    is_of_subjects: bool,
    /// The first event that could not be read.
    unreadable: Option<UnreadableEvent>,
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
            unreadable: None,
            filter_errors,
        })
    }

    /// Selects only the last event of each subject, up to the newest at the last page.
    pub fn of_subjects(self) -> Pages {
        Pages { is_of_subjects: true, ..self }
    }

    /// The next page, which may be empty; `None` after the last one, or a failure if events could not be read.
    pub async fn next(&mut self) -> Result<Option<EventPage>, Failure> {
        let Some(query) = self.query.take() else {
            return self
                .unreadable
                .take()
                .map_or(Ok(None), |event| Err(unreadable_event(&self.channel, &event).into()));
        };
        let page = if self.is_of_subjects {
            self.admin.subjects(&self.channel, &query).await?.value
        } else {
            self.admin.events(&self.channel, &query).await?.value
        };
        // What a proxy has pending is always retained.
        if let (Start::Seq(from), None) = (query.from, &query.proxy)
            && !self.is_of_subjects
            && from.max(1) < page.first_retained
        {
            let first = page.first_retained;
            say(format_args!("note: the events before sequence {first} are no longer retained"));
        }
        page.unreadable.iter().for_each(warn_unreadable);
        self.unreadable = self.unreadable.take().or_else(|| page.unreadable.first().cloned());
        let errors = &mut self.filter_errors;
        errors.count = errors.count.saturating_add(page.filter_errors.count);
        errors.latest = page.filter_errors.latest.clone().or(errors.latest.take());
        self.query = query.after(&page);
        Ok(Some(page))
    }
}

/// Warns that an event was left out because it cannot be read.
pub fn warn_unreadable(event: &UnreadableEvent) {
    let (seq, reason) = (event.seq, output::escape(&event.reason));
    say(format_args!("warning: event {seq} is left out, because it cannot be read: {reason}"));
}
