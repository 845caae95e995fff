//! The names that items of this module had in 0.1.0. Only other crates use them.

pub use crate::store::Layout;

#[doc(hidden)]
#[deprecated(since = "0.2.0", note = "use `engine::atomix`")]
pub mod maps {
    pub use crate::engine::atomix::MapError;
    crate::support::aliases! {
        Applied = engine::atomix::Applied;
        Change = domain::atomix::Change;
        Entries = engine::atomix::Entries;
        KeyPage = domain::atomix::KeyPage;
        KeyState = domain::atomix::KeyState;
        MapOptions = engine::atomix::MapOptions;
        Maps = engine::atomix::Maps;
        PageLimits = domain::atomix::PageLimits;
        StandbyMark = engine::atomix::StandbyMark;
    }
}
