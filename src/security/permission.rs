//! All permissions, and sets of them.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! permissions {
    ($($constant:ident $name:literal,)+) => {
        const NAMES: &[&str] = &[$($name),+];

        #[allow(non_camel_case_types, clippy::upper_case_acronyms, reason = "it numbers the constants")]
        enum Index { $($constant),+ }

        impl Permission {
            $(pub(crate) const $constant: Self = Self(Index::$constant as u8);)+
        }
    };
}

// Riak's permissions and those for Atomix maps, sorted by name.
permissions! {
    ATOMIX_ADMIN "atomix.admin",
    ATOMIX_BACKUP "atomix.backup",
    ATOMIX_GET "atomix.get",
    ATOMIX_PUT "atomix.put",
    ATOMIX_REMOVE "atomix.remove",
    GET_BUCKET "riak_core.get_bucket",
    GET_BUCKET_TYPE "riak_core.get_bucket_type",
    SET_BUCKET "riak_core.set_bucket",
    SET_BUCKET_TYPE "riak_core.set_bucket_type",
    DELETE "riak_kv.delete",
    GET "riak_kv.get",
    GET_PREFLIST "riak_kv.get_preflist",
    INDEX "riak_kv.index",
    LIST_BUCKETS "riak_kv.list_buckets",
    LIST_KEYS "riak_kv.list_keys",
    MAPREDUCE "riak_kv.mapreduce",
    PUT "riak_kv.put",
    SEARCH_ADMIN "search.admin",
    SEARCH_QUERY "search.query",
}

/// A known permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Permission(u8);

impl Permission {
    /// All permissions, sorted by name.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..NAMES.len() as u8).map(Self)
    }

    /// The permission with this name, or `None` if it is unknown.
    pub fn named(name: &str) -> Option<Self> {
        Self::all().find(|permission| permission.name() == name)
    }

    /// The name.
    #[expect(clippy::indexing_slicing, reason = "a permission is an index of this table")]
    pub const fn name(self) -> &'static str {
        NAMES[self.0 as usize]
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl TryFrom<String> for Permission {
    type Error = String;

    fn try_from(name: String) -> Result<Self, String> {
        Self::named(&name).ok_or_else(|| format!("there is no permission {name:?}"))
    }
}

impl From<Permission> for String {
    fn from(permission: Permission) -> Self {
        permission.name().to_owned()
    }
}

/// A set of permissions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<Permission>", into = "Vec<Permission>")]
pub struct Permissions(u32);

impl Permissions {
    /// Whether the set contains a permission.
    pub fn contains(self, permission: Permission) -> bool {
        self.0 & (1 << permission.0) != 0
    }

    /// Whether the set is empty.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The union of two sets.
    pub fn with(self, others: Self) -> Self {
        Self(self.0 | others.0)
    }

    /// The permissions that the other set does not have.
    pub fn without(self, others: Self) -> Self {
        Self(self.0 & !others.0)
    }

    /// The permissions, sorted by name.
    pub fn iter(self) -> impl Iterator<Item = Permission> {
        Permission::all().filter(move |permission| self.contains(*permission))
    }
}

impl FromIterator<Permission> for Permissions {
    fn from_iter<I: IntoIterator<Item = Permission>>(permissions: I) -> Self {
        Self(permissions.into_iter().fold(0, |set, permission| set | (1 << permission.0)))
    }
}

impl From<Vec<Permission>> for Permissions {
    fn from(permissions: Vec<Permission>) -> Self {
        permissions.into_iter().collect()
    }
}

impl From<Permissions> for Vec<Permission> {
    fn from(permissions: Permissions) -> Self {
        permissions.iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_hold_what_they_are_given() {
        assert!(NAMES.is_sorted());
        let all: Permissions = Permission::all().collect();
        for permission in Permission::all() {
            let one: Permissions = [permission].into_iter().collect();
            assert_eq!(one.iter().collect::<Vec<_>>(), [permission]);
            assert!(all.contains(permission) && !all.without(one).contains(permission));
            assert_eq!(all.without(one).with(one), all);
            assert_eq!(Permission::named(permission.name()), Some(permission));
        }
        assert!(all.without(all).is_empty());
        assert_eq!(Permission::named("riak_kv"), None);
    }
}
