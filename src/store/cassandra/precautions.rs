//! The rules that protect acknowledged writes.

/// A rule of the store. Tests turn off one rule at a time, and show what is lost without it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precaution {
    /// A server makes its writes of an object one after another.
    Turns,
    /// The next write waits until the outcome of the current one is known, even if its client has disconnected.
    TurnsAreKept,
    /// No write is acknowledged after its deadline.
    Deadline,
    /// An object is read again if a write may have begun during the read.
    SecondLook,
    /// A context covers the last write of an actor only if that write is complete.
    Completeness,
    /// A server's own write is not complete before its outcome is known.
    OwnWritesEnd,
    /// An old write is complete only if it can no longer be acknowledged.
    Age,
    /// The knowledge of another server counts only if it was written before the read began.
    ToldBefore,
    /// A server writes only with a valid lease, and only with times before its end.
    LeaseToWrite,
    /// A server acknowledges writes only with a valid lease.
    LeaseToAcknowledge,
    /// A server takes over an actor only after its lease has ended by all clocks.
    LeaseIsOver,
    /// A server that takes over an actor starts after all times that may have been issued for it.
    LeaseGoesOn,
    /// The context of a client never deletes later writes, even if it has times in the future.
    NothingOfTheFuture,
    /// A server whose clock is wrong does not write.
    RightTime,
    /// A server changes its actor if another server writes as the same one.
    OneServerAnActor,
    /// The name of an object is written before the object.
    NamesFirst,
    /// A server writes a name again after some time.
    NamesAreRenewed,
    /// The name of an object is marked before the object is deleted.
    NamesAreMarked,
    /// The names of deleted objects stay until no server relies on them.
    LateCleaning,
    /// The removal of a name does not remove a newer write of it.
    ExactCleaning,
    /// Index entries are written before the object.
    EntriesFirst,
    /// The index entries of a replaced value are removed after the new value is written.
    OldEntriesLast,
    /// The index entries of a failed put stay until its value can no longer appear, nor that of an earlier put.
    LateUndoing,
    /// The index entries of a failed put stay if another value has them too.
    UndoingSparesLiving,
    /// A server finishes a write with an unknown outcome before its next write of the object.
    DoubtsEnd,
    /// No server takes the actor of a crashed server for a long time.
    ActorsRest,
    /// The marker of a conditional write deletes older markers, which may still be on their way.
    MarkersReplace,
    /// A guarded write is sent only after a quorum has its intent.
    IntentsFirst,
    /// A read of several pages checks that no update came in between.
    PagesAgree,
}

impl Precaution {
    /// All rules.
    pub const ALL: [Self; 29] = [
        Self::Turns,
        Self::TurnsAreKept,
        Self::Deadline,
        Self::SecondLook,
        Self::Completeness,
        Self::OwnWritesEnd,
        Self::Age,
        Self::ToldBefore,
        Self::LeaseToWrite,
        Self::LeaseToAcknowledge,
        Self::LeaseIsOver,
        Self::LeaseGoesOn,
        Self::NothingOfTheFuture,
        Self::RightTime,
        Self::OneServerAnActor,
        Self::NamesFirst,
        Self::NamesAreRenewed,
        Self::NamesAreMarked,
        Self::LateCleaning,
        Self::ExactCleaning,
        Self::EntriesFirst,
        Self::OldEntriesLast,
        Self::LateUndoing,
        Self::UndoingSparesLiving,
        Self::DoubtsEnd,
        Self::ActorsRest,
        Self::MarkersReplace,
        Self::IntentsFirst,
        Self::PagesAgree,
    ];
}

/// The rules that a store follows: all, or all but one in tests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Precautions {
    left_out: Option<Precaution>,
}

impl Precautions {
    /// All rules but one.
    pub fn without(left_out: Precaution) -> Self {
        Self { left_out: Some(left_out) }
    }

    /// Whether the store follows a rule.
    pub(super) fn include(self, precaution: Precaution) -> bool {
        self.left_out != Some(precaution)
    }
}
