//! Every public item of the released `client` and `types`, and of what they expose, with its exact type.
//! Nothing here runs: the test is that it compiles.
//!
//! The lists were extracted from the sources of commit 11c9717. A function is called by a wrapper with the
//! released signature. Futures must stay `Send`, so that programs can spawn them.

// The wrappers repeat the released signatures, whatever a lint thinks of them.
#![allow(dead_code, clippy::all)]

use std::marker::PhantomData;

/// The type of a field, without the coercions that a `let` with a type allows.
fn type_of<T>(_: &T) -> PhantomData<T> {
    PhantomData
}

/// For each struct: destructuring without `..`, the type of each field, and a struct literal.
macro_rules! structs {
    ($($name:ident $(<$argument:tt>)? { $($field:tt: $type:ty),* $(,)? })*) => {$(
        const _: fn($name$(<$argument>)?) -> $name$(<$argument>)? = |value| {
            let $name { $($field: _),* } = &value;
            $(let _: std::marker::PhantomData<$type> = super::type_of(&value.$field);)*
            $name { $($field: value.$field),* }
        };
    )*};
}

/// For each enum: a match without a wildcard, the type of each field, and explicit discriminants.
macro_rules! enums {
    ($($name:ident {
        $($variant:ident $({ $($field:tt: $type:ty),* })? $(= $number:literal)?),* $(,)?
    })*) => {$(
        const _: fn(&$name) = |value| {
            match value {
                $($name::$variant { $($($field: _),*)? } => {})*
            }
            $($($(
                if let $name::$variant { $field: field, .. } = value {
                    let _: std::marker::PhantomData<$type> = super::type_of(field);
                }
            )*)?)*
        };
        $($(const _: () = assert!($name::$variant as u8 == $number);)?)*
    )*};
}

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

/// For each type: the traits that it implements.
macro_rules! traits {
    ($($type:ty { $($bound:path),* $(,)? })*) => {$(
        const _: () = {
            const fn implements<T: $($bound +)*>() {}
            implements::<$type>()
        };
    )*};
}

/// For each constant: its type.
macro_rules! constants {
    ($($owner:ident::$name:ident: $type:ty,)*) => {
        $(const _: $type = $owner::$name;)*
    };
}

mod admin;
mod args;
mod client;
mod conversation;
mod server;
mod since_37c257e8;
mod since_92f3b9c7;
mod since_99b86551;
mod since_a67930a8;
mod since_f96c17d2;
mod types;
mod wire;
