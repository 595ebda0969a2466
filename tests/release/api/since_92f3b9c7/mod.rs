//! What release 92f3b9c7 documents beyond 11c9717, extracted from its sources in the same way.

// An import alone pins a name that has no fields or signature.
#![allow(unused_imports)]

/// For each struct that may grow: the type of each field.
macro_rules! fields {
    ($($name:ident { $($field:tt: $type:ty),* $(,)? })*) => {$(
        const _: fn(&$name) = |value| {
            $(let _: std::marker::PhantomData<$type> = super::type_of(&value.$field);)*
        };
    )*};
}

/// For each enum that may grow: its variants, and the type of each field.
macro_rules! variants {
    ($($name:ident { $($variant:ident $({ $($field:tt: $type:ty),* })?),* $(,)? })*) => {$(
        const _: fn(&$name) = |value| {$(
            let _ = matches!(value, $name::$variant { .. });
            $($(
                if let $name::$variant { $field: field, .. } = value {
                    let _: std::marker::PhantomData<$type> = super::type_of(field);
                }
            )*)?
        )*};
    )*};
}

use super::type_of;

mod admin;
mod client;
mod node;
mod transport;
mod types;
mod wire;
