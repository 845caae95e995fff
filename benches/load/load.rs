//! The load generator of `benches/compare.sh`. One event loop drives either server, so the comparison does not depend on
//! the efficiency of two different clients.

mod http;
mod pbc;
mod resp;
mod workload;

use std::error::Error;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::time::{Duration, Instant};
use std::{env, thread};

use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Token};

use self::workload::Workload;

type Result<T> = std::result::Result<T, Box<dyn Error>>;

const USAGE: &str = "usage: load pbc|http|v1|resp ADDRESS WORKLOAD KEYS CONNECTIONS \
                     (once PIPELINE | closed PIPELINE SECONDS | paced RATE SECONDS)";
const SILENCE_MAX: Duration = Duration::from_secs(60);
const READ_BYTES: usize = 64 * 1024;

/// Prints the number of requests, their rate, and the p50, p99 and p99.9 latencies in microseconds.
fn main() -> Result<()> {
    let arguments: Vec<String> = env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let [protocol, address, name, keys, connections, ref mode @ ..] = arguments[..] else { return Err(USAGE.into()) };
    let workload = match protocol {
        "http" => http::riak_workload(name),
        "v1" => http::v1_workload(name),
        "pbc" => pbc::workload(name),
        "resp" => resp::workload(name),
        _ => return Err(USAGE.into()),
    };
    let stride = keys.parse::<u64>()? / workload::objects(name) as u64;
    let workload = workload.ok_or("unknown workload")?.with_stride(stride);
    let streams: Vec<_> = (0..connections.parse::<usize>()?).map(|_| connect(address)).collect::<io::Result<_>>()?;
    let (random_key, began) = (|| fastrand::u64(..stride), Instant::now());
    let mut latencies = match *mode {
        ["once", pipeline] => {
            let mut all = 0..stride;
            closed_loop(&streams, &workload, pipeline.parse()?, |_| all.next())?
        }
        ["closed", pipeline, seconds] => {
            let end = began + Duration::from_secs_f64(seconds.parse()?);
            closed_loop(&streams, &workload, pipeline.parse()?, |now| (now < end).then(random_key))?
        }
        ["paced", rate, seconds] => paced(&streams, &workload, rate.parse()?, seconds.parse()?, random_key)?,
        _ => return Err(USAGE.into()),
    };
    let (count, seconds) = (latencies.len(), began.elapsed().as_secs_f64());
    latencies.sort_unstable();
    let [p50, p99, p999] = [500, 990, 999].map(|per_mille| latencies[count * per_mille / 1000].as_micros());
    println!("{count} {:.2} {p50} {p99} {p999}", count as f64 / seconds);
    Ok(())
}

fn connect(address: &str) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address)?;
    stream.set_nodelay(true)?;
    stream.set_nonblocking(true)?;
    Ok(stream)
}

/// Each connection sends a batch of requests, and waits for all responses before it sends the next batch.
fn closed_loop(
    streams: &[TcpStream],
    workload: &Workload,
    pipeline: usize,
    mut next_key: impl FnMut(Instant) -> Option<u64>,
) -> Result<Vec<Duration>> {
    let (mut latencies, mut batch) = (Vec::new(), Vec::new());
    let mut send_batch = |stream, now| {
        batch.clear();
        let mut count = 0;
        for key in std::iter::from_fn(|| next_key(now)).take(pipeline) {
            workload.append_request(key, &mut batch);
            count += 1;
        }
        send(stream, &batch).map(|()| (now, count))
    };
    let mut in_flight = streams.iter().map(|it| send_batch(it, Instant::now())).collect::<io::Result<Vec<_>>>()?;
    let mut active = in_flight.iter().filter(|(_, count)| *count > 0).count();
    receive(streams, workload, |connection, now| {
        let (sent, left) = &mut in_flight[connection];
        latencies.push(now - *sent);
        *left -= 1;
        if *left == 0 {
            (*sent, *left) = send_batch(&streams[connection], now)?;
            active -= usize::from(*left == 0);
        }
        Ok(active == 0)
    })?;
    Ok(latencies)
}

/// Sends requests at fixed intervals, even if earlier ones are unanswered. Latency counts from the scheduled time.
fn paced(
    streams: &[TcpStream],
    workload: &Workload,
    rate: usize,
    seconds: usize,
    next_key: impl Fn() -> u64 + Sync,
) -> Result<Vec<Duration>> {
    let (began, total, mut latencies) = (Instant::now(), rate * seconds, Vec::new());
    let due = |number: usize| began + Duration::from_secs_f64(number as f64 / rate as f64);
    thread::scope(|scope| {
        scope.spawn(|| {
            let mut request = Vec::new();
            for (number, stream) in (0..total).zip(streams.iter().cycle()) {
                thread::sleep(due(number).saturating_duration_since(Instant::now()));
                request.clear();
                workload.append_request(next_key(), &mut request);
                send(stream, &request).expect("cannot send a request");
            }
        });
        let mut oldest_unanswered: Vec<usize> = (0..streams.len()).collect();
        receive(streams, workload, |connection, now| {
            latencies.push(now - due(oldest_unanswered[connection]));
            oldest_unanswered[connection] += streams.len();
            Ok(latencies.len() == total)
        })
    })?;
    Ok(latencies)
}

fn send(mut stream: &TcpStream, mut bytes: &[u8]) -> io::Result<()> {
    while !bytes.is_empty() {
        match stream.write(bytes) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => thread::yield_now(),
            written => bytes = &bytes[written?..],
        }
    }
    Ok(())
}

/// Passes the connection and time of each response to `on_response`, until that returns true.
fn receive(
    streams: &[TcpStream],
    workload: &Workload,
    mut on_response: impl FnMut(usize, Instant) -> io::Result<bool>,
) -> Result<()> {
    let (mut poll, mut events) = (Poll::new()?, Events::with_capacity(streams.len()));
    for (connection, stream) in streams.iter().enumerate() {
        poll.registry().register(&mut SourceFd(&stream.as_raw_fd()), Token(connection), Interest::READABLE)?;
    }
    let (mut inputs, mut buffer) = (vec![Vec::new(); streams.len()], vec![0; READ_BYTES]);
    loop {
        poll.poll(&mut events, Some(SILENCE_MAX))?;
        if events.is_empty() {
            return Err("the server does not respond".into());
        }
        for Token(connection) in events.iter().map(mio::event::Event::token) {
            let input = &mut inputs[connection];
            read_available(&streams[connection], &mut buffer, input)?;
            let (now, mut parsed) = (Instant::now(), 0);
            while let Some(length) = workload.response_length(&input[parsed..])? {
                parsed += length;
                if on_response(connection, now)? {
                    return Ok(());
                }
            }
            input.drain(..parsed);
        }
    }
}

fn read_available(mut stream: &TcpStream, buffer: &mut [u8], input: &mut Vec<u8>) -> io::Result<()> {
    loop {
        let count = match stream.read(buffer) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
            read => read?,
        };
        input.extend_from_slice(&buffer[..count]);
        if count < buffer.len() {
            return Ok(());
        }
    }
}
