//! Users, groups, sources and grants, and Riak's rules for changing them.

use std::collections::{BTreeMap, HashSet};
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use super::name::{self, PREFIXES};
use super::{Grants, Network, PasswordHash, Permission, Permissions, RefusedChange, Resource};
use crate::support::sorting::CollectTree;

/// The name that stands for all users in a command.
const ALL: &str = "all";

/// All users, groups, sources and grants. Names are in lower case: see [`Directory::add_user`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Directory {
    /// Whether clients must log in and need permissions.
    pub enabled: bool,
    users: BTreeMap<String, User>,
    /// A random number for each user, which tells it from earlier users of its name. Users of earlier releases have none.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    user_ids: BTreeMap<String, u64>,
    groups: BTreeMap<String, Role>,
    /// The grants that all users have.
    grants: Grants,
    /// The sources that hold for all users.
    sources: BTreeMap<Network, Source>,
}

/// The part that users and groups have in common.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Role {
    /// The groups of which the user or group is a member.
    pub groups: Vec<String>,
    /// Options that have no effect, in the order in which they are shown.
    pub options: Vec<(String, String)>,
    /// The grants of the user or group.
    pub grants: Grants,
}

/// A user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct User {
    /// Groups, options and grants.
    pub role: Role,
    /// The hash of the password, if the user has one.
    pub password: Option<PasswordHash>,
    /// The user's own sources. Those of all users are valid as well.
    pub sources: BTreeMap<Network, Source>,
}

/// What a login is bound to. The login ends when this changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Identity {
    pub(super) id: Option<u64>,
    /// `None` in a login that needed no password.
    pub(super) password: Option<PasswordHash>,
}

/// How users from one network must log in.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Source {
    /// The method, such as `password`. An unknown method lets nobody in.
    pub method: String,
    /// Options that have no effect, in the order in which they are shown.
    pub options: Vec<(String, String)>,
}

/// The values that a command sets for a user or a group.
#[derive(Clone, Debug, Default)]
pub struct RoleChange {
    /// The new list of its groups, separated by commas. With `None`, the list does not change.
    pub groups: Option<String>,
    /// The new password. With `None`, the password does not change.
    pub password: Option<PasswordHash>,
    /// Further options, in the order in which they are shown. Each name appears once.
    pub options: Vec<(String, String)>,
}

/// The names that a command gives for a source or a grant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Names {
    /// All users.
    All,
    /// These names, as the user has typed them.
    Each(Vec<String>),
}

impl Names {
    /// Parses `all`, or names separated by commas.
    pub fn parse(text: &str) -> Self {
        let names: Vec<_> = split(text).collect();
        if names == [ALL] { Self::All } else { Self::Each(names) }
    }
}

/// A user or group that can have grants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holder {
    /// All users.
    All,
    User(String),
    Group(String),
}

/// The parts of a list that is separated by commas.
fn split(text: &str) -> impl Iterator<Item = String> {
    text.split(',').filter(|part| !part.is_empty()).map(str::to_owned)
}

impl Directory {
    /// Enables security and removes all sources, so that nobody can log in.
    pub(super) fn lock_out(&mut self) {
        self.enabled = true;
        self.sources.clear();
        self.users.values_mut().for_each(|user| user.sources.clear());
    }

    pub fn users(&self) -> impl Iterator<Item = (&str, &User)> {
        self.users.iter().map(|(name, user)| (&name[..], user))
    }

    pub fn groups(&self) -> impl Iterator<Item = (&str, &Role)> {
        self.groups.iter().map(|(name, group)| (&name[..], group))
    }

    /// Finds a user by a name in any case. Returns the stored name too.
    pub fn user(&self, name: &str) -> Result<(&str, &User), RefusedChange> {
        let name = name::lower_case(name);
        let found = self.users.get_key_value(&name);
        found.map(|(name, user)| (&name[..], user)).ok_or(RefusedChange::UnknownUser(name))
    }

    /// The identity of the user with exactly this name.
    pub(super) fn identity(&self, name: &str) -> Option<Identity> {
        Some(Identity { id: self.user_ids.get(name).copied(), password: self.users.get(name)?.password.clone() })
    }

