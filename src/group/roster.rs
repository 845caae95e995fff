//! The members as clients see them.

use super::machine::Machine;

/// What the discovery services tell.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Roster {
    pub(crate) term: u64,
    pub(crate) primary: Option<String>,
    /// The names and addresses of the members that run and are in sync, by name.
    pub(crate) members: Vec<(String, String)>,
}

impl Roster {
    pub(super) fn of(machine: &Machine) -> Self {
        let (Some(view), seen) = (machine.view(), &machine.seen) else { return Self::default() };
        let running =
            view.in_sync().filter_map(|member| Some((member.name.clone(), seen.presence(member)?.address.clone())));
        Self {
            term: view.term,
            primary: seen.primary().map(|(member, _)| member.name.clone()),
            members: running.collect(),
        }
    }
}
