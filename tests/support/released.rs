//! The fixtures that released programs have written, and the steps that check them. A step is a request with the answer
//! of the release. `tests/fixtures/record` makes both, and says what they hold.
#![allow(dead_code, reason = "each test binary uses its part")]

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::Value as Json;

use crate::support::{Connection, Env, Server, ombak, serve, text, wait_until};

/// Each has a folder in `tests/fixtures`.
pub const RELEASES: [&str; 5] = ["0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0"];
/// The releases that also have fixtures of standbys and of sharded groups.
pub const RELEASES_SINCE_0_3_0: &[&str] = RELEASES.split_at(1).1;
/// The releases that also have fixtures of stranded writes, of two datacenters and of their manuals.
pub const RELEASES_SINCE_0_4_0: &[&str] = RELEASES.split_at(2).1;
/// The releases that also have fixtures of merged histories and of unfinished cleanups.
pub const RELEASES_SINCE_0_5_0: &[&str] = RELEASES.split_at(3).1;

pub fn fixture(release: &str, name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(release).join(name)
}

pub fn unzipped(release: &str, name: &str) -> String {
    let mut text = String::new();
    flate2::read::GzDecoder::new(File::open(fixture(release, name)).unwrap()).read_to_string(&mut text).unwrap();
    text
}

pub fn unpack(release: &str, name: &str, to: &Path) {
    fs::create_dir_all(to).unwrap();
    assert!(Command::new("tar").arg("-xzSf").arg(fixture(release, name)).arg("-C").arg(to).status().unwrap().success());
}

/// Makes an unpacked directory the one on which the release ran, as in an upgrade. Otherwise it is a copy, and gets a
/// new actor. This is how 0.2.0 to 0.6.0 write the file.
pub fn make_original(data_dir: &Path) {
    let stamps = ["", "IDENTITY", "rows/tables"].map(|name| {
        let file = data_dir.join(name).metadata().unwrap();
        let born_ns = file.created().map_or(0, |born| born.duration_since(std::time::UNIX_EPOCH).unwrap().as_nanos());
        format!("{} {born_ns}\n", std::os::unix::fs::MetadataExt::ino(&file))
    });
    fs::write(data_dir.join("IDENTITY"), stamps.concat()).unwrap();
}

/// Starts a server with a certificate, which logins need. The steps find that beside the data directory.
pub fn start(data_dir: &Path, env: Env) -> Server {
    let work = data_dir.parent().unwrap();
    let request = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=localhost \
                   -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out server.pem";
    let made = Command::new("openssl").args(request.split(' ')).current_dir(work).output().expect("this needs openssl");
    assert!(made.status.success(), "{made:?}");
    let mut command = serve(data_dir);
    command.env("OMBAK_TLS_CERTIFICATE_FILE", work.join("server.pem")).env("OMBAK_TLS_KEY_FILE", work.join("key.pem"));
    command.env("OMBAK_TLS_REQUIRED", "false").envs(env.iter().copied());
    Server::try_spawn(command, data_dir, &data_dir.with_extension("log")).unwrap_or_else(|why| panic!("{why}"))
}

/// A running server, as steps reach it. Their files are beside its data directory.
pub struct Target<'a> {
    pub data_dir: &'a Path,
    pub pbc: SocketAddr,
    pub http: SocketAddr,
    /// Further configuration for commands.
    pub env: Vec<(String, String)>,
}

impl<'a> Target<'a> {
    pub fn of(server: &'a Server) -> Self {
        Self { data_dir: &server.data_dir, pbc: server.address, http: server.http.unwrap(), env: Vec::new() }
    }

    /// Plays the steps of a fixture. Each must be answered as the release has answered it.
    pub fn play(&self, release: &str, name: &str) {
        let steps = unzipped(release, name);
        assert_ne!(steps, "");
        for (number, line) in (1..).zip(steps.lines()) {
            let step: Json = serde_json::from_str(line).unwrap();
            // Up to 0.6.0, a server refused the write that found an interrupted one. The next step repeats that write.
            if step["status"] == 503 && line.contains("/buckets/interrupted/") {
                continue;
            }
            let describe =
                |difference| format!("{release}/{name}, line {number}: {difference:.2000}\nthe step: {line:.2000}");
            let attempt = || self.step(&step).map_err(describe);
            if step["eventually"] == true {
                wait_until("a step gets its recorded response", attempt);
            } else if let Err(failure) = attempt() {
                panic!("{failure}");
            }
        }
    }

    fn work_dir(&self) -> &Path {
        self.data_dir.parent().unwrap()
    }

