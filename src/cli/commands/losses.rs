//! Shows the leader's forecast before a change: a terminal is asked, a script is warned, and a dry run ends.

use serde_json::json;

use crate::args::Common;
use crate::server::reports::forecast_one;
use crate::support::connect::Admin;
use crate::support::exit::Failure;
use crate::support::{confirm, output};
use crate::types::{Forecast, ForecastWarning};
use crate::wire::admin::AdminServiceRequest as Request;

/// The flags of a command that can lose something.
#[derive(Clone, Copy)]
pub struct Review<'a> {
    pub common: &'a Common,
    pub yes: bool,
    pub dry_run: bool,
}

impl Review<'_> {
    /// Returns whether the command is to go on. A request that will be refused does, to report that itself.
    pub async fn allows(self, admin: &Admin, request: Request) -> Result<bool, Failure> {
        let forecast = forecast_one(admin, request).await?;
        match forecast.refusal {
            Some((_, refusal)) if self.dry_run => return Err(refusal.into()),
            Some(_) => return Ok(true),
            None => warn(&forecast.warnings),
        }
        if self.dry_run {
            let document = json!({"dry_run": true, "losses": forecast.losses});
            output::result(self.common.output, &document, |_| dry_run_text(&forecast));
            return Ok(false);
        }
        forecast.losses.iter().for_each(|loss| output::warn(&loss.message, ""));
        if !forecast.losses.is_empty() && confirm::is_wanted(self.yes) {
            confirm::ask("Make the change?", "nothing was changed").await?;
        }
        Ok(true)
    }
}

pub fn warn(warnings: &[ForecastWarning]) {
    warnings.iter().for_each(|warning| output::warn(&warning.message, &warning.hint));
}

fn dry_run_text(forecast: &Forecast) -> String {
    if forecast.losses.is_empty() {
        return "this loses nothing; nothing was changed".into();
    }
    let lines = forecast.losses.iter().map(|loss| format!("! {}\n", output::escape(&loss.message)));
    lines.collect::<String>() + "nothing was changed"
}
