//! A run of the server with a journal. The server gets all kinds of requests while tables are flushed and merged, and
//! while files of the log are used again. It is stopped, killed, and started again.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::thread;

use crate::journal::{Marks, preload};
use crate::load::{KINDS, Progress, Progresses, Witness, check, work};
use crate::support::{Server, serve};
use crate::{maps, transactions};

pub const CONNECTIONS: u64 = 4;
/// The store has little memory, so it flushes often.
pub const ENV: &[(&str, &str)] = &[("OMBAK_STORE_MEMORY_BYTES_MAX", "33554432")];
/// The bucket type that is made during the run.
pub const MADE_TYPE: &str = "made";

/// An event in a run.
pub struct Plan {
    /// The lives of the server: how many batches each connection sends, and whether the server is killed afterwards.
    pub lives: &'static [(usize, bool)],
    /// Configuration keys besides [`ENV`].
    pub env: &'static [(&'static str, &'static str)],
}

/// In the first life, the log uses its first file again. Then there are starts after a clean stop, after a kill, and
/// after another kill.
pub const LONG: Plan = Plan { lives: &[(150, false), (30, true), (30, true), (5, false)], env: &[] };

/// The files of a run.
pub struct Run {
    pub journal: PathBuf,
    /// The directory of the server. Everything in it counts as synced when the run begins.
    pub root: PathBuf,
}

impl Run {
    /// A run in an empty directory.
    pub fn new(dir: &Path) -> Run {
        let dir = dir.canonicalize().unwrap();
        let root = dir.join("root");
        std::fs::create_dir(&root).unwrap();
        Run { journal: dir.join("journal"), root }
    }

    pub fn data(&self) -> PathBuf {
        data(&self.root)
    }

    /// A server with a journal.
    pub fn serve(&self, library: &Path) -> Command {
        let mut command = serve(&self.data());
        command.envs(ENV.iter().copied());
        preload(&mut command, library, &self.journal, &self.root);
        command
    }

    /// Runs a command from [`serve`](Self::serve). Its log goes next to the directory with the journal.
    pub fn start(&self, command: Command) -> Result<Server, String> {
        Server::try_spawn(command, &self.data(), &self.journal.with_extension("log"))
    }

    /// Runs a plan. [`Expected`] says what the notes in the journal mean.
    pub fn record(&self, plan: &Plan, library: &Path) {
        self.record_with(plan, library, &[], |_, _| ());
    }

