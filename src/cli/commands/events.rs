//! `events`: prints retained events as `sub` does, without consuming them.

mod erase;
mod lost;
pub mod pages;

use std::io::Write;

use aqueduct_pure::filter::Origin;

use self::pages::Pages;
use super::filter::report::errors_text;
use super::receive::{OutputFormat, say};
use crate::args::{Common, EventOutput, EventSelection, Events, EventsLs, EventsShow, Format};
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, expression, output};
use crate::types::{Name, Seq, Start, advice};
use crate::wire::admin::{EventPage, EventQuery};

/// Runs an `events` command.
pub async fn run(common: &Common, command: &Events) -> Result<Exit, Failure> {
    match command {
        Events::Ls(flags) => list(common, flags).await?,
        Events::Show(flags) => show(common, flags).await?,
        Events::Erase(flags) => erase::run(common, flags).await?,
        Events::GiveUpLost(flags) => lost::give_up(common, flags).await?,
    }
    Ok(Exit::Ok)
}

async fn list(common: &Common, flags: &EventsLs) -> Result<(), Failure> {
    let EventsLs { channel, max, .. } = flags;
    let mut query = query(&flags.selection, flags.from)?;
    if flags.for_rescue {
        super::rescue::save(common, channel, query).await?;
        if flags.selection.proxy.is_some() {
            lost::warn_of_holes(common, channel, flags.from).await?;
        }
        return Ok(());
    }
    query.max = Some(*max);
    let printer = Printer { common, flags: &flags.format, channel, single: *max == 1 };
    printer.print_all(Pages::new(common, channel, query)?, *max).await
}

async fn show(common: &Common, flags: &EventsShow) -> Result<(), Failure> {
    let EventsShow { channel, seq, .. } = flags;
    let mut query = query(&flags.selection, Start::Seq(*seq))?;
    query.end = Some(seq.saturating_add(1));
    let admin = connect::admin(common)?;
    let page = admin.events(channel, &query).await?.value;
    if page.events.is_empty() {
        // This refusal says why the event is not there.
        admin.event(channel, *seq).await?;
        return Err(not_selected(channel, *seq, &page));
    }
    Printer { common, flags: &flags.format, channel, single: true }.print(page).map(drop)
}

fn not_selected(channel: &Name, seq: Seq, page: &EventPage) -> Failure {
    let why = match &page.filter_errors.latest {
        Some(error) => format!("the filter fails for it: {}", error.message),
        None => "--proxy, --type or --filter excludes it".into(),
    };
    Failure::from(anyhow::anyhow!("event {seq} is retained, but {why}"))
        .hint(format!("leave the option out, or run {}", advice!(explain_event, channel, seq)))
}

fn query(selection: &EventSelection, from: Start) -> Result<EventQuery, Failure> {
    let EventSelection { proxy, types, filter } = selection;
    expression::check(filter.as_deref())?;
    let mut query = EventQuery::default();
    (query.from, query.proxy) = (from, proxy.clone());
    (query.types, query.filter) = (types.clone(), filter.clone());
    Ok(query)
}

/// Prints events in the format that the flags select.
pub(super) struct Printer<'a> {
    pub common: &'a Common,
    pub flags: &'a EventOutput,
    pub channel: &'a Name,
    /// At most one event will be printed.
    pub single: bool,
}

impl Printer<'_> {
    /// Prints the pages of a query for `max` events, and notes on stderr what is left out.
    pub async fn print_all(&self, mut pages: Pages, max: u64) -> Result<(), Failure> {
        let channel = self.channel;
        let (mut listed, mut rest) = (0, 0..0);
        while let Some(page) = pages.next().await? {
            (listed, rest) = (listed + page.events.len(), page.next..page.end);
            if !self.print(page)? {
                return Ok(());
            }
        }
        if pages.filter_errors.count > 0 {
            let errors = errors_text(&pages.filter_errors);
            say(format_args!(
                "warning: the filter failed for {errors}; such events are not listed"
            ));
        }
        if !rest.is_empty() {
            say(format_args!(
                "note: stopped at --max {max}, and the channel goes on to sequence {}; continue with \
                 --from {}",
                rest.end - 1,
                rest.start
            ));
        } else if listed == 0 {
            say(format_args!("note: channel '{channel}' retains no such events"));
        }
        Ok(())
    }

    /// Returns whether stdout still has a reader.
    pub fn print(&self, page: EventPage) -> Result<bool, Failure> {
        let format = match self.common.output {
            _ if self.flags.raw => OutputFormat::Raw { line_end: !self.single },
            _ if self.flags.cloud_events => OutputFormat::CloudEvents {
                origin: Origin::restored(
                    page.cluster_id,
                    self.channel,
                    page.channel_id,
                    &page.predecessors,
                ),
            },
            Format::Table => OutputFormat::Text,
            Format::Json | Format::Jsonl => OutputFormat::Json,
        };
        let mut bytes = Vec::new();
        for event in page.events {
            let replay_of = event.replay_of;
            bytes.extend(format.render(self.channel, &event.into_delivery(), None, replay_of)?);
        }
        let mut stdout = std::io::stdout();
        Ok(output::is_still_read(stdout.write_all(&bytes).and_then(|()| stdout.flush()))?)
    }
}
