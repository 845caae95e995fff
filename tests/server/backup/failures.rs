//! Backups and restores that are refused or cut off.

use std::fs;
use std::io::{Read, Write};
use std::process::{Command, Stdio};

use super::format::fixture;
use crate::dumps::*;
use crate::requests::put;
use crate::support::{Server, after_shell, serve, wait_until};

#[test]
fn a_store_with_data_is_refused_and_one_that_was_only_started_is_filled() {
    for (command, found) in [
        (&["put", "b", "k", "v"][..], "the key \"k\" in default/b"),
        (&["map", "put", "m", "k", "v"], "Atomix maps"),
        (&["security", "add-user", "bob"], "the setting \"security\""),
        (&["bucket-type", "update", "sets", r#"{"props":{"r":1}}"#], "the setting \"type/sets\""),
    ] {
        let mut server = Server::start();
        server.printed(command);
        server.kill();
        // The second refusal shows that the first has left the data.
        for _ in 0..2 {
            expect_refusal(
                restore(embedded(&server.data_dir), fixture(), &[]),
                &format!("not empty: it contains {found}"),
            );
        }
    }
    let mut server = Server::start();
    let dir = server.data_dir.clone();
    expect_refusal(restore(embedded(&dir), fixture(), &[]), "stop the server first");
    server.kill();
    expect_refusal(restore(embedded(dir.parent().unwrap()), fixture(), &[]), "is not an Ombak data directory");
    let mut other_partitions = embedded(&dir);
    other_partitions.env("OMBAK_MAP_PARTITIONS", "3");
    expect_refusal(restore(other_partitions, fixture(), &[]), "map_partitions = 8");
    assert!(succeeded(restore(embedded(&dir), fixture(), &["--without-atomix-maps"])).contains("/users\n"));
    assert!(!dir.join("UNSECURED").exists(), "the dump has users");
    let filled = Server::start_on(&dir, &[]);
    assert_eq!(members(&filled, "small").0, ["a", "c"]);
    expect_refusal(filled.ombak(&["map", "get", "users", "ann"]), "not found");
}

#[test]
fn a_restore_that_was_cut_off_is_never_served_and_can_be_repeated() {
    let dir = tempfile::tempdir().unwrap();
    let (data, most) = (dir.path().join("data"), &fixture()[..fixture().len() - 1]);
    let expect_unusable = || {
        let refusal = Server::try_spawn(serve(&data), &data, &dir.path().join("refused.log")).err().unwrap();
        assert!(refusal.contains("run `ombak restore` again"), "{refusal}");
        for command in [&["repair"][..], &["compact"], &["backup", "--to", "-"]] {
            expect_refusal(embedded(&data).args(command).output().unwrap(), "run `ombak restore` again");
        }
    };
    for length in [0, 30] {
        expect_refusal(restore(embedded(&data), &most[..length], &[]), "No server starts");
        expect_unusable();
        fs::remove_dir_all(&data).unwrap();
    }
    let mut killed = embedded(&data).args(["restore", "--from", "-"]).stdin(Stdio::piped()).spawn().unwrap();
    killed.stdin.as_mut().unwrap().write_all(most).unwrap();
    wait_until("the restore has begun", || data.join("restoring/scratch").exists());
    killed.kill().unwrap();
    killed.wait().unwrap();
    expect_unusable();
    expect_refusal(restore(embedded(&data), most, &[]), &format!("at byte {}: the file is cut off", most.len()));
    expect_unusable();
    succeeded(restore(embedded(&data), fixture(), &[]));
    assert_eq!(members(&Server::start_on(&data, &[]), "small").0, ["a", "c"]);
}

#[test]
fn a_backup_that_fails_leaves_the_older_file_and_nothing_else() {
    let (dir, backups) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (data, file) = (dir.path().join("data"), backups.path().join("dump"));
    succeeded(restore(embedded(&data), fixture(), &[]));
    fs::write(&file, "older").unwrap();
    let backup = || {
        let mut command = embedded(&data);
        command.args(["backup", "--to"]).arg(&file).stderr(Stdio::piped());
        command
    };
    let sizes = || fs::read_dir(&backups).unwrap().map(|file| file.unwrap().metadata().unwrap().len());

    expect_refusal(after_shell("trap '' XFSZ; ulimit -f 1", &backup()).output().unwrap(), "cannot write the dump");

    let slow = backup().args(["--rate-limit", "1"]).spawn().unwrap();
    wait_until("the backup has written some bytes", || sizes().filter(|size| *size > 0).count() == 2);
    assert!(Command::new("kill").arg(slow.id().to_string()).status().unwrap().success());
    expect_refusal(slow.wait_with_output().unwrap(), "interrupted");

    let mut tables = fs::read_dir(data.join("rows/tables")).unwrap().map(|table| table.unwrap().path());
    let table = tables.find(|table| fs::read(table).unwrap().windows(8).any(|text| text == b"member 0")).unwrap();
    let mut bytes = fs::read(&table).unwrap();
    bytes[100] ^= 1;
    fs::write(table, bytes).unwrap();
    expect_refusal(backup().output().unwrap(), "the key \"large\" in sets/b: a stored row is damaged");
    let mut server = Server::start_on(&data, &[]);
    expect_refusal(backup().output().unwrap(), "damaged");
    assert!(server.warnings().iter().any(|line| line.contains("backup failed")));
    expect_refusal(server.ombak(&["backup", "--checkpoint", backups.path().join("c").to_str().unwrap()]), "damaged");

    assert_eq!((sizes().count(), &fs::read(&file).unwrap()[..]), (1, &b"older"[..]));
    assert!(!data.join("LAST_BACKUP").exists());
}

#[test]
fn no_output_replaces_a_file_of_the_store_or_a_dangling_link() {
    let server = Server::start();
    let [format, in_log, link] = ["FORMAT", "log/dump", "link"].map(|name| server.data_dir.join(name));
    std::os::unix::fs::symlink("unmounted/dump", &link).unwrap();
    for (to, reason) in [(format, "own files"), (in_log, "own files"), (link, "symbolic link")] {
        for command in ["backup", "export"] {
            expect_refusal(server.ombak(&[command, "--to", to.to_str().unwrap()]), reason);
        }
    }
}

#[test]
fn a_pipe_whose_reader_leaves_and_a_server_that_stops_are_named_as_failures() {
    let mut server = Server::start();
    let value: String = std::iter::repeat_with(fastrand::alphanumeric).take(1 << 20).collect();
    (0..8).for_each(|key| drop(server.connect().ask(&put("default", "b", &key.to_string(), &value))));
    let (data, pipe) = (server.data_dir.clone(), server.data_dir.with_extension("pipe"));
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let begin = |command| {
        let child = embedded(&data).args([command, "--to"]).arg(&pipe).stderr(Stdio::piped()).spawn().unwrap();
        let mut reader = fs::File::open(&pipe).unwrap();
        reader.read_exact(&mut [0; 1000]).unwrap();
        (child, reader)
    };
    let (export, _) = begin("export");
    expect_refusal(export.wait_with_output().unwrap(), "cannot write the export");
    let (backup, mut reader) = begin("backup");
    server.kill();
    reader.read_to_end(&mut Vec::new()).unwrap();
    expect_refusal(backup.wait_with_output().unwrap(), "the server has stopped");
}
