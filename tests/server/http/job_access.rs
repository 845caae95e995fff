//! The permissions of jobs whose inputs cannot be had.

use super::{curl_trusting, exact_header, expect_status, start_with_https};

#[test]
fn the_permission_of_a_job_is_checked_before_its_kind_of_input() {
    let dir = tempfile::tempdir().unwrap();
    let server = start_with_https(dir.path());
    for command in
        ["add-user bob", "add-source bob 127.0.0.1/32 trust", "grant riak_kv.mapreduce on own to bob", "enable"]
    {
        server.printed(&["security"].into_iter().chain(command.split(' ')).collect::<Vec<_>>());
    }
    let url = format!("https://{}/mapred", server.https.unwrap());
    for (inputs, missing) in [
        (r#"{"bucket":"b","query":"x"}"#, "'riak_kv.mapreduce' on b"),
        (r#"{"bucket":"b","index":"i","query":"x"}"#, "'riak_kv.mapreduce' on i"),
        (r#"{"index":"own","query":"x"}"#, "'search.query' on index/own"),
        (r#"{"module":"yokozuna","function":"mapred_search","arg":["i","x"]}"#, "'riak_kv.mapreduce' on any"),
        (r#"{"module":"m","function":"f","arg":1}"#, "'riak_kv.mapreduce' on any"),
    ] {
        let job = format!(r#"{{"inputs":{inputs},"query":[]}}"#);
        let answer = curl_trusting(dir.path(), &["-u", "bob:x", "-d", &job, &url]);
        assert!(answer.ends_with(missing), "{answer}");
        expect_status(403, &answer);
        let answer = curl_trusting(dir.path(), &["-d", &job, &url]);
        assert_eq!(exact_header(&answer, "WWW-Authenticate"), "Basic realm=\"Riak\"");
    }
}
