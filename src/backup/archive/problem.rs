//! The problems that a server reports about its role. The strings in them describe histories.

/// Why a primary may not be serving the data that its operator expects.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub(crate) enum Conflict {
    #[error(
        "the database has forked, and several servers may be accepting writes: {0}. Run `ombak promote --force` on the \
         server that you want to keep, and then merge the other server's writes"
    )]
    Fork(String),
    #[error(
        "the archive has several current histories: {0}. If one is a separate database, run `ombak archive dismiss \
         --history ID` with its ID. Otherwise, run `ombak promote --force` on the primary whose data you want to keep, \
         which stops the others"
    )]
    RivalLines(String),
    #[error(
        "a standby has begun {0}, and other standbys no longer follow this server. If that promotion was interrupted, \
         run `ombak promote` on that standby again, or `ombak promote --force` here"
    )]
    UnfinishedPromotion(String),
    #[error(
        "this server started with an empty store, although the archive has data in {other}. If this server should \
         be a standby, set standby_of_archive and empty its data directory. To serve that data, \
         restore it into an empty directory with `--history {other_id:016x}`. To keep this separate database, run \
         `ombak archive dismiss --history {own_id:016x}`"
    )]
    EmptyStart { own_id: u64, other_id: u64, other: String },
    #[error(
        "this server writes a side branch: standbys and restores follow {other} instead. If that is intended, run \
         `ombak archive dismiss --history {own_id:016x}`. To replace that primary with this server, run `ombak promote \
         --force`"
    )]
    SideBranch { own_id: u64, other: String },
    #[error(
        "this server writes a separate database beside {other}, whose primary is silent. If that is intended, run \
         `ombak archive dismiss --history {own_id:016x}`. To replace that primary with this server, run `ombak promote \
         --force`"
    )]
    SeparateDatabase { own_id: u64, other: String },
    #[error("another standby of {url} was promoted, so two servers may be accepting writes: stop one of them")]
    LaterPromotion { url: String },
}

/// Why a standby is not up to date, or a former primary is not becoming a standby.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error(transparent)]
    Conflict(Conflict),
    #[error("the archive does not contain history {0:016x}: check the URL")]
    NoHistory(u64),
    #[error("all primaries have been replaced: run `ombak promote --force` on one of them")]
    NoPrimary,
    #[error("another standby was promoted, but {0} is not being written to this archive yet")]
    PromotionNotArchived(String),
    #[error("the primary moved, but {0} is not being written to this archive yet")]
    MoveNotArchived(String),
    #[error(
        "another standby was promoted, but {0} has no record of its branch point. If its server runs release 0.3.0, \
         upgrade that server so that this standby can follow it"
    )]
    NoBranchPoint(String),
    #[error(
        "this standby may have data that the current {0} lacks, so it does not follow that history. Compare the two \
         servers. Then either recover what is missing and empty this standby's store, or make this server the primary \
         with `ombak promote --force`"
    )]
    Diverged(String),
    #[error(
        "the primary of {0} was replaced, and no history continues it. This standby may have data that the current \
         primary lacks: export what you need, and then empty its store"
    )]
    NotContinued(String),
    #[error(
        "the primary is silent, and another server has begun {0}, which may lack data that this standby has. Start the \
         primary, or run `ombak promote` here"
    )]
    Challenged(String),
    #[error(
        "the primary has left this archive, and may be accepting writes that this standby cannot receive. Restore the \
         primary's archive_url, or create a standby of its new archive"
    )]
    PrimaryLeft,
    #[error("the promotion of this standby did not finish: run `ombak promote` again")]
    UnfinishedPromotion,
    #[error(
        "this server may have writes that the new primary lacks, so it does not become a standby. Merge any stranded \
         writes that `ombak status` reports on the new primary, and only then empty this server's data directory"
    )]
    HasStrandedWrites,
    #[error("this standby cannot read the archive, so the state of its primary is unknown: {0}")]
    UnreadableArchive(String),
    /// The archive or the store has failed, or the log has a gap.
    #[error("{0}")]
    Failure(String),
}

/// What a primary knows about an archive that it has stopped writing to.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub(super) enum LeftArchive {
    #[error("Its standbys no longer receive writes")]
    Notified,
    #[error("Do not promote its standbys, because they could not be told ({0})")]
    Unreachable(String),
    #[error("Another server has taken over there, so two servers may be accepting writes")]
    HasNewPrimary,
}
