//! Faults where features meet, one at a time. `tests/whole` looks for new ones.

mod ages;
#[cfg(target_os = "linux")]
mod bodies;
mod large_values;
#[cfg(target_os = "linux")]
mod memory;
mod paused;

use std::io::Read;
use std::process::{Child, Stdio};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use ombak::internals::message::generated::{RpbContent, RpbPutReq};
use ombak::internals::message::{Reply, Request};
use serde_json::Value as Json;

use crate::support::{Env, Server, ombak};

const MIB: usize = 1024 * 1024;

/// These tests are about large and slow things, so the server is not to warn of them.
const QUIET: [(&str, &str); 2] = [("OMBAK_OBJECT_SIZE_BYTES_WARN", "52428800"), ("OMBAK_SLOW_REQUEST_MS", "0")];

fn start(env: Env) -> Server {
    Server::start_with(&[env, &QUIET].concat())
}

/// Bytes that cannot be compressed.
pub fn noise(seed: u64, size_bytes: usize) -> Vec<u8> {
    let mut bytes = vec![0; size_bytes];
    fastrand::Rng::with_seed(seed).fill(&mut bytes);
    bytes
}

/// Text that cannot be compressed to less than three quarters of its size, which must be a multiple of four.
pub fn noise_text(seed: u64, size_bytes: usize) -> String {
    base64::Engine::encode(&base64::prelude::BASE64_STANDARD, noise(seed, size_bytes / 4 * 3))
}

#[track_caller]
fn put_content(server: &Server, (bucket_type, bucket, key): (&str, &str, &str), content: RpbContent) {
    let [r#type, bucket, key] = [bucket_type, bucket, key].map(|name| Some(name.to_owned().into()));
    let put = RpbPutReq { r#type, bucket, key, content: Some(content), ..RpbPutReq::default() };
    let reply = server.connect().ask(&Request::Put(put.into()));
    assert!(matches!(reply, Reply::Put(_)), "{reply:?}");
}

#[track_caller]
pub fn put_bytes(server: &Server, name: (&str, &str, &str), value: Vec<u8>) {
    put_content(server, name, RpbContent { value: value.into(), ..RpbContent::default() });
}

fn bytes_of(json: &Json) -> Vec<u8> {
    json.as_str().map_or_else(|| BASE64.decode(json["base64"].as_str().unwrap()).unwrap(), Vec::from)
}

/// Stops a server, and starts it with nothing in memory.
fn restart(server: &mut Server, env: Env) -> Server {
    server.signal("TERM");
    assert!(server.wait().success());
    Server::start_on(&server.data_dir, &[env, &QUIET].concat())
}

/// The bytes that a server reads from its tables during some work.
fn bytes_read(server: &Server, work: impl FnOnce()) -> usize {
    let read = || server.metric("ombak_store_read_bytes_total") as usize;
    let before = read();
    work();
    read() - before
}

/// A command whose output has begun, and is not read on.
struct Paused(Child, Vec<u8>);

impl Paused {
    fn start(server: &Server, arguments: &[&str]) -> Self {
        let mut command = ombak();
        let mut child =
            command.arg("--data-dir").arg(&server.data_dir).args(arguments).stdout(Stdio::piped()).spawn().unwrap();
        let mut begun = vec![0; 1000];
        child.stdout.as_mut().unwrap().read_exact(&mut begun).unwrap();
        Self(child, begun)
    }

    fn finish(self) -> Vec<u8> {
        let output = self.0.wait_with_output().unwrap();
        assert!(output.status.success());
        [self.1, output.stdout].concat()
    }

    fn lines(self) -> Vec<Json> {
        serde_json::Deserializer::from_slice(&self.finish()).into_iter().map(Result::unwrap).collect()
    }
}
