//! Compares every answer about plain objects with a model of the rules, in long random histories of requests.
//!
//! A failure prints the seed of its history. `KV_MODEL_SEED=n cargo test --lib kv_model` runs this history alone.

mod history;
mod rules;
mod subjects;
mod workload;

use self::history::{Reaping, run, seeds};
use self::subjects::{Embedded, Paused};

#[tokio::test(start_paused = true)]
async fn histories_with_a_paused_clock() {
    for seed in seeds(0, crate::tests::sized(10, 200)) {
        run(seed, 600, Reaping::WhenTold, &mut Paused::start(Reaping::WhenTold).await).await;
    }
}

#[tokio::test]
async fn histories_on_disk() {
    for seed in seeds(1000, crate::tests::sized(2, 6)) {
        let reaping = if seed.is_multiple_of(2) { Reaping::Never } else { Reaping::AtOnce };
        run(seed, 800, reaping, &mut Embedded::start(reaping).await).await;
    }
}
