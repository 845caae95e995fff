//! The check must find what is wrong. Here clients lie to the history about what they have sent and were told.

use ombak::internals::message::Reply;

use crate::dumps::done;
use crate::history::{Act, Call, Fault, Outcome, check};
use crate::load::Load;
use crate::marks::Shape;
use crate::promises::{Broken, Promises};
use crate::requests::{counter, in_counter, map, update};
use crate::run::{ALL, Run, site};
use crate::servers::Build;

/// What the check finds if the history has a call that the cluster does not know.
fn found_with(load: &Load, act: Act, outcome: Outcome, send: impl FnOnce()) -> Option<Fault> {
    let began = load.now();
    send();
    load.calls.lock().unwrap().push(Call { act, outcome, server: 0, began, ended: load.now() });
    check(&load.finish()).err().map(|(fault, _)| fault)
}

#[test]
fn the_check_finds_planted_faults() {
    let mut site = site();
    Run::new(&mut site).finish(&ALL);
    let server = site.servers.get(0);
    let mut histories = 0;
    let mut new_load = || {
        histories += 1;
        Load::start(format!("planted{histories}"), &[server.address], 0)
    };
    let refused = || Outcome::Refused("all_nodes_down".to_owned());
    let unknown = || Outcome::Unknown("timeout".to_owned());
    for shape in Shape::ALL {
        // A set does not show that it got a member twice.
        let doubled = (shape != Shape::Set).then_some(Fault::Doubled);
        for (outcome, times_sent, fault) in [
            (Outcome::Done, 1, None),
            (Outcome::Done, 0, Some(Fault::Lost)),
            (Outcome::Done, 2, doubled),
            (refused(), 0, None),
            (refused(), 1, Some(Fault::RefusedButThere)),
            (unknown(), 0, None),
            (unknown(), 1, None),
            (unknown(), 2, doubled),
        ] {
            let load = new_load();
            let (request, marks) = load.new_write(shape);
            let send = || (0..times_sent).for_each(|_| drop(done(&mut server.connect(), &request)));
            let found = found_with(&load, Act::Write(marks), outcome.clone(), send);
            assert_eq!(found, fault, "{shape:?}, {outcome:?}, sent {times_sent} times");
        }
    }
    for (outcome, is_sent, fault) in [
        (Outcome::Done, true, None),
        (Outcome::Done, false, Some(Fault::RemovedButThere)),
        (refused(), true, Some(Fault::Lost)),
    ] {
        let load = new_load();
        let (request, marks) = load.new_write(Shape::Set);
        let mark = marks[0];
        load.client().call(&request, |_| Act::Write(marks)).unwrap();
        let Some(Reply::DtFetch(reply)) = load.client().read(mark.0) else { panic!("no set") };
        let removal = load.objects.remove(mark, &reply.context.unwrap());
        let send = || drop(is_sent.then(|| done(&mut server.connect(), &removal)));
        assert_eq!(found_with(&load, Act::Remove(mark), outcome, send), fault);
    }
    let load = new_load();
    let (_, marks) = load.new_write(Shape::Set);
    let (stranger, _) = load.objects.write(Shape::Set, marks[0].0.1, 99);
    let send = || drop(done(&mut server.connect(), &stranger));
    assert_eq!(found_with(&load, Act::Write(marks), unknown(), send), Some(Fault::NeverWritten));
}

#[test]
fn the_check_finds_broken_promises() {
    let mut site = site();
    site.mend(&Build::Current);
    let server = site.servers.get(0);
    let planted = [
        ("maps", "large", map(&[], &[in_counter("0000", -1)]), Broken::PartOfUpdate),
        ("counters", "paid", counter(1), Broken::NotOnce),
        ("counters", "paid", counter(-1), Broken::NotOnce),
        ("counters", "item", counter(-3), Broken::BelowMinimum),
    ];
    for (number, (bucket_type, kind, operation, broken)) in planted.into_iter().enumerate() {
        let promises = Promises::new(&format!("broken{number}"), &[server.address]);
        promises.pay(&mut Default::default());
        promises.finish().unwrap();
        done(&mut server.connect(), &update(bucket_type, &promises.key(kind, 0), operation));
        assert_eq!(promises.finish().unwrap_err().0, broken);
    }
}
