//! TLS and logins: at etcd, and between the members.

use std::process::Command;

use crate::cluster::{Cluster, NAMES, PRODUCTION_TIMEOUTS};
use crate::operations::at_primary;
use crate::support::wait_until;

/// Makes an authority, and certificates for the address of the cluster.
fn certificates(cluster: &Cluster) {
    let script = format!(
        "new() {{ n=$1; shift; openssl req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout $n.key -subj /CN=$n \"$@\"; }}
        new ca -x509 -out ca.pem; new other -x509 -out other.pem; echo subjectAltName=IP:{} > names
        for name in etcd client a b c; do
            new $name | openssl x509 -req -CA ca.pem -CAkey ca.key -CAcreateserial -extfile names -out $name.pem
        done",
        cluster.host
    );
    assert!(Command::new("sh").args(["-ec", &script]).current_dir(&cluster.dir).output().unwrap().status.success());
}

fn file(cluster: &Cluster, name: &str) -> String {
    cluster.dir.path().join(name).display().to_string()
}

#[test]
fn etcd_is_reached_with_tls_and_a_login_at_the_endpoint_that_answers() {
    let mut cluster = Cluster::new(&[]);
    certificates(&cluster);
    let flags = [("cert-file", "etcd.pem"), ("key-file", "etcd.key"), ("trusted-ca-file", "ca.pem")];
    cluster.start_etcd(&flags.map(|(flag, name)| format!("--{flag}={}", file(&cluster, name))));
    let endpoints = format!("--endpoints=https://{}", cluster.etcd_address());
    for command in [
        "user add root:root",
        "user grant-role root root",
        "user add ombak:secret",
        "role add ombak",
        "role grant-permission ombak --prefix readwrite /ombak/groups/test/",
        "user grant-role ombak ombak",
        "auth enable",
    ] {
        let tls = [&endpoints, "--cacert=ca.pem", "--cert=client.pem", "--key=client.key"];
        cluster.etcdctl(&tls.into_iter().chain(command.split(' ')).collect::<Vec<_>>());
    }
    std::fs::write(file(&cluster, "password"), "\u{feff}secret\r\n").unwrap();
    std::fs::write(file(&cluster, "wrong"), "wrong").unwrap();
    let files =
        [("PASSWORD", "password"), ("TLS_CA", "ca.pem"), ("TLS_CERTIFICATE", "client.pem"), ("TLS_KEY", "client.key")];
    cluster.env.extend(files.map(|(key, name)| (format!("OMBAK_GROUP_ETCD_{key}_FILE"), file(&cluster, name))));
    cluster.env.push(("OMBAK_GROUP_ETCD_USERNAME".into(), "ombak".into()));
    cluster.env.push(("OMBAK_GROUP_ETCD_ENDPOINTS".into(), format!("https://{}", cluster.etcd_address())));
    for (key, name, problem) in
        [("PASSWORD", "wrong", "authentication failed"), ("TLS_CA", "other.pem", "is not trusted")]
    {
        let mut command = cluster.command(0);
        command.env(format!("OMBAK_GROUP_ETCD_{key}_FILE"), file(&cluster, name));
        cluster.run(0, command);
        cluster.wait_for_problem(0, problem);
        cluster.kill(0);
    }

    // The first endpoint takes connections, and never answers.
    let silent = std::net::TcpListener::bind(cluster.address(0)).unwrap();
    let both = format!("https://{},https://{}", silent.local_addr().unwrap(), cluster.etcd_address());
    cluster.env.push(("OMBAK_GROUP_ETCD_ENDPOINTS".into(), both));
    // A member gives up on an endpoint after a third of its lease.
    cluster.form(2, |_, command| _ = command.envs(PRODUCTION_TIMEOUTS.iter().copied()));
    at_primary(&cluster, "map put m k v");
    cluster.kill(cluster.wait_until_whole());
    assert_eq!(at_primary(&cluster, "map get m k")["value"], "v");
    assert!(!cluster.log(0).contains("secret"));
}

