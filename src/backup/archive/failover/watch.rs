//! Watches the histories that a primary has superseded: fences their servers, and reports the writes stranded in them.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use tokio::time::Instant;

use super::register::register;
use super::server::{Local, Promoted, Server};
use crate::backup::archive::decide::losses::cut_off;
use crate::backup::archive::decide::standing::{conflict, replacement, unfenced};
use crate::backup::archive::error::ArchiveError;
use crate::backup::archive::following::Following;
use crate::backup::archive::history::{History, PROMOTED, Promotion};
use crate::backup::archive::problem::Conflict;
use crate::backup::archive::record::Source;
use crate::backup::archive::tree::{Node, Tree, TreeReader};
use crate::backup::archive::write_count::{Stranded, WriteCounter};
use crate::support::fault;
use crate::support::sorting::DynSort;

/// Most changes follow soon after a start or a promotion. After this time, the tree is read less often.
const EVENTFUL_TIME: Duration = Duration::from_secs(15 * 60);
const QUIET_SURVEY_INTERVAL: Duration = Duration::from_secs(60);
/// A promotion normally fences the primary within this time of its claim.
const CLAIM_TIME: Duration = Duration::from_secs(3);

pub(super) struct Watch<'a, L> {
    server: &'a Server<L>,
    history: History,
    pub(super) reader: TreeReader,
    counter: WriteCounter,
    /// The histories that have ended without stranded writes, and so need no further requests.
    settled: BTreeSet<u64>,
    /// The side branches and superseded histories of other databases, which need no requests either.
    unrelated: BTreeSet<u64>,
    /// What this watch last reported. A server with two archives has two watches.
    conflict: Option<Conflict>,
    stranded: BTreeMap<u64, Stranded>,
    began: Instant,
    /// When this watch first saw a standby's claim on its history.
    claimed_at: Option<Instant>,
}

impl<'a, L: Local> Watch<'a, L> {
    pub(super) fn new(server: &'a Server<L>, history: &History) -> Self {
        let (reader, (counter, settled, conflict, stranded)) = (TreeReader::new(history.storage()), Default::default());
        Self {
            server,
            history: history.clone(),
            reader,
            counter,
            settled,
            unrelated: BTreeSet::new(),
            conflict,
            stranded,
            began: Instant::now(),
            claimed_at: None,
        }
    }

    pub(super) async fn read(&mut self) -> Result<Tree, ArchiveError> {
        self.reader.read(|node| !self.settled.contains(&node.id) && !self.unrelated.contains(&node.id)).await
    }

    pub(super) fn interval(&self) -> Duration {
        if self.claimed_at.unwrap_or(self.began).elapsed() < EVENTFUL_TIME {
            self.server.survey_interval() / 2
        } else {
            QUIET_SURVEY_INTERVAL
        }
    }

    pub(super) async fn review(&mut self, tree: &Tree, own: &Node) -> Result<(), ArchiveError> {
        let is_claimed = own.folder.claim.as_ref().is_some_and(|claim| claim.silent_since.is_none());
        if !is_claimed || self.claimed_at.get_or_insert_with(Instant::now).elapsed() >= CLAIM_TIME {
            self.report_conflict(conflict(tree, own, self.server.options.allows_empty_start));
        }
        let lines = [own, tree.challenged_by(own).unwrap_or(own)].map(|node| node.place().line);
        let unrelated = tree.nodes().filter(|it| !lines.contains(&it.place().line) && !tree.is_main(it));
        self.unrelated.extend(unrelated.map(|it| it.id));
        let mut fenced = Ok(());
        for id in unfenced(tree, own) {
            let promotion = Promotion { standby: own.id, time: own.record.began };
            fenced = fenced.and(self.history.sibling(id).create_json(PROMOTED, &promotion).await.map(drop));
        }
        let mut stranded = BTreeMap::new();
        for cut in cut_off(tree, own) {
            let node = cut.node;
            self.unrelated.remove(&node.id);
            if !self.settled.contains(&node.id) {
                match self.counter.stranded(self.history.storage(), cut).await? {
                    None if fault::is_planted("miss-late-writes") => self.settled.extend([node.id]),
                    None => self.settled.extend(node.folder.end.map(|_| node.id)),
                    Some(writes) => stranded.extend([(node.id, writes)]),
                }
            }
        }
        self.report_stranded(stranded);
        fenced
    }

