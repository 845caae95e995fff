//! A group of three on this machine: its durable puts beside those of an etcd of three, the time of a takeover, and the
//! primary's memory while a member is away. It needs `etcd` and Linux.
//!
//! `cargo bench --bench group [puts] [takeover] [memory]`

#[path = "../tests/support/cluster.rs"]
mod cluster;
#[path = "../src/group/etcd/generated.rs"]
mod etcd;
#[path = "../tests/support/grpc_client.rs"]
#[allow(dead_code, reason = "this bench uses its part")]
mod grpc_client;
#[path = "../tests/support/mod.rs"]
mod support;

use std::net::SocketAddr;
use std::process::Command;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use self::cluster::{Cluster, PRODUCTION_TIMEOUTS, Process};
use self::etcd::kv_client::KvClient;
use self::grpc_client::{connect, put};

const CLIENTS: usize = 64;
const KEYS: u32 = 10_000;
const VALUE: [u8; 256] = [7; 256];
const PHASE: Duration = Duration::from_secs(5);
const ROUNDS: usize = 5;
const TAKEOVERS: usize = 20;

/// Has each client put for a while. Returns the puts a second, and the median latency.
async fn rate<C>(clients: Vec<C>, time: Duration, put: impl AsyncFn(&mut C, String)) -> (f64, Duration) {
    let began = Instant::now();
    let working = clients.into_iter().map(async |mut client| {
        let mut latencies = Vec::new();
        while began.elapsed() < time {
            let sent = Instant::now();
            put(&mut client, format!("key-{}", fastrand::u32(..KEYS))).await;
            latencies.push(sent.elapsed());
        }
        latencies
    });
    let mut latencies = join_all(working).await.concat();
    latencies.sort();
    (latencies.len() as f64 / began.elapsed().as_secs_f64(), latencies[latencies.len() / 2])
}

async fn rate_of_group(primary: SocketAddr, clients: usize, time: Duration, value: &[u8]) -> (f64, Duration) {
    let clients = join_all((0..clients).map(|_| connect(primary))).await;
    rate(clients, time, async |client, key| _ = put(client, &key, value, 0).await.unwrap()).await
}

/// Starts an etcd of three, and returns the URL of its leader.
fn start_etcd(cluster: &Cluster) -> (Vec<Process>, String) {
    let url = |base: u16, member: u16| format!("http://{}", cluster.address(base + member));
    let peers: Vec<_> = (0..3).map(|member| format!("{member}={}", url(24800, member))).collect();
    let start = |member| {
        let (mut command, dir) = (Command::new("etcd"), cluster.dir.path().join(format!("etcd-{member}")));
        command
            .args(["--name", &format!("{member}"), "--initial-cluster", &peers.join(",")])
            .arg("--data-dir")
            .arg(&dir);
        command.args(["--listen-client-urls", &url(24790, member), "--advertise-client-urls", &url(24790, member)]);
        command.args(["--listen-peer-urls", &url(24800, member), "--initial-advertise-peer-urls", &url(24800, member)]);
        Process::start(command, &dir.with_extension("log"))
    };
    let members = (0..3).map(start).collect();
    let all = format!("--endpoints={}", (0..3).map(|member| url(24790, member)).collect::<Vec<_>>().join(","));
    cluster.etcdctl(&[&all, "put", "ready", "yes"]);
    let states = cluster.etcdctl(&[&all, "endpoint", "status"]);
    let leader = states.lines().find(|line| line.contains(", true,")).unwrap().split(',').next().unwrap();
    (members, leader.to_owned())
}

