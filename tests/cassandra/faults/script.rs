//! The script that starts a cluster for a newcomer.

use std::fs;
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use crate::cluster::Process;
use crate::support::ombak;
use crate::{succeed, work_dir};

#[test]
fn the_script_starts_a_cluster_and_keeps_its_data() {
    let dir = work_dir().join("newcomer");
    // Maven's repositories cannot be reached from here.
    fs::create_dir_all(dir.join("cassandra")).unwrap();
    fs::copy(work_dir().join("classpath"), dir.join("cassandra/classpath")).unwrap();
    let ask = |server: &str, arguments: &str| {
        succeed(ombak().arg("--config").arg(dir.join(server).with_extension("toml")).args(arguments.split(' ')))
    };
    for start in 0..2 {
        let mut command = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("deploy/cassandra.sh"));
        command.arg(&dir).env("OMBAK", ombak().get_program());
        for (name, _) in ombak().get_envs() {
            command.env_remove(name);
        }
        let log = dir.join(format!("script{start}.log"));
        let mut script = Process::start(command, &log);
        // The script has its own limits of time.
        while !fs::read_to_string(&log).unwrap().contains("Ctrl-C") {
            assert!(script.0.try_wait().unwrap().is_none(), "{}", fs::read_to_string(&log).unwrap());
            sleep(Duration::from_millis(100));
        }
        if start == 0 {
            ask("a", "put users alice thirty");
        }
        assert!(["b", "c"].iter().all(|server| ask(server, "get users alice").contains("thirty")));
        script.signal("TERM");
        script.0.wait().unwrap();
        for address in ["127.0.0.1:8187", "127.0.0.1:9042", "127.0.0.3:9042"] {
            assert!(TcpStream::connect(address).is_err(), "{address}");
        }
    }
}
