//! Prints users, groups, sources and grants as tables, like Riak.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::table::{listed, table};
use crate::admin::control::message::security::{MASK, mentions_password};
use crate::domain::printable::line;
use crate::security::{Directory, Holder, Permission, Permissions, RefusedChange, Resource, Role, Source, User};
use crate::support::erlang::print::string;
use crate::support::tls::TLS_1_2_SUITES;

const GROUP: (&str, usize) = ("group", 10);
const MEMBER_OF: (&str, usize) = ("member of", 15);
const OPTIONS: (&str, usize) = ("options", 30);
const TYPE: (&str, usize) = ("type", 10);
const BUCKET: (&str, usize) = ("bucket", 10);
const GRANTS: (&str, usize) = ("grants", 40);

/// The name that stands for all users.
const ALL: &str = "all";

/// The length at which a line of names is broken, whatever the width of the column.
const NAMES_WIDTH: usize = 20;

pub(super) fn users<'a>(users: impl IntoIterator<Item = (&'a str, &'a User)>) -> String {
    let row = |(name, user): (&str, &User)| {
        let password = user.password.as_ref().map(ToString::to_string).unwrap_or_default();
        [name.to_owned(), groups_of(&user.role), password, options(&user.role.options)]
    };
    let rows: Vec<_> = users.into_iter().map(row).collect();
    table([("username", 10), MEMBER_OF, ("password", 40), OPTIONS], &rows)
}

pub(super) fn groups<'a>(groups: impl IntoIterator<Item = (&'a str, &'a Role)>) -> String {
    let row = |(name, group): (&str, &Role)| [name.to_owned(), groups_of(group), options(&group.options)];
    let rows: Vec<_> = groups.into_iter().map(row).collect();
    table([GROUP, MEMBER_OF, OPTIONS], &rows)
}

/// Sources with the longest masks come first. Users with the same source share a row.
pub(super) fn sources(directory: &Directory) -> String {
    let mut alike: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for (user, network, source) in directory.sources() {
        alike.entry((Reverse(network.mask_bits()), network, user.is_some(), source)).or_default().extend(user);
    }
    let row = |((_, network, is_of_users, source), users): ((_, _, bool, &Source), Vec<&str>)| {
        let users = if is_of_users { listed(users.into_iter(), NAMES_WIDTH) } else { ALL.to_owned() };
        [users, String::from(network), line(&source.method), options(&source.options)]
    };
    let rows: Vec<_> = alike.into_iter().map(row).collect();
    table([("users", 20), ("cidr", 10), ("source", 10), ("options", 10)], &rows)
}

/// The permissions of the user and the group with this name: inherited ones, own ones, and all together.
pub(super) fn grants(directory: &Directory, name: &str) -> Result<String, RefusedChange> {
    let (name, holders) = directory.holders(name);
    if holders.is_empty() {
        return Err(RefusedChange::UnknownName(name));
    }
    Ok(holders.into_iter().map(|holder| grants_of(directory, holder)).collect())
}

fn grants_of(directory: &Directory, holder: Holder) -> String {
    let called = match &holder {
        Holder::All => ALL.to_owned(),
        Holder::User(name) => format!("user/{name}"),
        Holder::Group(name) => format!("group/{name}"),
    };
    let (mut inherited, mut own) = (Vec::new(), Vec::new());
    let mut all: BTreeMap<&Resource, Permissions> = BTreeMap::new();
    for (from, grants) in directory.grants_of(holder.clone()) {
        for (on, permissions) in grants.iter() {
            let [of_type, bucket] = resource(on);
            let listed = listed_permissions(permissions);
            match &from {
                from if *from == holder => own.push([of_type, bucket, listed]),
                Holder::All => inherited.push([ALL.to_owned(), of_type, bucket, listed]),
                Holder::User(name) | Holder::Group(name) => inherited.push([name.clone(), of_type, bucket, listed]),
            }
            let granted = all.entry(on).or_default();
            *granted = granted.with(permissions);
        }
    }
    let all = all.into_iter().map(|(on, permissions)| {
        let [of_type, bucket] = resource(on);
        [of_type, bucket, listed_permissions(permissions)]
    });
    let titled = |title: &str, table: String| match &table[..] {
        "" => table,
        _ => format!("{title} permissions ({called})\n{table}"),
    };
    titled("Inherited", table([("group", 20), TYPE, BUCKET, GRANTS], &inherited))
        + &titled("Dedicated", table([TYPE, BUCKET, GRANTS], &own))
        + &titled("Cumulative", table([TYPE, BUCKET, GRANTS], &all.collect::<Vec<_>>()))
}

/// The accepted cipher suites of TLS 1.2.
pub(super) fn ciphers() -> String {
    let list = TLS_1_2_SUITES.join(":");
    format!("Configured ciphers\n\n{list}\n\nValid ciphers({})\n\n{list}\n\n", TLS_1_2_SUITES.len())
}

fn groups_of(role: &Role) -> String {
    listed(role.groups.iter().map(String::as_str), NAMES_WIDTH)
}

fn resource(on: &Resource) -> [String; 2] {
    let every = || "*".to_owned();
    match on {
        Resource::Any => [every(), every()],
        Resource::Type(name) => [line(name), every()],
        Resource::Bucket(of_type, name) => [line(of_type), line(name)],
    }
}

fn listed_permissions(permissions: Permissions) -> String {
    listed(permissions.iter().map(Permission::name), GRANTS.1)
}

fn options(options: &[(String, String)]) -> String {
    let option = |(name, value): &(String, String)| {
        format!("{{{},{}}}", text(name), text(if mentions_password(name) { MASK } else { value }))
    };
    format!("[{}]", options.iter().map(option).collect::<Vec<_>>().join(","))
}

/// A string as Erlang prints it. An empty string is printed as an empty list.
pub(super) fn text(text: &str) -> String {
    if text.is_empty() { "[]".to_owned() } else { line(string(text)) }
}
