//! The test of the whole program. In each round, some [activities](activities) run at once under a cap on memory:
//! against one server, or against two over Cassandra, between which all clients hop. The default rounds are fixed. With
//! a time limit, a seed picks the activities of each round. Whatever runs, these hold:
//!
//! - Every answer and every finished copy agrees with the model ([`ledger`]).
//! - Requests are answered, unless the server is ending or its disk is full ([`round`]).
//! - Writes wait for memory only behind other writes, and `/readyz` and `status` are true ([`jobs::health`]).
//! - Neither the server nor a command exceeds the cap ([`program`]).
//!
//! [`failover`] tests a second topology: a primary with two standbys. [`datacenters`] tests a third: two Cassandra
//! datacenters that both accept writes.
//!
//! Run it with `cargo test --test whole -- --nocapture`. [`settings`] lists the variables. It needs Linux.
#![cfg(target_os = "linux")]

mod activities;
mod clients;
mod conductor;
mod coverage;
mod datacenters;
mod deleted_files;
mod disk;
mod failover;
#[path = "../support/grpc_client.rs"]
#[allow(dead_code, reason = "this test uses its part")]
mod grpc_client;
mod jobs;
mod ledger;
mod model;
mod pace;
mod program;
#[path = "../support/requests.rs"]
mod requests;
mod round;
mod settings;
#[path = "../support/mod.rs"]
mod support;
mod worker;

use std::time::{Duration, Instant};

use fastrand::Rng;

use self::activities::Activity;
use self::settings::{SETTINGS, scaled};

#[test]
fn the_promises_hold_whatever_runs() {
    if !SETTINGS.is_shared
        && let Some(status) = disk::run_in_namespace("the_promises_hold_whatever_runs")
    {
        return assert!(status.success(), "the test has failed in its namespace");
    }
    if SETTINGS.python.is_none() {
        println!("skipped: Riak's client for Python, since OMBAK_WHOLE_PYTHON is not set");
    }
    let Some(duration) = SETTINGS.duration else {
        for chosen in activities::fixed_rounds() {
            play(SETTINGS.seed, &chosen, None, Rng::with_seed(SETTINGS.seed));
        }
        return;
    };
    let seconds = scaled(15..30, 30..300);
    let end = Instant::now() + duration;
    for seed in SETTINGS.seed.. {
        let mut random = Rng::with_seed(seed);
        let left = || end.saturating_duration_since(Instant::now());
        let length = Duration::from_secs(random.u64(seconds.clone())).min(left());
        // Some rounds have few activities, which leaves each more of the machine.
        let share = 0.2 + 0.5 * random.f64();
        let chosen = activities::choose(|_| random.f64() < share);
        play(seed, &chosen, Some(length), random);
        if left().as_secs() < seconds.start {
            break;
        }
    }
}

fn play(seed: u64, chosen: &[&'static Activity], length: Option<Duration>, random: Rng) {
    let names = chosen.iter().map(|activity| activity.name).collect::<Vec<_>>().join(",");
    println!("seed {seed}: {names}");
    if let Err(why) = conductor::play(chosen, length, random) {
        let seconds = length.map(|length| format!("OMBAK_WHOLE_SECONDS={} ", length.as_secs())).unwrap_or_default();
        panic!("{why}\nactivities: {names}\nto repeat it: {seconds}{}", SETTINGS.command_for(seed, "promises"));
    }
}

#[test]
#[cfg(debug_assertions)]
fn a_feed_that_skips_entries_is_found() {
    expect_found("feed_skips_entries", "changes");
}

#[test]
#[cfg(debug_assertions)]
fn a_search_index_that_skips_entries_is_found() {
    expect_found("search_skips_entries", "search");
}

#[test]
#[cfg(debug_assertions)]
fn missing_entries_of_the_expiry_queue_are_found() {
    expect_found("write_omits_expiry_entry", "removals");
    expect_found("rebuild_omits_expiry_entries", "removals");
}

/// Only a debug build has planted faults. Every assertion that the fault can trigger must include "differs" in its
/// message.
#[cfg(debug_assertions)]
fn expect_found(fault: &str, activity: &str) {
    let mut round = std::process::Command::new(std::env::current_exe().unwrap());
    round.args(["--nocapture", "promises"]).env("PLANTED_FAULT", fault).env("OMBAK_WHOLE_ACTIVITIES", activity);
    let told = support::text(&round.env_remove("OMBAK_WHOLE_SECONDS").output().unwrap().stderr);
    assert!(told.lines().any(|line| line.starts_with(&format!("{activity}: ")) && line.contains(" differs")), "{told}");
}