    pub(super) fn report_conflict(&mut self, conflict: Option<Conflict>) {
        if conflict != self.conflict {
            conflict.iter().for_each(|conflict| tracing::warn!("{conflict}"));
            self.server.update_status(|status| status.conflict.clone_from(&conflict));
            self.conflict = conflict;
        }
    }

    pub(super) fn report_stranded(&mut self, stranded: BTreeMap<u64, Stranded>) {
        for (id, writes) in stranded.iter().filter(|(id, _)| !self.stranded.contains_key(id)) {
            tracing::error!(history = %format!("{id:016x}"), writes = writes.count,
                "this server may lack writes that are stranded in an earlier history: see `ombak status`"
            );
        }
        self.server.update_status(|status| {
            status.stranded.retain(|id, _| !self.stranded.contains_key(id));
            status.stranded.extend(&stranded);
        });
        self.stranded = stranded;
    }

    async fn survey_former_archive(&mut self, source: Source) -> Result<(), ArchiveError> {
        let mut tree = self.read().await?;
        let has_parent = source.parent.is_some_and(|parent| tree.node(parent.history).is_some());
        if has_parent && tree.node(self.history.id).is_none_or(Node::is_pending) {
            register(self.server, &self.history, &mut self.reader, tree, source).await?;
            tree = self.read().await?;
        }
        match tree.node(self.history.id).map(|own| (own, replacement(&tree, own))) {
            Some((own, None)) => return self.review(&tree, own).await,
            Some((_, Some(_))) => {
                self.report_conflict(Some(Conflict::LaterPromotion { url: self.history.archive_url().to_owned() }));
            }
            None => self.report_stranded(BTreeMap::new()),
        }
        Ok(())
    }
}

/// Ends the other lines that may be serving the same database as `own`. Returns `None` if there are none.
pub(super) async fn replace_rivals(
    server: &Server<impl Local>,
    own: &History,
    tree: &Tree,
) -> Result<Option<Promoted>, ArchiveError> {
    let rivals = tree.node(own.id).map(|own| tree.rivals(own)).unwrap_or_default();
    let mut members: Vec<_> = rivals.iter().flat_map(|rival| tree.members(rival.place().line)).collect();
    // Fencing the highest rank ends a line. That comes last, so that the command can be repeated after a failure.
    members.dyn_sort_by_key(|node| node.place().rank);
    let promotion = Promotion { standby: own.id, time: server.local.now() };
    for node in members {
        match node.is_pending() {
            // An earlier marker may name a history that has been deleted.
            true => own.sibling(node.id).put_json(PROMOTED, &promotion).await?,
            false => _ = own.sibling(node.id).create_json(PROMOTED, &promotion).await?,
        }
    }
    let names: Vec<_> = rivals.iter().map(|rival| tree.last_archived(rival).to_string()).collect();
    let warning =
        format!("this server may lack writes of {}. `ombak status` reports them as stranded", names.join(" and "));
    Ok((!names.is_empty()).then(|| Promoted::by_force("This server is now the only primary", warning)))
}

/// Watches the archive that a promoted standby used to follow, if the server does not write to that archive.
pub(super) async fn former_archive(server: &Server<impl Local>, former: Option<&Following>) -> Infallible {
    let storage = server.followed.clone().filter(|_| !server.has_one_archive());
    let (Some(storage), Some(&Following { standby, source: Some(source), .. })) = (storage, former) else {
        server.update_status(|status| status.has_checked |= server.written.is_none());
        pending::<!>().await
    };
    let (mut watch, mut has_failed) = (Watch::new(server, &History::new(storage, standby)), false);
    loop {
        let requests = server.status().survey_requests;
        let surveyed = watch.survey_former_archive(source).await;
        if let (Err(error), false) = (&surveyed, has_failed) {
            tracing::warn!(%error,
                "cannot check that the former primary has stopped, or whether it has stranded writes; retrying"
            );
        }
        has_failed = surveyed.is_err();
        server.update_status(|status| status.has_checked |= server.written.is_none());
        server.wait_for_survey(watch.interval(), requests).await;
    }
}
