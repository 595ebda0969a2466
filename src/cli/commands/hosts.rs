//! `hosts`: lists, drains and forgets hosts.

use std::time::Duration;

use crate::args::{Common, Hosts};
use crate::server::reports::last_host_warning;
use crate::support::exit::{Exit, Failure};
use crate::support::{connect, output};
use crate::types::{HostState, advice, parse};
use crate::wire::admin::HostEntry;

/// Runs a `hosts` command.
pub async fn run(common: &Common, command: &Hosts) -> Result<Exit, Failure> {
    let admin = connect::admin(common)?;
    match command {
        Hosts::Ls { pool } => {
            let mut answer = admin.hosts().await?;
            answer.value.hosts.retain(|host| pool.is_none() || host.pool == *pool);
            output::result(common.output, &answer, |answer| table(&answer.value.hosts));
            if common.output == output::Format::Table {
                answer
                    .value
                    .warnings
                    .iter()
                    .for_each(|warning| output::warn(&warning.message, &warning.hint));
            }
        }
        Hosts::Drain { name } => {
            output::result(common.output, &admin.drain_host(name).await?, |_| {
                format!("{name} is drained: its weight is 0 until {}", advice!(hosts_resume, name))
            });
            // The drain is made, so it is no error if the list fails.
            if let Ok(list) = admin.hosts().await
                && let Some((message, hint)) = last_host_warning(&list.value.hosts, name)
            {
                output::warn(&message, &hint);
            }
        }
        Hosts::Resume { name } => {
            output::result(common.output, &admin.resume_host(name).await?, |answer| {
                let HostEntry { state, weight, .. } = &answer.value;
                format!("{name} is not drained: it is {state}, with the weight {weight}")
            });
        }
        Hosts::Forget { name } => {
            output::result(common.output, &admin.forget_host(name).await?, |_| {
                format!("forgot {name}; if its agent runs, it joins again")
            });
        }
    }
    Ok(Exit::Ok)
}

fn table(hosts: &[HostEntry]) -> String {
    if hosts.is_empty() {
        return concat!("no hosts; a host joins a pool by running ", advice!(agent)).into();
    }
    let mut table =
        output::table(&["host", "pool", "state", "weight", "cpu", "memory", "disk", "report age"]);
    hosts.iter().for_each(|host| table.add_row(row(host)));
    let column = |cell: fn(&HostEntry) -> Option<&str>| hosts.iter().map(cell).collect::<Vec<_>>();
    table.add_optional_column("service", &column(|host| host.service.as_deref()));
    table.add_optional_column("reason", &column(|host| host.reason.as_deref()));
    table.to_string()
}

fn row(host: &HostEntry) -> [String; 8] {
    let percent = |value: Option<u8>| value.map_or("-".into(), |value| format!("{value}%"));
    let state = match host.state {
        HostState::Down if host.drained => "down, drained".into(),
        HostState::Down if host.held_weight.is_some() => "down, held".into(),
        state => state.to_string(),
    };
    let age = match host.age_ms {
        ..10_000 => format!("{:.1}s", host.age_ms as f64 / 1000.0),
        ms => parse::format_duration(Duration::from_secs(ms / 1000)),
    };
    [
        host.name.to_string(),
        host.pool.as_ref().map_or("-".into(), ToString::to_string),
        state,
        host.weight.to_string(),
        percent(host.load.cpu),
        percent(host.load.memory),
        percent(host.load.disk),
        age,
    ]
}
