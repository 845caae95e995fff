//! Finds the names that are in a store but not in a dump. The two may list them in different orders.

use std::io;
use std::path::Path;

use crate::backup::spool::{Names, Spool};
use crate::domain::key::ObjectName;
use crate::support::receipt::StoreError;

const NAMES_PER_PAGE: usize = 256;

/// The names of both sides. The dump is the spool's only listing.
pub(super) struct Inventory(Spool);

/// The names that only the store has.
pub(super) struct Obsolete(Names);

impl Inventory {
    pub(super) fn new(dir: &Path) -> Result<Self, StoreError> {
        Spool::new(dir).map(Self).map_err(failed)
    }

    pub(super) fn add_dumped(&mut self, name: &ObjectName) -> Result<(), StoreError> {
        self.0.push_listed(&name.bucket, &name.key, Some(0)).map_err(failed)
    }

    pub(super) fn add_stored(&mut self, name: &ObjectName) -> Result<(), StoreError> {
        self.0.push(&name.bucket, &name.key).map_err(failed)
    }

    pub(super) fn into_obsolete(self) -> Result<Obsolete, StoreError> {
        self.0.sorted().and_then(|sorted| sorted.names()).map(Obsolete).map_err(failed)
    }
}

impl Obsolete {
    pub(super) async fn next_page(&mut self) -> Result<Option<Vec<ObjectName>>, StoreError> {
        let mut page = Vec::new();
        while page.len() < NAMES_PER_PAGE
            && let Some((name, listings)) = self.0.next_listed().await.map_err(failed)?
        {
            page.extend((listings == 0).then_some(name));
        }
        Ok((!page.is_empty()).then_some(page))
    }
}

fn failed(error: io::Error) -> StoreError {
    StoreError::failed(format!("cannot sort keys in a temporary file in the data directory: {error}"))
}
