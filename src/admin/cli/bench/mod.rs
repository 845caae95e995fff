//! `ombak bench`: puts load on a server that speaks Riak's protocol, and measures it. It also works with a real Riak.
//!
//! The server may run on the same machine, so a request must cost little here. It is encoded once, and after that only
//! its digits and its value change. Pipelined requests are written together, and the clock is read once for all replies
//! of a read.

mod args;
mod fsync;
mod load;
mod measured;
mod numbers;
mod pace;
mod series;
mod window;

use std::sync::Arc;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};
use parking_lot::Mutex;
use tokio::task::JoinError;

use self::args::{Workload, check};
use self::load::{Load, Templates};
use self::measured::Measured;
use self::numbers::EachOnce;
use self::pace::{Pace, paces};
use self::series::SeriesFile;
use self::window::Window;
use super::connection::Server;
use super::{CliError, CliOutcome};
use crate::admin::config::Settings;
use crate::api::pbc::client::{ClientError, Pipeline};
use crate::support::telemetry::task::{Tasks, spawn_blocking};

pub(crate) use self::args::BenchArgs;

/// The number of steps of the progress bar.
const PROGRESS_STEPS: u64 = 1000;
/// The number of open files besides connections.
const FILES_BESIDE_CONNECTIONS: u64 = 50;
/// The pipeline depth while objects are stored before a run. It is large enough for requests to share fsyncs.
const FILL_PIPELINE: u32 = 16;

pub(crate) async fn run(args: &BenchArgs, settings: &Settings) -> Result<CliOutcome, CliError> {
    check(args)?;
    let series = args.series.clone().map(SeriesFile::create).transpose()?;
    let progress = if args.json { ProgressBar::hidden() } else { progress_bar() };
    let mut measured = match args.workload {
        Workload::Fsync => {
            let (dir, bytes) = (args.dir.clone(), args.value_bytes);
            let measured = Arc::new(Mutex::new(Measured::new(args, Window::from_now(args))));
            let shared = measured.clone();
            let appending = spawn_blocking("the fsync benchmark", move || fsync::append(&dir, bytes, &shared));
            while_shown(&progress, &measured, appending).await?.map_err(ended)??;
            taken(args, &measured)
        }
        _ => load_server(args, &args.server.server(settings).await?, &progress).await?,
    };
    progress.finish_and_clear();
    if let Some(series) = series {
        measured.write_series(series)?;
    }
    let text = if args.json { format!("{:#}\n", measured.to_json(args)) } else { measured.to_text(args) };
    Ok(CliOutcome { text, exit_code: measured.has_refusals().into(), ..CliOutcome::default() })
}

fn progress_bar() -> ProgressBar {
    let style =
        ProgressStyle::with_template("{msg} {wide_bar} {percent}%").unwrap_or_else(|_| ProgressStyle::default_bar());
    ProgressBar::new(PROGRESS_STEPS).with_style(style)
}

/// Waits for `work` and shows the progress. Gives up if the server sends nothing for too long.
async fn while_shown<T>(
    progress: &ProgressBar,
    run: &Mutex<Measured>,
    work: impl Future<Output = T>,
) -> Result<T, CliError> {
    let mut work = std::pin::pin!(work);
    loop {
        tokio::select! {
            done = &mut work => return Ok(done),
            () = tokio::time::sleep(Duration::from_millis(200)) => {
                let run = run.lock();
                let now = Instant::now();
                if run.is_abandoned(now) {
                    return Err(CliError::Failed { reason: "timed out waiting for responses from the server".to_owned() });
                }
                progress.set_position((run.progress(now) * PROGRESS_STEPS as f64) as u64);
            }
        }
    }
}

/// Returns the results of a run.
fn taken(args: &BenchArgs, run: &Mutex<Measured>) -> Measured {
    std::mem::replace(&mut *run.lock(), Measured::new(args, Window::of_requests(0)))
}

async fn load_server(args: &BenchArgs, server: &Server, progress: &ProgressBar) -> Result<Measured, CliError> {
    raise_file_limit(args.connections)?;
    if !args.filled
        && !args.each_once
        && let Some(templates) = Templates::filling(args)?
    {
        progress.set_message("storing objects");
        fill(args, templates, server, progress).await?;
    }
    progress.set_message(args.workload.name());
    let each_once = args.each_once.then(|| args.each_once());
    let part = Part { templates: Templates::new(args)?, each_once, rate: args.rate, depth: args.pipeline };
    load_with(args, part, server, progress).await
}

