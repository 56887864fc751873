//! Measures how long it takes to fill the kernel's forwarding and neighbour tables, and to change one entry when they
//! are full. An example program of the worker runs the reconciler, and `strace` counts its messages.

use crate::report::Row;
use crate::rig::Rig;
use crate::stats::{Sample, short};
use crate::{interrupt, stats};
use anyhow::{Context, Result, ensure};
use serde_json::Value;
use std::cell::RefCell;
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::time::Duration;
use swarm_tests::host::binary;
use swarm_tests::run::wait;
use swarm_tests::space::{Space, only_child};
use swarm_tests::{eventually, within};

const PROGRAM: &str = "examples/kernel_tables";
const PAIRS: usize = 5;

pub fn rows(rig: &Rig) -> Result<Vec<Row>> {
    // Namespaces of its own: everything the program makes disappears with them.
    let space = Space::new(rig.world.wire.mark(), "mount -t tmpfs -o mode=755 tmpfs /run")?;
    interrupt::register(&space);
    let measured = measure(&space, rig.world.dir());
    interrupt::unregister(&space);
    measured
}

fn measure(space: &Space, dir: &Path) -> Result<Vec<Row>> {
    let program = RefCell::new(Program::start(space, dir)?);
    let (mut ours, mut raw, mut derive) = (Sample::default(), Sample::default(), Sample::default());
    let mut entries = 0.0;
    stats::in_turn(
        PAIRS,
        |_| {
            let said = program.borrow_mut().ask("fill")?;
            entries = number(&said, "entries")?;
            derive.push(number(&said, "derive_ms")?);
            ours.push(entries / number(&said, "apply_ms")?);
            program.borrow_mut().ask("empty").map(drop)
        },
        |_| {
            let said = program.borrow_mut().ask("raw")?;
            raw.push(number(&said, "entries")? / number(&said, "apply_ms")?);
            Ok(())
        },
    )?;
    let mut program = program.into_inner();
    let shown = ours.range("thousand entries/s");
    let fill = format!("Kernel tables: programming {} forwarding and neighbor entries", short(entries));
    let mut rows = vec![
        Row::new(&fill, shown)
            .beside("raw netlink", raw.range("thousand entries/s"), ours.median() / raw.median())
            .ratio_at_least(0.5),
        Row::new("Kernel tables, 200,000 entries: computing the desired state", derive.range("ms")),
    ];
    rows.extend(changes(&mut program, dir)?);
    program.end()?;
    Ok(rows)
}

/// Adds, moves and removes one endpoint while the tables are full.
fn changes(program: &mut Program, dir: &Path) -> Result<Vec<Row>> {
    program.ask("fill")?;
    program.wait_until_idle()?;
    let mut rows = Vec::new();
    for (what, word) in [
        ("endpoint added", "add"),
        ("endpoint moved to another host", "move"),
        ("endpoint removed", "remove"),
    ] {
        let file = dir.join(format!("{word}.strace"));
        let trace = Trace::start(program.pid, &file)?;
        program.ask(word)?;
        let (messages, dumps) = trace.end()?;
        rows.push(
            Row::new(
                &format!("Kernel tables, 200,000 entries: {what}"),
                format!("{messages} netlink messages, {dumps} dumps"),
            )
            .goal("≤ 2 messages, no dump", messages <= 2 && dumps == 0 && messages > 0),
        );
    }
    let (mut few, mut many) = (Sample::default(), Sample::default());
    each_change(program, &mut many)?;
    program.ask("empty")?;
    program.ask("few")?;
    program.wait_until_idle()?;
    each_change(program, &mut few)?;
    rows.push(
        Row::new("Kernel tables, 200,000 entries: one change, from assignment to kernel", many.range("ms"))
            .beside("with 1,000 entries", few.range("ms"), many.median() / few.median())
            .ratio_at_most(2.0),
    );
    let arrivals = arrivals(program)?;
    rows.push(Row::new("Kernel tables, 1,000 entries: first endpoint of another host", arrivals.range("ms")));
    Ok(rows)
}

/// Adds the times of adding, moving and removing one endpoint, ten times each.
fn each_change(program: &mut Program, times: &mut Sample) -> Result<()> {
    for _ in 0..10 {
        interrupt::check()?;
        for word in ["add", "move", "remove"] {
            let said = program.ask(word)?;
            times.push(number(&said, "derive_ms")? + number(&said, "apply_ms")?);
        }
    }
    Ok(())
}

