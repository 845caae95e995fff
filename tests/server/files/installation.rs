//! The files of the Debian package, the sandbox of its service, and the permissions of a data directory.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::Folder;
use crate::support::{Server, ombak, serve, skip, stop, text, unconfigured};

/// Installs the package's configuration in a private `/etc`. `service` starts a server as the unit does.
const INSTALL: &str = r#"
    mount -t tmpfs etc /etc
    mount -t tmpfs lib /var/lib
    mkdir /etc/ombak /var/lib/ombak bin
    mv packaged.toml /etc/ombak/ombak.toml
    for name in ombak riak riak-admin; do ln -s "$0" bin/$name; done
    PATH=$PWD/bin:$PATH
    export OMBAK_PBC_LISTEN=127.0.0.1:0 OMBAK_HTTP_LISTEN=off OMBAK_GRPC_LISTEN=off
    pid=
    trap '[ -z "$pid" ] || kill $pid' EXIT
    service() {
        rm -f out && mkfifo out
        (cd /var/lib/ombak && exec ombak --config /etc/ombak/ombak.toml serve) >out 2>log &
        pid=$!
        sed -n '/^data in /{p;q}' out
    }
    halt() { kill $pid; wait $pid; pid=; }
    refused() { if timeout 60 "$@" 2>&1; then return 1; fi; }
"#;

/// Runs a script in a private mount namespace, and returns what it prints. `None` if the test must be skipped.
fn installed(unshare: &str, script: &str) -> Option<String> {
    if !unconfigured("unshare").args([unshare, "true"]).output().is_ok_and(|output| output.status.success()) {
        skip(&format!("a private /etc needs `unshare {unshare}`"));
        return None;
    }
    let folder = Folder::new();
    folder.write("packaged.toml", include_str!("../../../deploy/debian/ombak.toml"));
    let mut shell = unconfigured("unshare");
    shell.args([unshare, "sh", "-ec", &format!("{INSTALL}{script}")]).arg(ombak().get_program());
    let output = shell.env_remove("OMBAK_CONFIG").current_dir(&folder.0).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    Some(text(&output.stdout).replace(folder.0.path().to_str().unwrap(), "HERE"))
}

#[track_caller]
fn expect_lines(printed: Option<String>, expected: &[&str]) {
    let Some(printed) = printed else { return };
    let matches = printed.lines().zip(expected).all(|(line, part)| line.contains(part));
    assert!(matches && printed.lines().count() == expected.len(), "{printed}");
}

#[test]
fn privileged_commands_find_the_installed_server() {
    let script = r#"
        service
        riak ping
        riak-admin bucket-type list
        ombak status >/dev/null
        ombak backup --to dump >/dev/null
        halt
        rm -r /var/lib/ombak/data
        ombak restore --from dump | sed -n 1p
        echo 'siblings_mux = 3' >>/etc/ombak/ombak.toml
        refused ombak config check
        refused riak chkconfig
        refused ombak --data-dir /var/lib/ombak/data/ config check
        echo '[' >>/etc/ombak/ombak.toml
        refused ombak config check"#;
    let unknown = "`siblings_mux` in file /etc/ombak/ombak.toml";
    let restored = "restored into the data directory /var/lib/ombak/data";
    let expected = ["data in", "pong", "default (active)", restored, unknown, unknown, unknown, "must be TOML"];
    expect_lines(installed("-rm", script), &expected);
}

#[test]
fn privileged_another_data_directory_gets_no_installed_settings() {
    let script = r#"
        echo 'archive_url = "file:///var/lib/ombak/archive"' >>/etc/ombak/ombak.toml
        archives() { "$@" config show | grep '^archive_url'; }
        archives ombak
        archives ombak --data-dir other
        archives env OMBAK_DATA_DIR=other ombak
        archives env OMBAK_CONFIG= ombak
        mkdir ombak-data
        archives ombak
        ombak config check 2>&1 >/dev/null"#;
    let none = r#"archive_url = """#;
    expect_lines(installed("-rm", script), &["file://", none, none, none, none, "no configuration file was read"]);
}

