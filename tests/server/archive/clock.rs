//! The primary's clock is ahead for a moment.

use std::fs::File;

use super::Site;
use crate::archives::*;
use crate::dumps::succeeded;
use crate::releases::deployment::ShiftedClock;
use crate::support::{text, wait_until};

#[test]
fn writes_dated_in_the_future_are_reported_by_status_and_restores() {
    let Some(clock) = ShiftedClock::new() else { return };
    let site = Site::in_directory();
    let shift_path = site.path("shift");
    let shift = File::create(&shift_path).unwrap();
    let mut env: Vec<_> = clock.env.iter().map(|(name, value)| (&name[..], &value[..])).collect();
    env.extend([("CLOCK_SHIFT_SECONDS", "0"), ("CLOCK_SHIFT_FILE", shift_path.to_str().unwrap())]);
    let mut primary = site.primary("data", &env);
    primary.warnings();
    make(&primary, 0..2);
    wait_until_shipped(&primary);
    assert!(!primary.printed(&["status"]).contains("in the future"));
    shift.set_len(2 * 60 * 60).unwrap();
    make(&primary, 2..8);
    shift.set_len(0).unwrap();
    make(&primary, 8..20);
    for round in ["running", "restarted"] {
        wait_until(round, || text(&primary.ombak(&["status"]).stdout).contains("in the future"));
        stop(primary);
        primary = site.primary("data", &[]);
        primary.warnings();
    }
    // These have correct times again, but must not be restored without the earlier writes.
    make(&primary, 20..30);
    let moment = now();
    stop(primary);
    let restore = site.restore("present", &["--at", &moment]);
    assert!(restore.status.success() && text(&restore.stderr).contains("in the future"), "{restore:?}");
    assert_eq!(State::of(&site.start("present", &[])), State::after(2));
    succeeded(site.restore("all", &[]));
    let mut restored = site.start("all", &[]);
    restored.warnings();
    assert_eq!(State::of(&restored), State::after(30));
}
