//! The two layouts of map operations, and which of them the server accepts.

/// A layout of map operations: the meaning of the field numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MapOpLayout {
    /// The layout of every released Riak and client. Field 1 has removes, field 2 updates.
    Released,
    /// The layout of a preview of 2014, which published protocol pages still show. Field 1 has adds, field 2 removes,
    /// field 3 updates.
    Preview,
}

/// The layouts that the server accepts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum MapOpLayoutOption {
    /// Both. The layout of each request is detected.
    #[default]
    Auto,
    /// Only [`MapOpLayout::Released`].
    Released,
    /// Only [`MapOpLayout::Preview`].
    Preview,
}

/// Options of [`MapOp::into_operation`](super::MapOp::into_operation).
#[derive(Clone, Copy, Debug)]
pub struct MapOpOptions {
    /// The layouts that are accepted.
    pub layout: MapOpLayoutOption,
    /// The layout that was detected in earlier requests of the same connection.
    pub remembered: Option<MapOpLayout>,
    /// The largest depth of nested operations, the outermost one included. The parser is recursive, so more than some
    /// hundreds do not fit the stack.
    pub depth_max: usize,
}

impl MapOpOptions {
    /// The layout in which to read an operation, given the layout that its bytes reveal.
    pub(crate) fn layout_for(self, detected: Option<MapOpLayout>) -> MapOpLayout {
        match self.layout {
            MapOpLayoutOption::Auto => detected.or(self.remembered).unwrap_or(MapOpLayout::Released),
            MapOpLayoutOption::Released => MapOpLayout::Released,
            MapOpLayoutOption::Preview => MapOpLayout::Preview,
        }
    }
}