    /// Finds a group by a name in any case. Returns the stored name too.
    pub fn group(&self, name: &str) -> Result<(&str, &Role), RefusedChange> {
        let name = name::lower_case(name);
        let found = self.groups.get_key_value(&name);
        found.map(|(name, group)| (&name[..], group)).ok_or(RefusedChange::UnknownGroup(name))
    }

    /// Every source, with the name of its user. `None` stands for all users.
    pub fn sources(&self) -> impl Iterator<Item = (Option<&str>, Network, &Source)> {
        let of_all = self.sources.iter().map(|(network, source)| (None, *network, source));
        let of_users = self
            .users()
            .flat_map(|(name, user)| user.sources.iter().map(move |(network, source)| (Some(name), *network, source)));
        of_all.chain(of_users)
    }

    /// Adds a user. Its name is stored in lower case.
    ///
    /// # Errors
    /// When the name is not allowed or in use, or a group is unknown.
    pub fn add_user(&mut self, name: &str, change: RoleChange) -> Result<(), RefusedChange> {
        let name = new_name(name, &self.users)?;
        let role = self.new_role(change.groups, change.options)?;
        self.user_ids.insert(name.clone(), fastrand::u64(..));
        self.users.insert(name, User { role, password: change.password, sources: BTreeMap::new() });
        Ok(())
    }

    /// Adds a group. Its name is stored in lower case.
    ///
    /// # Errors
    /// When the name is not allowed or in use, or a group is unknown.
    pub fn add_group(&mut self, name: &str, change: RoleChange) -> Result<(), RefusedChange> {
        let name = new_name(name, &self.groups)?;
        let group = self.new_role(change.groups, change.options)?;
        if change.password.is_some() {
            return Err(RefusedChange::PasswordOfGroup);
        }
        self.groups.insert(name, group);
        Ok(())
    }

    /// Changes a user.
    ///
    /// # Errors
    /// When the user or a group is unknown.
    pub fn alter_user(&mut self, name: &str, change: RoleChange) -> Result<(), RefusedChange> {
        let (name, user) = self.user(existing(name)?)?;
        let role = self.altered(&user.role, change.groups, change.options)?;
        let password = change.password.or_else(|| user.password.clone());
        let (name, user) = (name.to_owned(), User { role, password, sources: user.sources.clone() });
        self.users.insert(name, user);
        Ok(())
    }

    /// Changes a group.
    ///
    /// # Errors
    /// When the group, or one that it is to be a member of, is unknown.
    pub fn alter_group(&mut self, name: &str, change: RoleChange) -> Result<(), RefusedChange> {
        let (name, group) = self.group(existing(name)?)?;
        let (name, group) = (name.to_owned(), self.altered(group, change.groups, change.options)?);
        if change.password.is_some() {
            return Err(RefusedChange::PasswordOfGroup);
        }
        self.groups.insert(name, group);
        Ok(())
    }

    /// Deletes a user, with all grants and sources.
    pub fn delete_user(&mut self, name: &str) -> Result<(), RefusedChange> {
        let name = self.user(existing(name)?)?.0.to_owned();
        self.users.remove(&name);
        self.user_ids.remove(&name);
        Ok(())
    }

    /// Deletes a group with its grants and memberships. A later group of the same name does not get them back.
    pub fn delete_group(&mut self, name: &str) -> Result<(), RefusedChange> {
        let name = self.group(existing(name)?)?.0.to_owned();
        self.groups.remove(&name);
        let of_users = self.users.values_mut().map(|user| &mut user.role);
        for role in of_users.chain(self.groups.values_mut()) {
            role.groups.retain(|group| *group != name);
        }
        Ok(())
    }

    /// Sets how users from a network must log in. This replaces an earlier source for the same names and network.
    ///
    /// # Errors
    /// When a user is unknown.
    pub fn add_source(&mut self, names: &Names, network: Network, source: &Source) -> Result<(), RefusedChange> {
        let Names::Each(names) = names else {
            self.sources.insert(network, source.clone());
            return Ok(());
        };
        if names.is_empty() {
            return Err(RefusedChange::Nothing("users"));
        }
        let (known, unknown): (Vec<_>, Vec<_>) =
            names.iter().map(|name| name::lower_case(name)).partition(|name| self.users.contains_key(name));
        if !unknown.is_empty() {
            return Err(RefusedChange::UnknownUsers(unknown));
        }
        for name in known {
            self.users.entry(name).or_default().sources.insert(network, source.clone());
        }
        Ok(())
    }

