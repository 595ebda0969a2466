//! Names that a release has offered and that the product no longer uses.

#[doc(hidden)]
pub use super::{DeliveryToken as Token, PublishOutcome as Fate};
