//! The forecast in the answers of routes that can lose something, and their dry runs.

use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{Reply, ok, split, with};
use crate::adapters::http::extract::Json;
use crate::adapters::http::warning::{Warned, Warnings};
use crate::client::AdminError;
use crate::support::actions::Action;
use crate::types::{ExpectedLoss, Forecast, Rejection, Seq};
use crate::wire::admin::Answer;

/// Describes the query that `ConsentingCaller` reads.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
pub struct Consent {
    /// Lets the change lose events. Otherwise one that would is refused with 409, and the cause `needs_consent`.
    #[allow(dead_code, reason = "it is only for the OpenAPI document")]
    accept_losses: Option<bool>,
}

/// The options of a removal.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(examples(json!({"dry_run": false})))]
pub struct RemovalRequest {
    /// Changes nothing, and answers only with `dry_run`, `losses` and `warnings`.
    dry_run: Option<bool>,
}

/// The body of a removal, which may be empty.
pub type RemovalOptions = Json<Option<RemovalRequest>>;

pub fn is_dry_run(Json(options): RemovalOptions) -> bool {
    options.is_some_and(|options| options.dry_run == Some(true))
}

/// An answer, with what its request loses or stops.
#[derive(Serialize, ToSchema)]
pub struct WithLosses<T> {
    #[serde(flatten)]
    answer: Warned<T>,
    /// Empty if nothing is lost. Each is also among the warnings.
    #[schema(required = false)]
    losses: Vec<ExpectedLoss>,
}

/// The forecast of a request, made before the request.
pub struct Outlook {
    pub warnings: Warnings,
    losses: Vec<ExpectedLoss>,
    refusal: Option<Rejection>,
    through: Option<Seq>,
}

/// Answers with an action's forecast, and with its result unless this is a dry run.
pub async fn answer<T: Serialize + Send + 'static>(
    action: Action<'_, Answer<T>>,
    is_dry_run: bool,
) -> Reply {
    let (outlook, result) = Outlook::of(action);
    if is_dry_run { outlook.dry_run() } else { ok(&outlook.added_to(result.await?)) }
}

impl From<Forecast> for Outlook {
    fn from(forecast: Forecast) -> Outlook {
        let mut warnings = Warnings::default();
        warnings.add_all(forecast.losses.iter().map(|loss| (loss.message.clone(), String::new())));
        warnings.add_forecast(forecast.warnings);
        let refusal = forecast.refusal.map(|(_, rejection)| rejection);
        Outlook { warnings, losses: forecast.losses, refusal, through: None }
    }
}

impl Outlook {
    /// Separates an action's forecast from the way to its result.
    pub fn of<'a, T: Send + 'a>(
        action: Action<'a, T>,
    ) -> (Outlook, BoxFuture<'a, Result<T, AdminError>>) {
        let through = action.preview.through;
        let (forecast, result) = action.start();
        (Outlook { through, ..Outlook::from(forecast) }, result)
    }

    /// Why the request will be refused, if it will.
    pub fn refusal(&self) -> Option<&Rejection> {
        self.refusal.as_ref()
    }

    /// The answer to a request that was not made.
    pub fn dry_run(mut self) -> Reply {
        match self.refusal.take() {
            Some(refusal) => Err(refusal.into()),
            None => {
                let through = self.through;
                ok(&self.about(DryRun { dry_run: true, through }))
            }
        }
    }

    /// `answer` with the forecast.
    pub fn added_to<T>(self, answer: Answer<T>) -> Answer<WithLosses<T>> {
        let (head, value) = split(answer);
        with(&head, self.about(value))
    }

    fn about<T>(self, value: T) -> WithLosses<T> {
        WithLosses { answer: self.warnings.about(value), losses: self.losses }
    }
}

#[derive(Serialize)]
struct DryRun {
    dry_run: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    through: Option<Seq>,
}
