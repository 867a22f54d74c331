//! Struct expressions for generated messages.

/// Builds a message from these fields, and the defaults of all others.
///
/// Envoy's generated types are `#[non_exhaustive]`, so no other crate may write them as struct expressions.
#[macro_export]
macro_rules! message {
    ($($kind:ident)::+ { $($field:ident $(: $value:expr)?),+ $(,)? }) => {{
        let mut message = $($kind)::+::default();
        $(message.$field = $crate::message!(@value $field $($value)?);)+
        message
    }};
    (@value $field:ident) => {
        $field
    };
    (@value $field:ident $value:expr) => {
        $value
    };
}