    fn step(&self, step: &Json) -> Result<(), String> {
        if let Some(name) = step["write"].as_str() {
            return fs::write(self.work_dir().join(name), step["text"].as_str().unwrap()).map_err(|e| e.to_string());
        }
        let Answer { status, printed, error } =
            if step["http"].is_null() { self.run(step) } else { self.request(step) };
        if step["status"] != status || !error.contains(step["error"].as_str().unwrap_or_default()) {
            return Err(format!("the status is {status}: {error}{printed}"));
        }
        if step["text"].as_str().is_some_and(|expected| expected != printed) {
            return Err(format!("the text is {printed:?}"));
        }
        let documents = serde_json::Deserializer::from_str(&printed).into_iter::<Json>();
        let found = documents.collect::<Result<Json, _>>().unwrap_or_else(|_| printed.as_str().into());
        if !step["json"].is_null() {
            compare(&found, &step["json"], "")?;
        }
        if !step["changes"].is_null() {
            let changes = found[0]["changes"].as_array().into_iter().flatten();
            let expired = changes.clone().filter(|change| change["expired"] == true);
            if let Some(key) = words(&step["expired"]).find(|key| !expired.clone().any(|change| change["key"] == *key))
            {
                return Err(format!("no change reports the expiry of {key}: {printed}"));
            }
            let by_key: Json =
                changes.map(|change| (change["key"].as_str().unwrap(), change["deleted"].clone())).collect();
            if by_key != step["changes"] {
                return Err(format!("the changes are {by_key}"));
            }
        }
        let mut present = BTreeSet::new();
        collect_fields(&found[0], "", &mut present);
        let missing: Vec<_> = words(&step["fields"]).filter(|field| !present.contains(*field)).collect();
        if missing.is_empty() { Ok(()) } else { Err(format!("these fields are missing: {missing:?}")) }
    }

    fn run(&self, step: &Json) -> Answer {
        let mut command = ombak();
        command.current_dir(self.work_dir()).args(words(&step["run"])).envs(self.env.iter().cloned());
        command.env("OMBAK_DATA_DIR", self.data_dir).env("OMBAK_PBC_LISTEN", self.pbc.to_string());
        command.env("OMBAK_HTTP_LISTEN", self.http.to_string());
        let riak = step["riak"].as_u64().map(|stage| {
            let mut python = Command::new("python3");
            python.arg(fixture("record", "riak.py")).arg(stage.to_string());
            let mut riak = python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("this needs python3");
            let address = BufReader::new(riak.stdout.take().unwrap()).lines().next().unwrap().unwrap();
            command.args(["--from", &address]);
            riak
        });
        let output = command.output().unwrap();
        // The wait closes its input, which ends it.
        assert!(riak.is_none_or(|mut riak| riak.wait().unwrap().success()));
        Answer { status: output.status.code().unwrap(), printed: text(&output.stdout), error: text(&output.stderr) }
    }

    fn request(&self, step: &Json) -> Answer {
        let request: Vec<_> = words(&step["http"]).collect();
        let (method, path, body) = (request[0], request[1], request.get(2).unwrap_or(&""));
        let mut headers =
            format!("Host: localhost\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
        for (name, value) in step["headers"].as_object().into_iter().flatten() {
            headers.extend(["\r\n", name, ": ", value.as_str().unwrap()]);
        }
        let (mut connection, mut answer) = (Connection::open(self.http), String::new());
        // Answers to HTTP/1.0 have no chunks.
        connection.send(format!("{method} {path} HTTP/1.0\r\n{headers}\r\n\r\n{body}").as_bytes());
        connection.stream.read_to_string(&mut answer).unwrap();
        let (head, body) = answer.split_once("\r\n\r\n").expect("a whole answer");
        Answer { status: head[9..12].parse().unwrap(), printed: body.to_owned(), error: String::new() }
    }
}

struct Answer {
    /// An exit code, or a status of HTTP.
    status: i32,
    printed: String,
    error: String,
}

fn words(list: &Json) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().map(|word| word.as_str().unwrap())
}

/// A later release may add fields to an answer, but not to a `value`: there, it would be data that has come back.
fn compare(found: &Json, expected: &Json, path: &str) -> Result<(), String> {
    match (found, expected) {
        _ if found == expected => Ok(()),
        (Json::Object(found), Json::Object(expected)) if !path.ends_with("/value") => {
            expected.iter().try_for_each(|(name, expected)| {
                let path = format!("{path}/{name}");
                compare(found.get(name).ok_or_else(|| format!("{path} is missing"))?, expected, &path)
            })
        }
        (Json::Array(found), Json::Array(expected)) if found.len() == expected.len() => {
            let mut pairs = found.iter().zip(expected).enumerate();
            pairs.try_for_each(|(at, (found, expected))| compare(found, expected, &format!("{path}/{at}")))
        }
        _ => Err(format!("{path} is {:.900}, and was {:.900}", found.to_string(), expected.to_string())),
    }
}

/// The path of each field, with and without its type. `*` stands for the items of a list.
fn collect_fields(value: &Json, path: &str, fields: &mut BTreeSet<String>) {
    match value {
        Json::Null => {}
        Json::Bool(_) => fields.extend([format!("{path} boolean")]),
        Json::Number(_) => fields.extend([format!("{path} number")]),
        Json::String(_) => fields.extend([format!("{path} string")]),
        Json::Array(items) => items.iter().for_each(|item| collect_fields(item, &format!("{path}/*"), fields)),
        Json::Object(members) => {
            members.iter().for_each(|(name, member)| collect_fields(member, &format!("{path}/{name}"), fields));
        }
    }
    fields.insert(path.to_owned());
}