    /// Deletes the sources of these names for exactly this network, if there are any.
    pub fn delete_source(&mut self, names: &Names, network: Network) {
        match names {
            Names::All => {
                self.sources.remove(&network);
            }
            Names::Each(names) => {
                for name in names {
                    if let Some(user) = self.users.get_mut(&name::lower_case(name)) {
                        user.sources.remove(&network);
                    }
                }
            }
        }
    }

    /// Grants permissions to users and groups.
    ///
    /// # Errors
    /// When a name or a permission is unknown.
    pub fn grant(&mut self, permissions: &str, on: &Resource, names: &Names) -> Result<(), RefusedChange> {
        self.change_grants(permissions, names, |grants, permissions| grants.grant(on.clone(), permissions))
    }

    /// Revokes permissions that these names have on exactly this resource.
    ///
    /// # Errors
    /// When a name or a permission is unknown.
    pub fn revoke(&mut self, permissions: &str, on: &Resource, names: &Names) -> Result<(), RefusedChange> {
        self.change_grants(permissions, names, |grants, permissions| grants.revoke(on, permissions))
    }

    fn change_grants(
        &mut self,
        permissions: &str,
        names: &Names,
        change: impl Fn(&mut Grants, Permissions),
    ) -> Result<(), RefusedChange> {
        let (holders, mut refusals) = self.named_holders(names);
        let permissions = named_permissions(permissions).map_err(|refusal| refusals.push(refusal)).unwrap_or_default();
        if !refusals.is_empty() {
            return Err(RefusedChange::Several(refusals));
        }
        for holder in holders {
            match holder {
                Holder::All => change(&mut self.grants, permissions),
                Holder::User(name) => change(&mut self.users.entry(name).or_default().role.grants, permissions),
                Holder::Group(name) => change(&mut self.groups.entry(name).or_default().grants, permissions),
            }
        }
        Ok(())
    }

    /// The users and groups that the names stand for, and the errors in the names.
    pub(crate) fn named_holders(&self, names: &Names) -> (Vec<Holder>, Vec<RefusedChange>) {
        let names = match names {
            Names::All => return (vec![Holder::All], Vec::new()),
            Names::Each(names) if names.is_empty() => return (Vec::new(), vec![RefusedChange::Nothing("names")]),
            Names::Each(names) => names,
        };
        let (mut holders, mut unknown, mut ambiguous) = (Vec::new(), Vec::new(), Vec::new());
        for name in names {
            let (name, mut found) = self.holders(name);
            match (found.pop(), found.is_empty()) {
                (Some(holder), true) => holders.push(holder),
                (Some(_), false) => ambiguous.push(name),
                (None, _) => unknown.push(name),
            }
        }
        let unknown = (!unknown.is_empty()).then_some(RefusedChange::UnknownNames(unknown));
        let ambiguous = (!ambiguous.is_empty()).then_some(RefusedChange::AmbiguousNames(ambiguous));
        (holders, unknown.into_iter().chain(ambiguous).collect())
    }

    /// The user and the group that a typed name can stand for, and the stored name without its prefix. The prefix
    /// `user/` or `group/` restricts the name to one of them.
    pub fn holders(&self, name: &str) -> (String, Vec<Holder>) {
        let name = name::lower_case(name);
        let [as_user, as_group] = PREFIXES.map(|prefix| name.strip_prefix(prefix));
        let bare = as_user.or(as_group).unwrap_or(&name);
        let is_user = as_group.is_none() && self.users.contains_key(bare);
        let is_group = as_user.is_none() && self.groups.contains_key(bare);
        let user = is_user.then(|| Holder::User(bare.to_owned()));
        let group = is_group.then(|| Holder::Group(bare.to_owned()));
        (bare.to_owned(), user.into_iter().chain(group).collect())
    }

