//! The state of a group, for operators and metrics.

use serde::{Deserialize, Serialize};

use super::machine::Machine;
use super::member::{EtcdRequest, Group};
use super::roster::{Roster, Shard};
use crate::domain::atomix::{NotServing, Partition, PartitionSet};
use crate::support::sorting::DynSort;
use crate::support::telemetry::measure::Measure;
use crate::support::telemetry::{clock, metrics};

/// The group as one member sees it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Status {
    pub(crate) group: String,
    pub(crate) member: String,
    pub(crate) role: String,
    pub(crate) term: u64,
    pub(crate) primary: Option<String>,
    pub(crate) in_sync_min: usize,
    /// Why this member is not ready, if so.
    pub(crate) problem: Option<String>,
    pub(crate) members: Vec<MemberStatus>,
    #[serde(default)]
    pub(crate) cluster: Option<ClusterStatus>,
}

/// The groups that share the partitions. Those are ranges, such as `1-4,7`.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ClusterStatus {
    pub(crate) name: String,
    pub(crate) groups: Vec<ShardStatus>,
    /// The partitions that no group has, if there are any.
    pub(crate) unclaimed: Option<String>,
    /// Why the other groups may be missing or out of date, if so.
    pub(crate) problem: Option<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ShardStatus {
    pub(crate) name: String,
    pub(crate) partitions: String,
    pub(crate) term: u64,
    pub(crate) primary: Option<String>,
    /// The address of the primary.
    pub(crate) address: Option<String>,
    /// The members that run and are in sync.
    pub(crate) in_sync: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct MemberStatus {
    pub(crate) name: String,
    /// `None` if it does not run.
    pub(crate) address: Option<String>,
    pub(crate) in_sync: bool,
    /// The changes that it has not acknowledged. Only the primary knows this and its problem.
    pub(crate) behind: Option<u64>,
    pub(crate) problem: Option<String>,
}

const ROLES: [&str; 3] = ["primary", "backup", "learner"];

impl Group {
    /// Confirms that this member has every write that was acknowledged before the call. It asks etcd, because a member
    /// that is cut off or was paused still has an old view.
    ///
    /// # Errors
    /// With the reason to doubt it.
    pub(crate) async fn confirm_in_sync(&self) -> Result<(), String> {
        match self.0.etcd.read().await {
            Ok(snapshot) if snapshot.view.as_ref().is_some_and(|view| view.is_in_sync(self.incarnation())) => Ok(()),
            Ok(_) => Err("this member is not in sync".to_owned()),
            Err(error) => Err(format!("this member cannot tell whether it is in sync ({error})")),
        }
    }

    pub(crate) fn status(&self) -> Status {
        let (positions, admitted) = (self.0.maps.positions(), self.0.maps.admit());
        let etcd_failure = self.0.etcd_failures.lock().values().next().cloned();
        let cluster = self.cluster_status();
        let machine = self.machine();
        let (view, seen, me) = (machine.view(), &machine.seen, machine.membership.incarnation);
        let of_member = |name: &str, incarnation: u64, address: Option<&String>| {
            let lead = machine.lead.as_ref().filter(|_| incarnation != me);
            let behind =
                |(at, position): (usize, &u64)| position.saturating_sub(machine.membership.mark(incarnation, at));
            MemberStatus {
                name: name.to_owned(),
                address: address.cloned(),
                in_sync: view.is_some_and(|view| view.is_in_sync(incarnation)),
                behind: lead.map(|_| positions.iter().enumerate().map(behind).sum()),
                problem: lead.and_then(|lead| lead.failure(incarnation)).map(str::to_owned),
            }
        };
        let running =
            seen.present.iter().map(|(name, (found, _))| of_member(name, found.incarnation, Some(&found.address)));
        // A member in sync stays in the list while another directory has its name.
        let away = view.iter().flat_map(|view| &view.members).filter(|member| {
            seen.presence(member).is_none() && (member.in_sync || !seen.present.contains_key(&member.name))
        });
        let mut members: Vec<_> =
            running.chain(away.map(|member| of_member(&member.name, member.incarnation, None))).collect();
        members.dyn_sort_by(|a, b| a.name.cmp(&b.name));
        let is_in_sync = view.is_some_and(|view| view.is_in_sync(me));
        let has_lease = machine.lease().is_some_and(|(_, until)| clock::passed() < until);
        let problem = match (admitted, etcd_failure) {
            (Ok(_), _) => None,
            _ if let Some(failure) = self.0.left_for.get() => {
                Some(format!("this member has left the group until it is restarted: {failure}"))
            }
            (_, Some(failure)) if !has_lease || machine.is_ahead.is_none() => Some(failure.to_string()),
            (Err(refusal), failure) => {
                let problem = match refusal {
                    // The maps learn of a takeover slightly later than the state machine does.
                    NotServing::NotPrimary(_) if machine.lead.is_some() => Some(NotServing::TakingOver.to_string()),
                    NotServing::NotPrimary(_) => problem_of_backup(&machine, has_lease),
                    refusal => Some(refusal.to_string()),
                };
                problem.map(|problem| problem + &failure.map(|failure| format!("; {failure}")).unwrap_or_default())
            }
        };
        Status {
            group: self.0.name.clone(),
            member: machine.rules.name.clone(),
            role: ROLES[if machine.lead.is_some() { 0 } else { 2 - usize::from(is_in_sync) }].to_owned(),
            term: view.map_or(0, |view| view.term),
            primary: Roster::of(&machine).primary.map(|primary| primary.name),
            in_sync_min: view
                .map_or(machine.rules.in_sync_min.max(1), |view| view.in_sync_min(machine.rules.in_sync_min)),
            problem,
            members,
            cluster,
        }
    }

    fn cluster_status(&self) -> Option<ClusterStatus> {
        let (name, topology) = (self.0.cluster.clone()?, self.0.topology.borrow().clone());
        let of_shard = |Shard { group, partitions, roster }: &Shard| ShardStatus {
            name: group.clone(),
            partitions: partitions.to_string(),
            term: roster.term,
            primary: roster.primary.as_ref().map(|primary| primary.name.clone()),
            address: roster.primary.as_ref().map(|primary| primary.address.clone()),
            in_sync: roster.members.iter().map(|(name, _)| name.clone()).collect(),
        };
        let mut groups: Vec<_> = topology.shards().map(of_shard).collect();
        groups.dyn_sort_by(|a, b| a.name.cmp(&b.name));
        let is_unclaimed = |partition: &Partition| topology.others.is_some() && topology.shard_of(*partition).is_none();
        let unclaimed: PartitionSet =
            self.0.maps.partitions().all().filter(is_unclaimed).map(Partition::number).collect();
        let failures = self.0.etcd_failures.lock();
        let problem = failures.get(&EtcdRequest::Cluster).map(ToString::to_string);
        let problem = problem.or_else(|| {
            topology.others.is_none().then(|| "this member has not yet read the group's state from etcd".to_owned())
        });
        Some(ClusterStatus { name, groups, unclaimed: (!unclaimed.is_empty()).then(|| unclaimed.to_string()), problem })
    }
}

fn problem_of_backup(machine: &Machine, has_lease: bool) -> Option<String> {
    let in_sync = machine.view().iter().flat_map(|view| view.in_sync()).map(|member| &*member.name).collect::<Vec<_>>();
    Some(match machine.view() {
        _ if machine.is_ahead == Some(true) || machine.has_met_orphans && machine.seen.view.is_none() => {
            "the group's state is missing from etcd: see `ombak map group recover`".to_owned()
        }
        _ if !has_lease => "this member has no etcd lease".to_owned(),
        _ if !machine.is_registered() && machine.seen.present.contains_key(&machine.rules.name) => {
            "this server cannot register in etcd: either another server has this group_member name, or this server \
             restarted and its previous lease has not expired yet"
                .to_owned()
        }
        None => "the group has not been initialized yet".to_owned(),
        Some(_) if machine.seen.primary().is_none() => {
            format!("there is no primary; only these members have the data to take over: {}", in_sync.join(", "))
        }
        Some(view) if !view.is_in_sync(machine.membership.incarnation) => "this member is not in sync".to_owned(),
        Some(_) => return None,
    })
}

impl Status {
    fn in_sync(&self) -> impl Iterator<Item = &MemberStatus> {
        self.members.iter().filter(|member| member.in_sync)
    }

    /// Role, term, the members in sync and their lag, in one line.
    pub(crate) fn summary(&self) -> String {
        let in_sync: Vec<_> = self.in_sync().map(|member| &*member.name).collect();
        let behind = self.members.iter().filter_map(|member| member.behind).max();
        let behind = behind.map(|changes| format!("; at most {changes} changes behind")).unwrap_or_default();
        format!("{} in term {}; in sync: {}{behind}", self.role, self.term, in_sync.join(", "))
    }

    pub(crate) fn measures(&self) -> Vec<Measure> {
        let mut measures = vec![
            Measure::new(&metrics::GROUP_TERM, self.term),
            Measure::new(&metrics::GROUP_HAS_PRIMARY, self.primary.is_some()),
            Measure::new(&metrics::GROUP_IN_SYNC_MIN, self.in_sync_min),
        ];
        measures.extend(ROLES.map(|role| Measure::labelled(&metrics::GROUP_ROLE, role, self.role == role)));
        // A name has two entries while another directory has it.
        for same in self.members.chunk_by(|a, b| a.name == b.name) {
            let (name, member) = (&same[0].name, same.iter().find(|member| member.address.is_some()));
            let is_in_sync = member.is_some_and(|member| member.in_sync);
            measures.push(Measure::labelled(&metrics::GROUP_MEMBER_IN_SYNC, name.clone(), is_in_sync));
            let behind = member.unwrap_or(&same[0]).behind;
            measures
                .extend(behind.map(|behind| Measure::labelled(&metrics::GROUP_MEMBER_BEHIND, name.clone(), behind)));
        }
        measures
    }
}