    /// Does the same with the configuration keys of an archive, and calls `event` during the first life.
    pub fn record_with(
        &self,
        plan: &Plan,
        library: &Path,
        env: &[(&str, &str)],
        mut event: impl FnMut(&Server, &Told),
    ) {
        let marks = Marks::of(&self.journal);
        let mut known = Expected::default();
        for (life, &(batches, is_killed)) in plan.lives.iter().enumerate() {
            let mut command = self.serve(library);
            command.envs(plan.env.iter().chain(env).copied());
            let mut server = self.start(command).unwrap();
            if life > 0 {
                let connections = check(&mut server.connect(), &known.connections);
                let transactions = transactions::check(&server, known.transactions);
                let shown = Shown { connections, maps: maps::check(&server, known.maps), transactions };
                marks.note(shown.mark().as_bytes());
                known.shown(&shown);
            }
            let told = Told { marks: &marks, known: Mutex::new(known) };
            thread::scope(|scope| {
                for own in 0..CONNECTIONS {
                    let (address, told) = (server.address, &told);
                    let start = told.known.lock().unwrap().connections[own as usize];
                    // Connections go on until a server that is killed is gone.
                    let batches = if is_killed { usize::MAX } else { batches };
                    scope.spawn(move || work(address, own, start, batches, told));
                }
                let puts = scope.spawn(|| maps::work(&server, &told, batches as u64));
                let transfers = scope.spawn(|| transactions::work(&server, &told, batches));
                if life == 0 {
                    server.create_type(MADE_TYPE, r#"{"allow_mult":false}"#);
                    told.note("type");
                    event(&server, &told);
                }
                puts.join().unwrap();
                transfers.join().unwrap();
                if is_killed {
                    server.signal("USR2");
                }
            });
            known = told.known.into_inner().unwrap();
            if !env.is_empty() {
                assert!(server.warnings().iter().all(|line| line.contains("archiv")), "{:?}", server.warnings());
            }
            if !is_killed {
                server.signal("TERM");
            }
            assert_eq!(server.wait().success(), !is_killed);
        }
    }
}

pub fn data(root: &Path) -> PathBuf {
    root.join("data")
}

/// The data that a server must show, according to the notes in the journal up to a point.
#[derive(Clone, Debug)]
pub struct Expected {
    pub connections: Vec<Progresses>,
    /// Puts to maps over gRPC.
    pub maps: Progress,
    pub transactions: Progress,
    pub has_type: bool,
}

impl Default for Expected {
    fn default() -> Self {
        let connections = vec![Progresses::default(); CONNECTIONS as usize];
        Self { connections, maps: Progress::default(), transactions: Progress::default(), has_type: false }
    }
}

/// The data that a server has shown after its start.
pub struct Shown {
    connections: Vec<[u64; KINDS]>,
    maps: u64,
    transactions: u64,
}

impl Shown {
    fn mark(&self) -> String {
        let numbers = self.connections.iter().flatten().chain([&self.maps, &self.transactions]).map(u64::to_string);
        format!("shown {}", numbers.collect::<Vec<_>>().join(" "))
    }
}

impl Expected {
    pub fn mark(&mut self, text: &[u8]) {
        let text = std::str::from_utf8(text).unwrap();
        let mut words = text.split(' ');
        let what = words.next().unwrap();
        let numbers: Vec<u64> = words.map(|word| word.parse().unwrap()).collect();
        match (what, &numbers[..]) {
            ("sends", [own]) => self.connections[*own as usize].iter_mut().for_each(|progress| progress.sent += 1),
            ("answered", [own, kind]) => self.connections[*own as usize][*kind as usize].acknowledged += 1,
            ("puts", []) => self.maps.sent += 1,
            ("put", []) => self.maps.acknowledged += 1,
            ("transacts", []) => self.transactions.sent += 1,
            ("transacted", []) => self.transactions.acknowledged += 1,
            ("type", []) => self.has_type = true,
            ("outage", []) => {}
            ("shown", [connections @ .., maps, transactions]) => {
                let connections = connections.chunks(KINDS).map(|shown| shown.try_into().unwrap()).collect();
                self.shown(&Shown { connections, maps: *maps, transactions: *transactions });
            }
            _ => panic!("a mark that says {text}"),
        }
    }

    /// Data that was visible must stay, and data that was not visible must not appear later.
    fn shown(&mut self, shown: &Shown) {
        let known = |number: &u64| Progress { acknowledged: *number, sent: *number };
        self.connections = shown.connections.iter().map(|shown| shown.each_ref().map(known)).collect();
        self.maps = known(&shown.maps);
        self.transactions = known(&shown.transactions);
    }
}

/// Notes in the journal what clients see.
pub struct Told<'a> {
    marks: &'a Marks,
    known: Mutex<Expected>,
}

impl Told<'_> {
    pub fn note(&self, text: &str) {
        self.marks.note(text.as_bytes());
        self.known.lock().unwrap().mark(text.as_bytes());
    }

    pub fn maps(&self) -> Progress {
        self.known.lock().unwrap().maps
    }
}

impl Witness for Told<'_> {
    fn sends(&self, connection: u64) {
        self.note(&format!("sends {connection}"));
    }

    fn answered(&self, connection: u64, kind: usize) {
        self.note(&format!("answered {connection} {kind}"));
    }
}