    /// All grants that hold for a user or group, each with its holder: those of all users, its own, and those of its
    /// groups, directly or through other groups. As in Riak, a group that is a member of itself appears twice.
    pub fn grants_of(&self, holder: Holder) -> Vec<(Holder, &Grants)> {
        let mut found = vec![(Holder::All, &self.grants)];
        let mut seen = HashSet::new();
        let mut left = vec![holder];
        while let Some(holder) = left.pop() {
            let role = match &holder {
                Holder::All => None,
                Holder::User(name) => self.users.get(name).map(|user| &user.role),
                Holder::Group(name) => self.groups.get(name),
            };
            let Some(role) = role else { continue };
            let groups = role.groups.iter().rev().filter(|group| !seen.contains(*group));
            left.extend(groups.map(|group| Holder::Group(group.clone())));
            if let Holder::Group(name) = &holder {
                seen.insert(name.clone());
            }
            found.push((holder, &role.grants));
        }
        found
    }

    /// The source that decides how a user must log in from an address. It is the one with the longest matching network,
    /// and of two equal ones the user's own. `None` if there is no such user or no matching source.
    pub(super) fn source_for(&self, user: &str, peer: IpAddr) -> Option<&Source> {
        let own = self.users.get(user)?.sources.iter().map(|(network, source)| (network, true, source));
        let of_all = self.sources.iter().map(|(network, source)| (network, false, source));
        let matching = own
            .chain(of_all)
            .filter_map(|(network, is_own, source)| network.matched_bits(peer).map(|bits| ((bits, is_own), source)));
        matching.max_by_key(|(rank, _)| *rank).map(|(_, source)| source)
    }

    /// Finds the groups in a list of names.
    fn known_groups(&self, names: &str) -> Result<Vec<String>, RefusedChange> {
        let mut groups: Vec<String> = Vec::new();
        // Every user belongs to `all` anyway.
        for name in split(names).filter(|name| name != ALL).map(|name| name::lower_case(&name)) {
            if !groups.contains(&name) {
                groups.push(name);
            }
        }
        let unknown: Vec<_> = groups.iter().filter(|name| !self.groups.contains_key(*name)).cloned().collect();
        if unknown.is_empty() { Ok(groups) } else { Err(RefusedChange::UnknownGroups(unknown)) }
    }

    fn new_role(&self, groups: Option<String>, options: Vec<(String, String)>) -> Result<Role, RefusedChange> {
        let groups = self.known_groups(&groups.unwrap_or_default())?;
        Ok(Role { groups, options, grants: Grants::default() })
    }

    /// Applies a change to a user or group. This also sorts the options by name.
    fn altered(
        &self,
        role: &Role,
        groups: Option<String>,
        options: Vec<(String, String)>,
    ) -> Result<Role, RefusedChange> {
        let groups = match groups {
            Some(names) => self.known_groups(&names)?,
            None => role.groups.clone(),
        };
        let options: BTreeMap<_, _> = role.options.iter().cloned().chain(options).collect_tree();
        Ok(Role { groups, options: options.into_iter().collect(), grants: role.grants.clone() })
    }
}

/// Checks the name of a new user or group, and puts it into lower case.
fn new_name<T>(name: &str, existing: &BTreeMap<String, T>) -> Result<String, RefusedChange> {
    let name = name::lower_case(name);
    name::check(&name)?;
    if existing.contains_key(&name) { Err(RefusedChange::NameInUse) } else { Ok(name) }
}

/// Refuses `all` as the name of a user or group that is to be changed. As in Riak, this is only the text in lower case;
/// in capitals the name is unknown.
fn existing(name: &str) -> Result<&str, RefusedChange> {
    if name == ALL { Err(RefusedChange::ReservedName) } else { Ok(name) }
}

/// Parses the names of permissions, separated by commas.
fn named_permissions(names: &str) -> Result<Permissions, RefusedChange> {
    let permission = |name: String| Permission::named(&name).ok_or(RefusedChange::UnknownPermission(name));
    let permissions: Permissions = split(names).map(permission).collect::<Result<_, _>>()?;
    if permissions.is_empty() { Err(RefusedChange::Nothing("permissions")) } else { Ok(permissions) }
}
