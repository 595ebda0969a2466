//! What each release has stored opens whole.
//!
//! The samples stand for data that is out of our hands. When a test fails, mend the product and leave
//! its sample as it is.

mod node;
mod stored;
