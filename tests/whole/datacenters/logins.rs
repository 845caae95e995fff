//! A keyspace with security enabled. Its user is created in the east and logs in in the west.

use std::fs;

use super::servers::Servers;
use super::violations::Violations;
use crate::clients::{Failure, Outcome};
use crate::conductor::End;
use crate::support::make_certificates;

const SERVER: usize = 1;

pub struct Logins(pub Servers);

impl Logins {
    pub fn start(mut servers: Servers) -> Self {
        let certificates = servers.dir.join("tls");
        make_certificates(&certificates);
        servers.set("tls_certificate_file", certificates.join("server.pem"));
        servers.set("tls_key_file", certificates.join("server-key.pem"));
        servers.set("tls_ca_file", certificates.join("ca.pem"));
        servers.set("tls_required", "false");
        servers.start(0).unwrap();
        servers.start(SERVER).unwrap();
        for command in [
            "security add-user alice password=right",
            "security add-source all 127.0.0.1/32 password",
            "security grant riak_kv.get,riak_kv.put on any to alice",
            "security enable",
        ] {
            servers.run(0, &Vec::from_iter(command.split(' '))).unwrap();
        }
        servers.end(0, End::Stop).unwrap();
        Self(servers)
    }

    fn update(&self, password: &str) -> Outcome<String> {
        let host = self.0.addresses.of(SERVER).ok_or(Failure::new("the server is down"))?.pbc.to_string();
        let file = self.0.dir.join("password");
        fs::write(&file, password)?;
        let login = ["--host", &host, "--user", "alice", "--password-file", file.to_str().unwrap()];
        self.0.run(SERVER, &[&["update", "counters/logins", "alice", "1"], &login[..]].concat())
    }

    pub fn restart(&mut self, violations: &Violations) {
        violations.add_failure("a restart failed", self.0.restart(SERVER, End::Stop));
    }

    pub fn check(&self, violations: &Violations) {
        violations.add_failure("a login failed", self.update("right"));
        if let Ok(printed) = self.update("wrong") {
            violations.add("a wrong password was accepted", printed);
        }
    }
}
