//! Names that a release has offered and that the product no longer uses.

#[doc(hidden)]
pub use super::{IMPORT_BINDINGS_SINCE as MOORINGS_SINCE, SUPPLIER_LIMIT_SINCE as SEATS_SINCE};
