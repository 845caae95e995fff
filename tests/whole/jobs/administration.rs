//! Creates bucket types and users. Each step goes to the other server, if there are two, and needs the step before it.

use fastrand::Rng;

use crate::clients::Outcome;
use crate::clients::pbc::Pbc;
use crate::program::Place;
use crate::requests::fetch;
use crate::round::Round;
use crate::support::text;

pub fn administer(round: &Round, one: &Place, random: &mut Rng) -> Outcome {
    let (other, name) = (&round.hop(one), format!("n{:x}", random.u64(..)));
    let run = |place: &Place, command: &str| place.run(&command.replace("NAME", &name).split(' ').collect::<Vec<_>>());
    run(one, r#"bucket-type create NAME {"props":{"datatype":"set"}}"#)?;
    run(other, "bucket-type activate NAME")?;
    Pbc::open(one)?.call(&fetch(&name, "k"))?;

    run(other, "security add-user NAME")?;
    run(one, "security grant riak_kv.get,riak_kv.put on NAME to NAME")?;
    run(other, "security revoke riak_kv.put on NAME from NAME")?;
    let grants = text(&run(one, "security print-grants NAME")?);
    assert!(grants.contains("riak_kv.get") && !grants.contains("riak_kv.put"), "{grants}");
    run(other, "security del-user NAME").map(drop)
}
