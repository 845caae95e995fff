//! The names that items of this module had in 0.1.0. Only other crates use them.

pub(super) mod root {
    pub use crate::support::receipt::watermark::LogPosition as Position;
    crate::support::aliases! { Content = store::OpenObject; }
}

pub(super) mod maps {
    crate::support::aliases! { KeyState = domain::atomix::KeyState; }
}