#[test]
fn privileged_a_converted_riak_conf_keeps_the_data_of_the_service() {
    let script = r#"
        service >/dev/null
        ombak map put m k kept >/dev/null
        for dir in /var/lib/riak /mnt/riak ./data ''; do
            halt
            echo "ring_size = 8 ${dir:+
                platform_data_dir = $dir}" | ombak config convert - >/etc/ombak/ombak.toml
            service
            ombak map get m k | grep kept
        done
        halt
        # Earlier releases stored data here if the file had no data_dir.
        mv /var/lib/ombak/data /var/lib/ombak/ombak-data
        service
        ombak map get m k | grep kept"#;
    let expected = [["data in /var/lib/ombak/data", "kept"].repeat(4), vec!["/var/lib/ombak/ombak-data", "kept"]];
    expect_lines(installed("-rm", script), &expected.concat());
}

#[test]
fn privileged_directories_that_the_sandbox_cannot_keep_are_refused() {
    let script = r#"
        mkdir strict private-tmp systemd-private-1
        mount --bind strict strict
        mount -o remount,bind,ro strict
        mount --bind systemd-private-1 private-tmp
        for dir in strict private-tmp; do
            refused ombak --data-dir "$PWD/$dir/data" serve
            refused env "OMBAK_ARCHIVE_URL=file://$PWD/$dir/archive" ombak serve
        done
        ls /var/lib/ombak"#;
    let expected =
        ["ReadWritePaths=HERE/strict/data", "ReadWritePaths=HERE/strict/archive", "PrivateTmp", "PrivateTmp"];
    expect_lines(installed("-rm", script), &expected);
}

#[test]
fn privileged_root_does_not_fill_the_directory_of_the_service() {
    let script = r#"
        chown 4711 /var/lib/ombak
        refused ombak restore --from /dev/null
        refused riak foreground
        ls /var/lib/ombak"#;
    expect_lines(installed("-m", script), &["sudo -u '#4711'"; 2]);
}

fn mode(dir: &Path) -> u32 {
    dir.metadata().unwrap().permissions().mode() & 0o777
}

#[test]
fn whatever_writes_to_a_data_directory_removes_the_access_of_others() {
    let folder = Folder::new();
    let open = |name: &str| {
        let dir = folder.0.path().join(name);
        fs::create_dir_all(&dir).unwrap();
        fs::set_permissions(&dir, Permissions::from_mode(0o755)).unwrap();
        dir
    };
    let data = folder.0.path().join("data");
    let command = serve(&data);
    let server = Server::try_spawn(command, &open("data"), &data.with_extension("log")).unwrap();
    assert_eq!(mode(&data), 0o750);
    server.printed(&["put", "b", "k", "v"]);
    folder.run("--data-dir data backup --to dump", &[]).unwrap();
    folder.write("lines", server.printed(&["export"]));
    stop(server);
    for (name, command) in [
        ("restored", "--data-dir restored restore --from dump"),
        ("copy", "--data-dir data backup --checkpoint copy"),
        ("data", "--data-dir data import jsonl lines"),
        ("data", "--data-dir data compact"),
        ("data", "--data-dir data repair"),
    ] {
        let dir = open(name);
        folder.run(command, &[]).unwrap();
        assert_eq!(mode(&dir) & 0o007, 0, "{command}");
    }

    // A mistaken path, such as a home directory, stays as it is.
    folder.write("foreign/notes", "");
    let (command, foreign) = (serve(&folder.0.path().join("foreign")), open("foreign"));
    assert!(Server::try_spawn(command, &foreign, &foreign.with_extension("log")).is_err());
    folder.run("--data-dir foreign restore --from dump", &[]).unwrap_err();
    assert_eq!(mode(&foreign), 0o755);
}