/// The work that all connections share.
struct Part {
    templates: Templates,
    each_once: Option<EachOnce>,
    rate: Option<u32>,
    /// The number of requests in flight on each connection.
    depth: u32,
}

/// Stores every object that the workload will read.
async fn fill(args: &BenchArgs, templates: Templates, server: &Server, progress: &ProgressBar) -> Result<(), CliError> {
    let each_once = Some(EachOnce::new(args.keys, 1));
    let part = Part { templates, each_once, rate: None, depth: FILL_PIPELINE };
    let filled = load_with(args, part, server, progress).await?;
    match filled.first_refusal() {
        Some(reason) => Err(ClientError::Refused { reason: reason.to_owned() }.into()),
        None => Ok(()),
    }
}

/// Runs the workload until its time is over or all keys were used.
async fn load_with(
    args: &BenchArgs,
    part: Part,
    server: &Server,
    progress: &ProgressBar,
) -> Result<Measured, CliError> {
    let templates = Arc::new(part.templates);
    // All connections are opened first. Otherwise the first ones would have the server to themselves.
    let mut pipelines = Vec::new();
    for _ in 0..args.connections {
        pipelines.push(Pipeline::new(server.connect().await?));
    }
    let window = match &part.each_once {
        Some(each_once) => Window::of_requests(each_once.turns()),
        None => Window::from_now(args),
    };
    let each_once = part.each_once.map(Arc::new);
    let run = Arc::new(Mutex::new(Measured::new(args, window)));
    let mut connections = Tasks::new();
    let mut paces = paces(part.rate, args.connections, &run).map(Vec::into_iter);
    for (number, pipeline) in (0..).zip(pipelines) {
        let seed = args.seed.wrapping_mul(1_000_003).wrapping_add(number);
        let load = Load::new(templates.clone(), seed, each_once.clone());
        let pace = paces.as_mut().and_then(Iterator::next);
        connections.spawn("a benchmark connection", connection(pipeline, load, pace, part.depth as usize, run.clone()));
    }
    while_shown(progress, &run, all(connections)).await??;
    Ok(taken(args, &run))
}

/// Raises the limit on open files, which may be too low for the connections.
fn raise_file_limit(connections: u32) -> Result<(), CliError> {
    let wanted = u64::from(connections) + FILES_BESIDE_CONNECTIONS;
    match rlimit::increase_nofile_limit(wanted) {
        Ok(limit) if limit < wanted => {
            let reason = format!(
                "{connections} connections need {wanted} open files, but the system allows only \
                 {limit}: raise `ulimit -n`, or use fewer connections"
            );
            Err(CliError::Argument { argument: "--connections", reason })
        }
        // If the limit is unknown, it may still be high enough.
        _ => Ok(()),
    }
}

/// Waits until every connection has ended, or one has failed.
async fn all(mut connections: Tasks<Result<(), ClientError>>) -> Result<(), CliError> {
    while let Some(done) = connections.next().await {
        done.map_err(ended)??;
    }
    Ok(())
}

fn ended(error: JoinError) -> CliError {
    CliError::Failed { reason: error.to_string() }
}

/// Sends requests on one connection until the run is over, as many as possible or at the given pace. Then waits for the
/// last replies.
async fn connection(
    mut pipeline: Pipeline,
    mut load: Load,
    mut pace: Option<Pace>,
    depth: usize,
    run: Arc<Mutex<Measured>>,
) -> Result<(), ClientError> {
    let mut now = Instant::now();
    loop {
        let goes_on = !load.is_exhausted() && !run.lock().is_over(now);
        while goes_on && pipeline.in_flight() < depth {
            let since = match &mut pace {
                None => now,
                Some(pace) => match pace.take_due(now) {
                    Some(due) => due,
                    None => break,
                },
            };
            let Some(drawn) = load.draw() else { break };
            pipeline.queue(since, |unsent| load.write(&drawn, unsent));
        }
        // If more requests may be in flight, the next one is sent when it is due.
        let has_room = goes_on && !load.is_exhausted() && pipeline.in_flight() < depth;
        let resting = pace.as_ref().filter(|pace| has_room && !run.lock().is_over(pace.next()));
        if pipeline.in_flight() == 0 && resting.is_none() {
            return Ok(());
        }
        pipeline.flush().await?;
        tokio::select! {
            biased;
            waited = pipeline.wait(), if pipeline.in_flight() > 0 => waited?,
            () = due(resting) => {}
        }
        now = Instant::now();
        if has_room && let Some(pace) = &mut pace {
            pace.wake(now);
        }
        while let Some(received) = pipeline.take_received(now)? {
            run.lock().take(received, now);
        }
    }
}

