//! Names and shapes that a release has offered and that the product no longer uses. They are in this
//! crate because only the crate of a type or a trait may extend it.

mod methods;
