//! `Debug` for structs that hold a token.

/// Implements `Debug` like the derive, except that the field `token` shows only whether it is set.
/// List all other fields; omitting one is a compile error.
#[doc(hidden)]
#[macro_export]
macro_rules! debug_without_token {
    ($name:ident $(<$param:ident>)? { $($field:ident),* $(,)? }) => {
        impl$(<$param: std::fmt::Debug>)? std::fmt::Debug for $name$(<$param>)? {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                let $name { token, $($field),* } = self;
                f.debug_struct(stringify!($name))
                    $(.field(stringify!($field), $field))*
                    .field("token", &if token.is_empty() { "" } else { "<redacted>" })
                    .finish()
            }
        }
    };
}