/// Resolves when the next request is due, or never if there is no pace.
async fn due(resting: Option<&Pace>) {
    match resting {
        Some(pace) => pace.due().await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        #[command(flatten)]
        bench: BenchArgs,
    }

    pub(super) fn args(line: &str) -> BenchArgs {
        Cli::parse_from(["test"].into_iter().chain(line.split_whitespace())).bench
    }

    /// A server that answers pings forever.
    async fn ping_server() -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut ping = [0; 5];
            while stream.read_exact(&mut ping).await.is_ok() {
                stream.write_all(&[0, 0, 0, 1, 2]).await.unwrap();
            }
        });
        address
    }

    async fn answered(line: &str) -> u64 {
        let args = args(line);
        let pipeline = Pipeline::new(Server::from(ping_server().await).connect().await.unwrap());
        let each_once = args.each_once.then(|| Arc::new(args.each_once()));
        let window = match &each_once {
            Some(each_once) => Window::of_requests(each_once.turns()),
            None => {
                let now = Instant::now();
                Window { begin: now, until: now + Duration::from_millis(100), ..Window::from_now(&args) }
            }
        };
        // The test server knows only pings. Each counts as a turn.
        let load = Load::new(Arc::new(Templates::new(&self::args("ping")).unwrap()), 1, each_once);
        let run = Arc::new(Mutex::new(Measured::new(&args, window)));
        let pace = paces(args.rate, args.connections, &run).and_then(|mut paces| paces.pop());
        connection(pipeline, load, pace, args.pipeline as usize, run.clone()).await.unwrap();
        run.lock().to_json(&args)["requests_with_warm_up"].as_u64().unwrap()
    }

    #[tokio::test]
    async fn a_paced_connection_ends_with_its_last_reply() {
        for rate in [1_u64, 50, 1000, 1_000_000] {
            for pipeline in [1, 16] {
                let line = format!("ping --connections 1 --rate {rate} --pipeline {pipeline}");
                let most = rate / 10 + 1;
                let answered = answered(&line).await;
                assert!((1..=most).contains(&answered), "{line}: {answered}");
            }
        }
        assert!(answered("ping --connections 1 --pipeline 4").await >= 4);
    }

    #[tokio::test]
    async fn a_run_goes_on_until_enough_are_answered() {
        // A tenth of a second is enough for 10 of the first requests, and for fewer than 100,000 of the second.
        for line in ["ping --rate 100 --requests-min 30", "ping --pipeline 16 --requests-min 100000"] {
            let wanted = args(line).requests_min;
            let answered = answered(&format!("{line} --connections 1")).await;
            assert!((wanted..wanted + 1000).contains(&answered), "{line}: {answered}");
        }
    }

    #[tokio::test]
    async fn a_run_through_all_keys_ends_with_the_last() {
        for line in ["put --pipeline 7", "put --rate 10000", "bigset --elements 1"] {
            assert_eq!(answered(&format!("{line} --connections 1 --keys 50 --each-once")).await, 50, "{line}");
        }
        assert_eq!(answered("bigset --elements 10 --connections 1 --keys 45 --each-once").await, 5);
    }

    #[tokio::test]
    async fn what_does_not_go_together_is_refused() {
        for (line, reason) in [
            ("fsync --rate 10", "--rate: cannot be used with the fsync workload"),
            ("fsync --each-once", "--each-once: cannot be used with this workload"),
            ("mixed --each-once", "--each-once: cannot be used with this workload"),
            ("put --elements 2", "--elements: applies only to the set and bigset workloads"),
        ] {
            let refused = run(&args(line), &Settings::of_config(Default::default(), &[])).await.unwrap_err();
            assert_eq!((refused.to_string(), refused.exit_code()), (reason.to_owned(), 2), "{line}");
        }
        assert!(Cli::try_parse_from(["test", "put", "--each-once", "--seconds", "3"]).is_err());
    }
}
