//! What the author of a client needs for the published `MapOp` layout: the listener, the example and the `.proto` file.

use std::fs;
use std::path::Path;

use crate::documents::raw_tcp_examples;
use crate::examples::expect_output;
use crate::support::{Server, serve, unconfigured};

#[test]
fn the_raw_tcp_example_prints_what_the_readme_says() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().join("data");
    let mut command = serve(&data_dir);
    command.env("OMBAK_PBC_PREVIEW_LISTEN", "off").args(["--pbc-preview", "127.0.0.1:0"]);
    let server = Server::try_spawn(command, &data_dir, &dir.path().join("log")).unwrap();
    let status = server.printed(&["status"]);
    let preview = status.split_once("the preview layout on 127.0.0.1:").unwrap().1.lines().next().unwrap();

    assert!(raw_tcp_examples().any(|block| block.text.contains("8087")));
    for block in raw_tcp_examples().chain(raw_tcp_examples()) {
        let command = block.text.replace("8087", "MAIN").replace("8088", preview);
        let command = command.replace("MAIN", &server.address.port().to_string());
        expect_output(Path::new("README.md"), block, &unconfigured("sh").args(["-c", &command]).output().unwrap());
    }
}

#[test]
fn the_preview_proto_file_differs_only_in_the_layout() {
    let definitions = |path: &str| -> String {
        fs::read_to_string(path).unwrap().lines().map(|line| line.split("//").next().unwrap().trim()).collect()
    };
    let expected = definitions("proto/riak_dt.proto").replace("optional bool released_layout = 1001;", "").replace(
        "MapField removes = 1;repeated MapUpdate updates = 2;",
        "MapField adds = 1;repeated MapField removes = 2;repeated MapUpdate updates = 3;",
    );
    assert_eq!(definitions("proto/preview/riak_dt.proto"), expected);
}