/// Measures adding an endpoint on a host that has no other on this network.
fn arrivals(program: &mut Program) -> Result<Sample> {
    let mut times = Sample::default();
    for _ in 0..10 {
        interrupt::check()?;
        let said = program.ask("arrive")?;
        times.push(number(&said, "derive_ms")? + number(&said, "apply_ms")?);
        program.ask("remove")?;
    }
    Ok(times)
}

fn number(said: &Value, key: &str) -> Result<f64> {
    said.get(key).and_then(Value::as_f64).with_context(|| format!("no {key} in {said}"))
}

/// The example program. It reads one word per command and answers with a line of JSON.
struct Program {
    outer: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
    pid: i32,
}

impl Program {
    fn start(space: &Space, dir: &Path) -> Result<Self> {
        let path = binary(PROGRAM)
            .context("`cargo build --release -p swarm-kernel --example kernel_tables` builds it")?;
        let mut command: Command = space.command(&path);
        let mut outer = command.env("TMPDIR", dir).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let input = outer.stdin.take().context("no pipe")?;
        let output = BufReader::new(outer.stdout.take().context("no pipe")?);
        let pid = only_child(&mut outer)?;
        Ok(Self { outer, input, output, pid })
    }

    fn ask(&mut self, word: &str) -> Result<Value> {
        writeln!(self.input, "{word}")?;
        let mut line = String::new();
        self.output.read_line(&mut line)?;
        serde_json::from_str(&line).with_context(|| format!("{word}: the program said {line:?}"))
    }

    /// Waits until the program uses no more CPU time: after a fill it checks the tables again.
    fn wait_until_idle(&self) -> Result<()> {
        let mut last = String::new();
        within(Duration::from_secs(60), "the program rests", || {
            interrupt::wait(Duration::from_millis(1500))?;
            let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.pid))?;
            // `utime` and `stime`: see proc_pid_stat(5).
            let times: Vec<&str> = stat.split(' ').skip(13).take(2).collect();
            let now = times.join(" ");
            let rests = last == now;
            last.clone_from(&now);
            ensure!(rests, "processor time so far: {now} ticks");
            Ok(())
        })?;
        Ok(())
    }

    fn end(mut self) -> Result<()> {
        drop(self.input);
        let code = wait(&mut self.outer, Duration::from_secs(30))?;
        ensure!(code == 0, "the program ended with {code}");
        Ok(())
    }
}

/// Runs `strace` on a process to see its netlink messages.
struct Trace<'f> {
    strace: Child,
    file: &'f Path,
}

impl<'f> Trace<'f> {
    fn start(pid: i32, file: &'f Path) -> Result<Self> {
        let mut command = Command::new("strace");
        command.args(["-f", "-qq", "-v", "-s", "8", "-e", "trace=sendto,sendmsg,sendmmsg", "-o"]).arg(file);
        let strace = command.arg("-p").arg(pid.to_string()).stdin(Stdio::null()).spawn()?;
        eventually("strace follows every thread", || {
            for task in std::fs::read_dir(format!("/proc/{pid}/task"))? {
                let status = std::fs::read_to_string(task?.path().join("status"))?;
                ensure!(!status.contains("TracerPid:\t0\n"), "not yet");
            }
            Ok(())
        })?;
        Ok(Self { strace, file })
    }

    /// Ends the trace. Returns the number of messages, and how many of them asked for a whole table.
    fn end(mut self) -> Result<(usize, usize)> {
        use nix::sys::signal::{Signal, kill};
        kill(nix::unistd::Pid::from_raw(i32::try_from(self.strace.id())?), Signal::SIGINT)?;
        within(Duration::from_secs(5), "strace ends", || {
            self.strace.try_wait()?.context("still there").map(drop)
        })?;
        let seen = std::fs::read_to_string(self.file)?;
        // strace does not know the protocol of a socket in another namespace, so it shows the flag as a number.
        let dumps = seen.matches("NLM_F_DUMP").count() + seen.matches("|0x300,").count();
        Ok((seen.matches("nlmsg_type=").count(), dumps))
    }
}
