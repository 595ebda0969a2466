//! The forecast in the answers of routes that can lose something, and their dry runs.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Admin, Reply, ok, split, with};
use crate::adapters::http::ApiError;
use crate::adapters::http::extract::Json;
use crate::adapters::http::warning::{Warned, Warnings};
use crate::support::reports::forecast_one;
use crate::types::{ExpectedLoss, Rejection};
use crate::wire::admin::{AdminServiceRequest as Request, Answer};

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
}

impl Outlook {
    pub async fn of(admin: &Admin, request: Request) -> Result<Outlook, ApiError> {
        let forecast = forecast_one(admin, request).await?;
        let mut warnings = Warnings::default();
        warnings.add_all(forecast.losses.iter().map(|loss| (loss.message.clone(), String::new())));
        warnings.add_forecast(forecast.warnings);
        let refusal = forecast.refusal.map(|(_, rejection)| rejection);
        Ok(Outlook { warnings, losses: forecast.losses, refusal })
    }

    /// Why the request will be refused, if it will.
    pub fn refusal(&self) -> Option<&Rejection> {
        self.refusal.as_ref()
    }

    /// The answer to a request that was not made.
    pub fn dry_run(mut self) -> Reply {
        match self.refusal.take() {
            Some(refusal) => Err(refusal.into()),
            None => ok(&self.about(DryRun { dry_run: true })),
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
}