async fn puts() {
    for count in 1..=3 {
        let cluster = Cluster::of(count, PRODUCTION_TIMEOUTS);
        let (_, latency) = rate_of_group(cluster.grpc(cluster.wait_until_whole()), 1, PHASE, &VALUE).await;
        println!("one client, {} backups: a median put takes {latency:.2?}", count - 1);
    }
    let mut ratios = Vec::new();
    // Each side runs alone, so that neither works in the other's time.
    for _ in 0..ROUNDS {
        let cluster = Cluster::of(3, PRODUCTION_TIMEOUTS);
        let (ours, _) = rate_of_group(cluster.grpc(cluster.wait_until_whole()), CLIENTS, PHASE, &VALUE).await;
        drop(cluster);
        let cluster = Cluster::new(&[]);
        let (_members, leader) = start_etcd(&cluster);
        let clients = join_all((0..CLIENTS).map(async |_| KvClient::connect(leader.clone()).await.unwrap())).await;
        let request = |key| etcd::PutRequest { key, value: VALUE.to_vec(), lease: 0 };
        let (theirs, _) = rate(clients, PHASE, async |client, key| _ = client.put(request(key)).await.unwrap()).await;
        println!("{CLIENTS} clients: {ours:.0} puts a second, etcd {theirs:.0}");
        ratios.push(ours / theirs);
    }
    ratios.sort_by(f64::total_cmp);
    println!("Ombak / etcd: min {:.2}, median {:.2}, max {:.2}", ratios[0], ratios[ROUNDS / 2], ratios[ROUNDS - 1]);
}

async fn takeover() {
    let mut cluster = Cluster::of(3, PRODUCTION_TIMEOUTS);
    for signal in ["KILL", "TERM"] {
        let mut times = Vec::new();
        for _ in 0..TAKEOVERS {
            let primary = cluster.wait_until_whole();
            let others = (0..3).filter(|member| *member != primary).map(|member| connect(cluster.grpc(member)));
            let mut others = join_all(others).await;
            // The signal meets writes in work.
            let loading =
                join_all((0..8).map(|_| connect(cluster.grpc(primary)))).await.into_iter().map(|mut client| {
                    tokio::spawn(async move {
                        while put(&mut client, &fastrand::u16(..).to_string(), VALUE, 0).await.is_ok() {}
                    })
                });
            let loading: Vec<_> = loading.collect();
            sleep(Duration::from_millis(fastrand::u64(200..700))).await;
            let began = Instant::now();
            cluster.signal(primary, signal);
            while join_all(others.iter_mut().map(|client| put(client, "k", VALUE, 0))).await.iter().all(Result::is_err)
            {
                sleep(Duration::from_millis(10)).await;
            }
            times.push(began.elapsed());
            join_all(loading).await;
            cluster.wait_for_end(primary);
            cluster.start(primary);
        }
        times.sort();
        println!(
            "SIG{signal}: writes go on after {:.2?} (median), at worst {:.2?}",
            times[TAKEOVERS / 2],
            times[TAKEOVERS - 1]
        );
    }
}

async fn memory() {
    let value: Vec<u8> = (0..64 * 1024).map(|_| fastrand::u8(..)).collect();
    for state in ["running", "slow", "paused"] {
        let cluster = Cluster::of(3, &[PRODUCTION_TIMEOUTS, &[("OMBAK_STORE_MEMORY_BYTES_MAX", "128MB")]].concat());
        let primary = cluster.wait_until_whole();
        let disturbing = async {
            loop {
                if state == "running" {
                    break;
                }
                cluster.signal((primary + 1) % 3, "STOP");
                sleep(if state == "slow" { Duration::from_millis(900) } else { 9 * PHASE }).await;
                cluster.signal((primary + 1) % 3, "CONT");
                sleep(Duration::from_millis(100)).await;
            }
        };
        let (_, (rate, _)) = tokio::join!(
            timeout(4 * PHASE, disturbing),
            rate_of_group(cluster.grpc(primary), CLIENTS, 4 * PHASE, &value)
        );
        let status =
            std::fs::read_to_string(format!("/proc/{}/status", cluster.members[primary].as_ref().unwrap().0.id()))
                .unwrap();
        let kib: u64 = status
            .lines()
            .find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next()?.parse().ok())
            .unwrap();
        let written_mib = rate * (4 * PHASE).as_secs_f64() / 16.0;
        println!("one backup {state}: {written_mib:.0} MiB written, and the primary had at most {} MiB", kib / 1024);
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let parts: Vec<_> = std::env::args().skip(1).filter(|argument| !argument.starts_with('-')).collect();
    let is_wanted = |part: &str| parts.is_empty() || parts.iter().any(|wanted| wanted == part);
    if is_wanted("puts") {
        puts().await;
    }
    if is_wanted("takeover") {
        takeover().await;
    }
    if is_wanted("memory") {
        memory().await;
    }
}
