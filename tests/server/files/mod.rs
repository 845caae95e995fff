//! Files and values as people write them: each gives the result of the clean one, or a message with the cause.

mod certificates;
mod configuration;
mod installation;
mod riak_conf;
mod secrets;

use std::fs;
use std::process::Output;

use tempfile::TempDir;

use crate::support::{Env, Server, ombak, serve, text};

type Form = fn(&str) -> Vec<u8>;

/// How editors and shells save a text.
const FORMS: [(&str, Form); 8] = [
    ("clean", |text| text.into()),
    ("Notepad", |text| windows(text).into()),
    ("PowerShell", powershell),
    ("UTF-16BE", |text| format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_be_bytes).collect()),
    ("CR", |text| text.replace('\n', "\r").into()),
    ("no last line end", |text| text.trim_end().into()),
    ("empty lines", |text| format!("\n{}", text.replace('\n', "\n\n")).into()),
    ("blanks around lines", |text| format!("  {}", text.replace('\n', " \t\n  ")).into()),
];

fn windows(text: &str) -> String {
    format!("\u{feff}{}", text.replace('\n', "\r\n"))
}

fn powershell(text: &str) -> Vec<u8> {
    windows(text).encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// The current directory of commands and servers.
struct Folder(TempDir);

impl Folder {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.0.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.0.path().join(name)).unwrap()
    }

    /// What a command prints, or its error.
    fn run(&self, arguments: &str, env: Env) -> Result<String, String> {
        let output = ombak().current_dir(&self.0).envs(env.iter().copied()).args(arguments.split_whitespace()).output();
        let Output { status, stdout, stderr } = output.unwrap();
        if status.success() { Ok(text(&stdout)) } else { Err(text(&stderr)) }
    }

    /// Starts a server with this configuration on a new data directory.
    #[track_caller]
    fn serve(&self, config: &str) -> Server {
        self.write("server.toml", config);
        let data = tempfile::tempdir_in(&self.0).unwrap().keep().join("data");
        let mut command = serve(&data);
        command.current_dir(&self.0).args(["--config", "server.toml", "--grpc", "off"]);
        Server::try_spawn(command, &data, &data.with_extension("log")).unwrap()
    }

    fn check(&self, config: &str) -> Result<String, String> {
        self.write("checked.toml", config);
        self.run("--config checked.toml config check", &[])
    }

    /// The warnings of a check that passes.
    fn warnings(&self, config: &str) -> Vec<String> {
        self.write("checked.toml", config);
        let output =
            ombak().current_dir(&self.0).args(["--config", "checked.toml", "config", "check"]).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        text(&output.stderr).lines().map(str::to_owned).collect()
    }
}

#[track_caller]
fn expect_cause(result: Result<String, String>, cause: &str) {
    let error = result.expect_err(cause);
    assert!(error.contains(cause) && error.lines().count() == 1, "{cause}: {error}");
}
