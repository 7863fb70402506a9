//! A command that cannot get further says why, and ends on the first signal.

use std::io::Write;
use std::process::Stdio;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{Broker, Running};

impl Broker {
    fn with_faults() -> Self {
        Self::start_with(&["--faults"], Stdio::inherit())
    }

    fn fault(&self, line: &str) {
        let url = self.process.ready["faults"].as_str().unwrap();
        self.ok(&format!("fault --url {url} {line}"), "");
    }
}

impl Running {
    fn reads(&mut self, text: &str) {
        let input = self.process.stdin.as_mut().unwrap();
        input.write_all(text.as_bytes()).unwrap();
    }

    /// Waits for a line on standard error with these words.
    fn comes_to_say(&self, words: &str) {
        let mut lines = Vec::<String>::new();
        while !lines.last().is_some_and(|line| line.contains(words)) {
            let line = self.errors.recv_timeout(Self::TIMEOUT);
            lines.push(line.unwrap_or_else(|_| panic!("no {words:?} in {lines:?}")));
        }
    }

    fn gets(&self, signal: Signal) {
        kill(Pid::from_raw(self.process.id().try_into().unwrap()), signal).unwrap();
    }

    /// Sends one signal. The command must end with these words, long before it would give up by itself.
    fn ends_on(mut self, signal: Signal, words: &str) {
        self.gets(signal);
        self.comes_to_say(words);
        assert_eq!(self.process.wait().unwrap().code(), Some(130));
    }
}

#[test]
fn produce_names_a_refusal_that_it_retries_and_counts_its_records() {
    let broker = Broker::with_faults();
    broker.ok("topic create t -p 1", "");
    let reader = broker.follow("consume t -f");
    let mut produce = broker.follow("produce t");
    produce.reads("a\nb\n");
    reader.prints("a");
    reader.prints("b");
    broker.fault("add refuse --error NOT_ENOUGH_REPLICAS --times 100000");
    produce.reads("c\n");
    produce.comes_to_say("still trying: t-0: fewer replicas are in sync");
    produce.ends_on(Signal::SIGINT, "may be written too (records written: 2)");

    // The input has ended, and many partitions wait.
    broker.ok("topic create wide -p 30", "");
    let mut produce = broker.follow("produce wide -K :");
    (0..200).for_each(|key| produce.reads(&format!("{key}:v\n")));
    drop(produce.process.stdin.take());
    produce.comes_to_say("still trying: wide-");
    produce.ends_on(Signal::SIGTERM, "(records written: 0)");
}

#[test]
fn produce_leaves_out_a_line_that_a_signal_has_cut_off() {
    let broker = Broker::start();
    broker.ok("topic create t -p 1", "");
    let reader = broker.follow("consume t -f");
    for _ in 0..10 {
        let mut produce = broker.follow("produce t");
        produce.reads("whole\npart");
        reader.prints("whole");
        // As in a pipeline, the signal and the end of the input arrive together.
        produce.gets(Signal::SIGSTOP);
        produce.gets(Signal::SIGINT);
        drop(produce.process.stdin.take());
        produce.ends_on(Signal::SIGCONT, "(records written: 1)");
    }
}

#[test]
fn a_restore_that_is_killed_leaves_the_rules_of_its_topic_in_force() {
    let broker = Broker::with_faults();
    broker.ok("topic create t -p 1", "");
    broker.ok("produce t", "no key\n");
    // Compaction must not remove the record before the backup.
    let compact = "--config cleanup.policy=compact";
    broker.ok(
        &format!("topic alter t {compact} --config min.compaction.lag.ms=1d --yes"),
        "",
    );
    let dir = tempfile::tempdir().unwrap();
    let backups = dir.path().to_str().unwrap();
    let data = broker.process.ready["nodes"][0]["log_dirs"][0]
        .as_str()
        .unwrap();
    let data = format!("log.dirs={data}");
    let (code, _, errors) = broker.run(&["backup", backups, "--override", &data], b"");
    assert_eq!(code, 0, "{errors}");
    broker.fault("add refuse --error NOT_ENOUGH_REPLICAS --times 100000");
    let line = format!("restore {backups} --topic t --as copy");

    let restore = broker.follow(&line);
    restore.comes_to_say("fewer replicas are in sync");
    restore.ends_on(Signal::SIGINT, "(records written: 0)");

    let killed = broker.follow(&line);
    killed.comes_to_say("fewer replicas are in sync");
    drop(killed);
    broker.fault("remove 1");
    let (code, _, errors) = broker.run(&["produce", "copy"], b"another\n");
    assert!(code == 1 && errors.contains("key"), "{errors}");
    let (code, _, errors) = broker.run(&Vec::from_iter(line.split(' ')), b"");
    assert_eq!(code, 0, "{errors}");
    assert_eq!(broker.ok("consume copy", ""), "no key\n");
}

#[test]
fn commands_say_that_a_broker_does_not_answer() {
    let broker = Broker::with_faults();
    broker.ok("topic create t -p 1", "");
    broker.fault("add hold --on produce");
    let mut produce = broker.follow("produce t");
    produce.reads("a\n");
    produce.comes_to_say("has not confirmed the records yet");
    produce.ends_on(Signal::SIGINT, "(records written: 0)");

    broker.fault("add hold --on commit");
    let consume = broker.follow("consume t --group g");
    consume.prints("a");
    consume.comes_to_say("has not answered the request OffsetCommit");
    consume.ends_on(
        Signal::SIGINT,
        "after 1 records. The last offsets are not committed",
    );
}

#[test]
fn consume_ends_although_nobody_reads_its_output() {
    let broker = Broker::start();
    broker.ok("produce t", &format!("{}\n", "x".repeat(999)).repeat(2000));
    let mut process = broker.spawn(&["consume", "t"]);
    let mut output = process.stdout.take().unwrap();
    std::io::Read::read_exact(&mut output, &mut [0]).unwrap();
    let consume = Running {
        output: std::sync::mpsc::channel().1,
        errors: super::lines_of(process.stderr.take().unwrap()),
        process,
    };
    consume.ends_on(Signal::SIGTERM, "interrupted while it was blocked");
}