#[test]
fn with_security_a_primary_must_show_the_certificate_of_its_name() {
    let mut cluster = Cluster::new(&[("OMBAK_HTTP_LISTEN", "off"), ("OMBAK_TLS_REQUIRED", "true")]);
    certificates(&cluster);
    let commands = "add-user u password=p\nadd-source all 127.0.0.0/8 password\ngrant atomix.get on any to u\nenable\n";
    std::fs::write(file(&cluster, "commands"), commands).unwrap();
    for (key, name) in [("OMBAK_SECURITY_FILE", "commands"), ("OMBAK_TLS_CA_FILE", "ca.pem")] {
        cluster.env.push((key.into(), file(&cluster, name)));
    }
    let dir = cluster.dir.path().to_owned();
    let certify = |name: &str, command: &mut Command| {
        command.env("OMBAK_TLS_CERTIFICATE_FILE", dir.join(format!("{name}.pem")));
        command.env("OMBAK_TLS_KEY_FILE", dir.join(format!("{name}.key")));
    };
    cluster.start_etcd(&[]);
    let start = |cluster: &mut Cluster, member, name| {
        let mut command = cluster.command(member);
        certify(name, &mut command);
        cluster.run(member, command);
    };
    for (founder, problem) in [("client", "does not match the primary's group_member"), ("other", "")] {
        start(&mut cluster, 0, founder);
        cluster.primary_among(&[0]);
        start(&mut cluster, 1, "b");
        let has_problem = |status: &serde_json::Value| {
            status["members"][1]["problem"].as_str().is_some_and(|found| found.contains(problem))
        };
        assert_eq!(cluster.wait_for(0, founder, has_problem)["members"][1]["in_sync"], false);
        (0..2).for_each(|member| cluster.signal(member, "TERM"));
        (0..2).for_each(|member| assert!(cluster.wait_for_end(member).success()));
    }
    assert!(cluster.log(1).contains("a client was refused"), "the certificate of another authority");
    start(&mut cluster, 0, "a");
    let mut plain = cluster.command(1);
    plain.env_remove("OMBAK_TLS_REQUIRED");
    cluster.run(1, plain);
    cluster.wait_for(0, "a backup without TLS", |status| {
        status["members"][1]["problem"].to_string().contains("has no certificate")
    });
    (0..2).for_each(|member| cluster.signal(member, "TERM"));
    (0..2).for_each(|member| assert!(cluster.wait_for_end(member).success()));
    cluster.form(3, |member, command| certify(NAMES[member], command));
    at_primary(&cluster, "map put m k v");
    cluster.kill_and_expire(cluster.wait_until_whole());
    assert_eq!(at_primary(&cluster, "map get m k")["value"], "v");

    // The control socket of a replica gives no rights at the primary.
    std::fs::write(file(&cluster, "password"), "p").unwrap();
    let get = format!("map get m k --tls-ca {}", file(&cluster, "ca.pem"));
    let as_user = format!("{get} --user u --password-file {}", file(&cluster, "password"));
    let at_replica = |arguments: &str| {
        let primary = cluster.wait_until_whole();
        cluster.printed(cluster.running().into_iter().find(|member| *member != primary).unwrap(), arguments)
    };
    wait_until("a refusal", || at_replica(&get).err().filter(|error| error.contains("please authenticate")));
    wait_until("a value", || at_replica(&as_user).ok().filter(|printed| printed.contains(r#""v""#)));
}

#[test]
fn enabling_security_ends_the_stream_of_a_primary_without_a_certificate() {
    let mut cluster = Cluster::new(&[]);
    cluster.start_etcd(&[]);
    cluster.form(2, |_, _| ());
    let primary = cluster.wait_until_whole();
    let replica = 1 - primary;
    cluster.printed(replica, "security enable").unwrap();
    cluster.printed(primary, "map put m k v").unwrap();
    // The put is acknowledged only after the replica has stored it, or has left the members that are in sync.
    assert_eq!(cluster.status(primary)["members"][replica]["in_sync"], false);
}
