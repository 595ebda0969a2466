//! `keys get`: prints the events of one key.

use super::events::Printer;
use super::events::pages::warn_lost;
use super::receive::say;
use crate::args::{Common, Format, Keys, KeysGet};
use crate::support::connect;
use crate::support::exit::{Exit, Failure};
use crate::wire::admin::{KeyGaps, KeyQuery};

/// Runs a `keys` command.
pub async fn run(common: &Common, Keys::Get(flags): &Keys) -> Result<Exit, Failure> {
    let KeysGet { channel, max, .. } = flags;
    let admin = connect::admin(common)?;
    let printer = Printer { common, flags: &flags.format, channel, single: *max == Some(1) };
    let mut query = KeyQuery::new(&flags.key);
    query.from = flags.from;
    query.max = *max;
    let mut gaps = KeyGaps::starting_at(flags.from);
    let (version, rest) = loop {
        let answer = admin.key_events(channel, &query).await?.value;
        let next = query.after(&answer);
        for range in answer.page.lost.iter() {
            warn_lost(range);
        }
        gaps.note(&answer.page);
        let end = (answer.version, answer.page.next..answer.page.end);
        if !printer.print(answer.page)? {
            return Ok(Exit::Ok);
        }
        match next {
            Some(next) => query = next,
            None => break end,
        }
    };
    if !rest.is_empty() {
        let from = rest.start;
        say(format_args!(
            "note: stopped at --max, and the key has version {version}; continue with --from {from}"
        ));
    }
    // As in `events ls`, a repeat would not help, so it is no refusal.
    gaps.check(channel)
        .map_err(|why| Failure::from(anyhow::anyhow!(why.message)).hint(why.hint))?;
    if rest.is_empty() && version == 0 {
        say(format_args!(
            "note: channel '{channel}' retains no event of this key, so its version is 0"
        ));
    } else if rest.is_empty() && common.output == Format::Table {
        say(format_args!("note: the key has version {version}"));
    }
    Ok(Exit::Ok)
}
