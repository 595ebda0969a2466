//! Names and shapes that a release has offered and that the product no longer uses. They are in this
//! crate because only the crate of a type or a trait may extend it.

mod facts;
mod methods;
mod reply;
mod world;

pub use facts::{Facts, ProxyFacts, SlotFacts};
pub use reply::Reply;
pub use world::World;

/// Defines methods that call those of the same name in another trait. The closure maps `self` to the
/// value that implements that trait.
#[doc(hidden)]
#[macro_export]
macro_rules! forward {
    (
        $other:ident, |$this:ident| $target:expr;
        $(fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*
    ) => {$(
        fn $name(&self, $($argument: $type),*) -> $result {
            let $this = self;
            $other::$name($target, $($argument),*)
        }
    )*};
}
