//! The limits of an expression and of its evaluation.
//!
//! A *step* is about the work of reading one byte of text.

pub use crate::types::limits::FILTER_BYTES_MAX;

/// Levels of parentheses, calls and operators inside each other. A chain of `AND`, `OR` and `XOR`,
/// a sum, a product and a list are one level each. A deeper expression is refused.
pub const DEPTH_MAX: usize = 64;
/// Operations that may read a whole text: function calls, `IN` with a list of the body, and `LIKE`
/// with something between two `%`. An expression with more is refused.
pub const TEXT_SCANS_MAX: usize = 256;
/// Characters between two `%` of a pattern, if one of them is the wildcard `_`. A pattern with more
/// is refused.
pub const WILDCARD_RUN_MAX: usize = 128;
/// Significant digits of a number. A literal with more is refused, and other numbers are cut.
pub const DIGITS_MAX: u32 = 36;
/// Steps of one expression for one event. Beyond them the evaluation fails with a `generic` error.
/// This also bounds the text that functions can make.
pub const EVALUATION_STEPS_MAX: usize = 32 << 20;
/// Steps after which a member of a set of selectors stops, in one call.
pub const CALL_STEPS_MAX: usize = 4 << 20;
