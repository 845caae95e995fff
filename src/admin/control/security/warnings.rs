//! Warnings of commands that succeed as in Riak, but do less than their output suggests.

use crate::admin::control::message::security::resembles_password;
use crate::security::{Directory, Holder, Names, Network, Permission, Resource, lower_case};

/// For the options of a user or group.
pub(super) fn options(options: &[(String, String)]) -> Option<String> {
    options.iter().find_map(|(name, value)| {
        let meant = match &name[..] {
            "password" => {
                return value
                    .is_empty()
                    .then(|| "the password is empty: anyone who knows the user name can log in".to_owned());
            }
            name if resembles_password(name) => "password",
            name if name != "groups" && strsim::damerau_levenshtein(&name.to_lowercase(), "groups") <= 2 => "groups",
            _ => return None,
        };
        Some(format!("the option {}= is stored but has no effect: did you mean {meant}=?", name.escape_debug()))
    })
}

/// For a grant on a resource that was probably not intended.
pub(super) fn grant(permissions: &str, on: &Resource) -> Option<String> {
    let named = permissions.split(',').filter_map(Permission::named);
    let unused = named.filter_map(|permission| unused_search_grant(permission, on));
    in_one_line(&unused.chain(resource(on)).collect::<Vec<_>>())
}

/// For a search permission on a resource where no request checks it.
fn unused_search_grant(permission: Permission, on: &Resource) -> Option<String> {
    let advice = match (permission, on) {
        (_, Resource::Any) => return None,
        (Permission::SEARCH_QUERY, Resource::Type(name) | Resource::Bucket(name, _)) if name == "index" => return None,
        (Permission::SEARCH_ADMIN, Resource::Type(name)) if name == "index" || name == "schema" => return None,
        (Permission::SEARCH_QUERY, Resource::Type(name)) => {
            format!("to allow queries of an index with that name, write `on index {}`", name.escape_debug())
        }
        (Permission::SEARCH_QUERY, _) => "to allow queries of an index, write `on index NAME`".to_owned(),
        (Permission::SEARCH_ADMIN, _) => "write `on index` for all indexes, or `on schema` for all schemas".to_owned(),
        _ => return None,
    };
    Some(format!("{permission} has no effect on {}: {advice}", words(on)))
}

/// For the resource of a grant.
fn resource(on: &Resource) -> Option<String> {
    match on {
        Resource::Type(name) if name.contains('/') => {
            Some(format!("{name:?} is treated as a bucket type name: to specify a bucket, write `on TYPE BUCKET`"))
        }
        Resource::Type(name) | Resource::Bucket(name, _) if ["*", "all", "any"].contains(&&name[..]) => Some(format!(
            "{name:?} is treated as a bucket type name: to cover all types, write `on any` without a bucket"
        )),
        Resource::Bucket(_, name) if name == "*" => {
            Some("\"*\" is treated as a literal bucket name: to cover all buckets, write `on TYPE`".to_owned())
        }
        _ => None,
    }
}

/// For a revoke that finds no grant, or leaves the permission in force.
pub(super) fn revoke(
    before: &Directory,
    after: &Directory,
    permissions: &str,
    on: &Resource,
    names: &Names,
) -> Option<String> {
    let mut warnings = Vec::new();
    for holder in before.named_holders(names).0 {
        for permission in permissions.split(',').filter_map(Permission::named) {
            let who = name(&holder);
            if !grants(before, &holder, permission).contains(&(holder.clone(), on)) {
                warnings.push(format!("{who} had no grant of {permission} on {}", words(on)));
            }
            if let Some((to, wider)) = grants(after, &holder, permission).iter().find(|(_, wider)| covers(wider, on)) {
                warnings.push(format!(
                    "{who} still has {permission}, because that permission is also granted on {} to {}",
                    words(wider),
                    name(to)
                ));
            }
        }
    }
    in_one_line(&warnings)
}

/// For the deletion of sources that do not exist.
pub(super) fn delete_source(before: &Directory, names: &Names, network: Network) -> Option<String> {
    let users = match names {
        Names::All => vec![None],
        Names::Each(names) => names.iter().map(|name| Some(lower_case(name))).collect(),
    };
    let lacks = |user: &Option<&str>| !before.sources().any(|(of, found, _)| (of, found) == (*user, network));
    let warning = |user: Option<&str>| {
        format!("{:?} had no authentication source for the network {network}", user.unwrap_or("all"))
    };
    in_one_line(&users.iter().map(Option::as_deref).filter(lacks).map(warning).collect::<Vec<_>>())
}

fn in_one_line(warnings: &[String]) -> Option<String> {
    const SHOWN_MAX: usize = 4;
    match warnings.split_at_checked(SHOWN_MAX) {
        Some((shown, rest)) if !rest.is_empty() => Some(format!("{}; and {} more", shown.join("; "), rest.len())),
        _ => (!warnings.is_empty()).then(|| warnings.join("; ")),
    }
}

/// The grants by which a holder has a permission: to whom they are, and on what.
fn grants<'a>(directory: &'a Directory, holder: &Holder, permission: Permission) -> Vec<(Holder, &'a Resource)> {
    let mut found = Vec::new();
    for (to, grants) in directory.grants_of(holder.clone()) {
        found.extend(grants.iter().filter(|(_, granted)| granted.contains(permission)).map(|(on, _)| (to.clone(), on)));
    }
    found
}

fn covers(wider: &Resource, on: &Resource) -> bool {
    match (wider, on) {
        (Resource::Any, _) => true,
        (Resource::Type(name), Resource::Bucket(of_type, _)) => name == of_type,
        _ => wider == on,
    }
}

fn name(holder: &Holder) -> &str {
    match holder {
        Holder::All => "all",
        Holder::User(name) | Holder::Group(name) => name,
    }
}

fn words(on: &Resource) -> String {
    match on {
        Resource::Any => "any".to_owned(),
        Resource::Type(name) => format!("{name:?}"),
        Resource::Bucket(of_type, name) => format!("{of_type:?} {name:?}"),
    }
}
