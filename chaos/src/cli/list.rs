//! The `list` command.

use anyhow::Result;
use serde::Serialize;

use super::Output;
use crate::{global, print, scenarios};

/// One scenario, as listed.
#[derive(Debug, Serialize)]
struct Listed {
    name: &'static str,
    guards: &'static str,
    nodes: usize,
    seconds: u64,
    smoke: bool,
    needs: String,
}

/// Prints all scenarios.
pub fn list(output: Output) -> Result<u8> {
    let listed: Vec<Listed> = scenarios::all()
        .map(|scenario| Listed {
            name: scenario.name,
            guards: scenario.guards,
            nodes: scenario.nodes,
            seconds: scenario.seconds,
            smoke: scenario.smoke,
            needs: scenario.testbed.describe(),
        })
        .chain(global::all().map(|scenario| Listed {
            name: scenario.name,
            guards: scenario.guards,
            nodes: 3 * global::NODES,
            seconds: scenario.seconds,
            smoke: false,
            needs: "network namespaces (root)".into(),
        }))
        .collect();
    if output == Output::Json {
        print::out(serde_json::to_string(&listed)?)?;
        return Ok(0);
    }
    for one in listed {
        let mark = if one.smoke { ", smoke" } else { "" };
        print::out(format_args!("{}  ({} nodes, {} s{mark})", one.name, one.nodes, one.seconds))?;
        print::out(format_args!("    {}", one.guards))?;
        if !one.needs.is_empty() {
            print::out(format_args!("    needs: {}", one.needs))?;
        }
    }
    Ok(0)
}
