//! Tests the linearizability checker: with histories whose verdict is known, against every permutation of small
//! histories, and against the tester of the `stateright` crate.
#![cfg(test)]

mod generated;
mod known;
mod oracle;

use swarm_tests::linear::{Answer, Call, Interval, Op, Register, Returned, Verdict, search};

const BUDGET: usize = 1_000_000;

fn call(client: u32, op: Op, invoked_us: u64, returned: Option<(u64, Answer)>) -> Call {
    let returned = returned.map(|(at_us, answer)| Returned { at_us, answer });
    Call { client, key: "k".to_owned(), op, invoked_us, returned }
}

fn interval(call: &Call) -> Interval<'_, Register> {
    let returned = call.returned.as_ref().map(|returned| (returned.at_us, &returned.answer));
    Interval { op: &call.op, invoked: call.invoked_us, returned }
}

fn is_linearizable(calls: &[Call]) -> bool {
    let intervals: Vec<_> = calls.iter().map(interval).collect();
    match search(&intervals, BUDGET) {
        Verdict::Linearizable => true,
        Verdict::Violated { .. } => false,
        Verdict::Undecided { steps } => panic!("undecided after {steps} steps: {calls:#?}"),
    }
}
