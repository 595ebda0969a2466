//! Shows the leader's forecast before a change: a terminal is asked, and a dry run ends. A script is warned,
//! and needs `--yes` if events are lost as a side effect.

use serde_json::json;

use crate::args::Common;
use crate::server::actions::{Action, Preview};
use crate::support::exit::Failure;
use crate::support::{confirm, output};
use crate::types::{ExpectedLoss, Forecast, ForecastWarning};

/// The flags of a command that can lose something.
#[derive(Clone, Copy)]
pub struct Review<'a> {
    pub common: &'a Common,
    pub yes: bool,
    pub dry_run: bool,
}

impl Review<'_> {
    /// Carries an action out, unless this is a dry run.
    pub async fn run<T: Send + 'static>(
        self,
        mut action: Action<'_, T>,
    ) -> Result<Option<T>, Failure> {
        if !self.allows(&action.preview).await? {
            return Ok(None);
        }
        if confirm::is_wanted(self.yes) {
            if is_asked(&action.preview) && action.has_grown().await? {
                ask_again(&action.preview.forecast.losses).await?;
            }
            action.accept_forecast();
        }
        let (_, result) = action.accepting_losses(self.yes).start();
        Ok(Some(result.await?))
    }

    /// Returns whether the command is to go on. A request that will be refused does, to report that itself.
    async fn allows(self, preview: &Preview) -> Result<bool, Failure> {
        let Preview { forecast, question, through, .. } = preview;
        match &forecast.refusal {
            Some((_, refusal)) if self.dry_run => return Err(refusal.clone().into()),
            Some(_) => return Ok(true),
            None => warn(&forecast.warnings),
        }
        if self.dry_run {
            let warnings = Vec::from_iter(
                forecast
                    .warnings
                    .iter()
                    .map(|warning| json!({"message": warning.message, "hint": warning.hint})),
            );
            let mut document =
                json!({"dry_run": true, "losses": forecast.losses, "warnings": warnings});
            let mut text = dry_run_text(forecast);
            if let Some(through) = through {
                document["through"] = (*through).into();
                text += &format!("; with --through {through}, later events stay");
            }
            output::result(self.common.output, &document, |_| text.clone());
            return Ok(false);
        }
        forecast.losses.iter().for_each(|loss| output::warn(&loss.message, ""));
        if is_asked(preview) && confirm::is_wanted(self.yes) {
            confirm::ask(question, "nothing was changed").await?;
        }
        Ok(true)
    }
}

fn is_asked(Preview { forecast, is_always_asked, .. }: &Preview) -> bool {
    forecast.refusal.is_none() && (*is_always_asked || !forecast.losses.is_empty())
}

/// Asks about losses that have grown during the first question. The answer covers their further growth, because
/// nobody could confirm a change of a busy channel otherwise.
pub async fn ask_again(losses: &[ExpectedLoss]) -> Result<(), Failure> {
    losses.iter().for_each(|loss| output::warn(&loss.message, ""));
    let question = "The loss has grown since you were asked. Go on, even if it grows further?";
    confirm::ask(question, "nothing was changed").await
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
