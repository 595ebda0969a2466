//! `subjects`: lists, reads, awaits and cancels the events of subjects.

use std::time::Duration;

use super::events::Printer;
use super::events::pages::Pages;
use crate::args::{Common, SubjectName, Subjects, SubjectsGet, SubjectsLs};
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, expression, output};
use crate::types::advice;
use crate::wire::admin::{EventQuery, SubjectCancelled};

/// Runs a `subjects` command.
pub async fn run(common: &Common, command: &Subjects) -> Result<Exit, Failure> {
    match command {
        Subjects::Ls(flags) => list(common, flags).await?,
        Subjects::Get(flags) => get(common, flags).await?,
        Subjects::Cancel(flags) => {
            let SubjectName { channel, subject } = &flags.of;
            let admin = connect::admin(common)?;
            let answer = if flags.pending {
                admin.cancel_pending(channel, subject).await?
            } else {
                admin.cancel_subject(channel, subject).await?
            };
            output::result(common.output, &answer, |answer| {
                cancelled_text(&answer.value, flags.pending)
            });
        }
    }
    Ok(Exit::Ok)
}

async fn list(common: &Common, flags: &SubjectsLs) -> Result<(), Failure> {
    let SubjectsLs { channel, max, .. } = flags;
    expression::check(flags.filter.as_deref())?;
    let mut query = EventQuery::default();
    query.from = flags.from;
    query.max = Some(*max);
    query.types = flags.types.clone();
    query.filter = flags.filter.clone();
    let printer = Printer { common, flags: &flags.format, channel, single: *max == 1 };
    printer.print_all(Pages::new(common, channel, query)?.of_subjects(), *max).await
}

async fn get(common: &Common, flags: &SubjectsGet) -> Result<(), Failure> {
    let SubjectName { channel, subject } = &flags.of;
    let wait = Duration::try_from_secs_f64(flags.wait).unwrap_or(Duration::MAX);
    let admin = connect::admin(common)?;
    let page = admin.subject_page(channel, subject, flags.after.unwrap_or(0), wait).await?;
    if page.events.is_empty() {
        let which = flags.after.map(|seq| format!(" after sequence {seq}")).unwrap_or_default();
        let error = anyhow::anyhow!("channel '{channel}' has no event of this subject{which}");
        let failure = Failure { code: "not_found".into(), ..Failure::from(error) };
        return Err(failure
            .hint(format!("--wait waits for one; {} lists all", advice!(subjects_ls, channel))));
    }
    Printer { common, flags: &flags.format, channel, single: true }.print(page).map(drop)
}

fn cancelled_text(result: &SubjectCancelled, pending: bool) -> String {
    let mut text = match result.cancelled {
        Some(seq) if result.may_have_been_delivered => {
            format!("cancelled event {seq}, but it may have been delivered already")
        }
        Some(seq) => format!("cancelled event {seq}"),
        None if pending => "the subject has no event to cancel".into(),
        None => "the subject has no delayed event to cancel".into(),
    };
    if let Some(seq) = result.forgotten {
        text += &format!("\nevent {seq} is no longer kept as the subject's last");
    }
    if !result.pending.is_empty() {
        let events: Vec<String> = result.pending.iter().map(u64::to_string).collect();
        let note =
            if pending { "a running job may finish" } else { "--pending also cancels due events" };
        text += &format!("\nstill pending: {} ({note})", events.join(", "));
    }
    text
}
