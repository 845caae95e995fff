//! A monitor must show a request of `ombak pbc`, while another one reads nothing. `ombak top` must show a client.

use std::io::{BufRead, BufReader};
use std::process::Child;

use fastrand::Rng;

use crate::clients::http::Http;
use crate::clients::{Failure, Outcome, json};
use crate::program::{Place, finish};
use crate::round::{OWN, Round, TICK};
use crate::support::text;

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

pub fn monitor(round: &Round, place: &Place, random: &mut Rng) -> Outcome {
    let _paused = KillOnDrop(place.command(&["monitor"]).spawn().unwrap());
    let (bucket, value) = (format!("{OWN}monitored"), random.u64(..));
    // An import may read the keys that are there, and the monitor would show that.
    let key = format!("{value:016x}");
    let arguments = ["monitor", "--bucket", &format!("maps/{bucket}"), "--prefix", &key, "--count", "1"];
    let op = format!("op {{ map_op {{ updates {{ field {{ name: 'r' type: REGISTER }} register_op: '{value}' }} }} }}");
    let frame = place.run(&[
        "pbc",
        "encode",
        "DtUpdateReq",
        &format!("type: 'maps' bucket: '{bucket}' key: '{key}' return_body: true {op}"),
    ])?;
    let line = text(&place.run_with_input(&["pbc", "decode"], &frame)?).replace('\n', " ");

    let mut monitor = place.command(&arguments).spawn().unwrap();
    BufReader::new(monitor.stderr.as_mut().unwrap()).read_line(&mut String::new()).unwrap();
    round.sleep(random.u32(..100) * TICK);
    let reply = place.run_with_input(&["pbc", "call", "-"], line.as_bytes());
    if reply.is_err() && monitor.try_wait().unwrap().is_none() {
        // The monitor may never see the request, and `finish` would report this kill as a crash.
        drop(KillOnDrop(monitor));
        return reply.map(drop);
    }
    let shown = finish(monitor, &arguments);
    assert!(text(&reply?).contains(&format!("register_value: \"{value}\"")));
    let shown = text(&shown?);
    if shown.contains(&format!("register_op:\"{value}\"")) {
        Ok(())
    } else {
        Err(Failure::new(format!("the monitor shows {shown}")))
    }
}

pub fn top(_: &Round, place: &Place, _: &mut Rng) -> Outcome {
    let mut http = Http::open(place)?;
    let of_route = http.get("/v1/top")?.json()?;
    let of_command = json::parse(&place.run(&["top", "--once", "--json"])?);
    for sample in [of_route, of_command] {
        assert!(sample["disk"].is_object() || sample["notes"][0].is_string(), "{sample}");
        let clients = sample["clients"].as_array().unwrap();
        if !clients.iter().any(|client| client["door"] == "http" && client["connections"] != 0) {
            return Err(Failure::new(format!("top does not show the open HTTP connection: {sample}")));
        }
    }
    Ok(())
}
