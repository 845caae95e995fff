//! Declares the former names of renamed structs.

/// Old names of structs. Rust warns of a deprecated alias, but not of a deprecated `use`. Other items need a `use` all
/// the same: an alias is no constructor, and variants cannot be imported from it.
macro_rules! aliases {
    ($($old:ident = $($new:ident)::+;)+) => {$(
        #[doc(hidden)]
        #[deprecated(since = "0.2.0", note = "this type has moved: see docs/operating/upgrading.md#rust-api")]
        pub type $old = $crate::$($new)::+;
    )+};
}

pub(crate) use aliases;
