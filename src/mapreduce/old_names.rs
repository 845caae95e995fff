//! The names that items of this module had in 0.1.0. Only other crates use them.

#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "use `erlang::json`")]
pub mod json {
    pub use crate::support::erlang::json::{Object, RenderError, parse, render, render_list};
}
