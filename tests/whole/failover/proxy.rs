//! HAProxy in front of a cluster, and clients that keep their connections through it.

use std::net::{TcpListener, TcpStream};
use std::process::{Child, Command, Stdio};

use ombak::internals::message::Reply;
use tempfile::NamedTempFile;

use super::cluster::Cluster;
use crate::clients::pbc::Pbc;
use crate::program::Place;
use crate::requests::{counter, fetch, update};
use crate::support::wait_until;

pub struct Pool {
    proxy: Child,
    place: Place,
    connections: [Option<Pbc>; 4],
    acknowledged: i64,
    _config: NamedTempFile,
}

impl Pool {
    /// The proxy has the default health checks, and does not close connections itself. `None` without HAProxy.
    pub fn start(cluster: &Cluster) -> Option<Self> {
        let (mut place, config) = (Place::clone(cluster.primary().place()), NamedTempFile::new().unwrap());
        place.pbc = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
        let mut text = format!("global\n maxconn 64\nlisten pbc\n bind {}\n option httpchk GET /writez\n", place.pbc);
        text += " timeout connect 5s\n timeout client 1h\n timeout server 1h\n";
        for (index, node) in cluster.nodes.iter().enumerate() {
            text += &format!(" server s{index} {} check port {}\n", node.place().pbc, node.place().http.port());
        }
        std::fs::write(&config, text).unwrap();
        let spawn = |program| Command::new(program).arg("-f").arg(config.path()).stderr(Stdio::null()).spawn().ok();
        let proxy = ["haproxy", "/usr/sbin/haproxy"].into_iter().find_map(spawn)?;
        let mut pool = Self { proxy, place, connections: Default::default(), acknowledged: 0, _config: config };
        wait_until("the proxy listens", || TcpStream::connect(pool.place.pbc).is_ok());
        // HAProxy uses every server until its first check.
        wait_until("the proxy has found the primary", || {
            pool.connections = Default::default();
            pool.write()
        });
        Some(pool)
    }

    /// Writes on each connection, and returns whether all writes succeeded. Only closed connections are replaced.
    pub fn write(&mut self) -> bool {
        let before = self.acknowledged;
        for slot in &mut self.connections {
            let connection = slot.get_or_insert_with(|| Pbc::open(&self.place).unwrap());
            match connection.call(&update("counters", "pooled", counter(1))) {
                Ok(_) => self.acknowledged += 1,
                Err(failure) if failure.text.contains("takes no writes") => {}
                Err(_) => *slot = None,
            }
        }
        self.acknowledged - before == self.connections.len() as i64
    }

    pub fn check_reads(&mut self) {
        for connection in self.connections.iter_mut().flatten() {
            let Ok(Reply::DtFetch(reply)) = connection.call(&fetch("counters", "pooled")) else {
                panic!("a read failed")
            };
            assert_eq!(reply.value.unwrap().counter_value(), self.acknowledged);
        }
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        let _ = self.proxy.kill();
        let _ = self.proxy.wait();
    }
}
