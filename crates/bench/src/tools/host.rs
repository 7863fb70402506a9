//! One JVM that runs Apache Kafka's tools for all measurements, so that the client is as warm as the brokers.

use std::cell::RefCell;
use std::fs::File;
use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Stdio};

use crate::error::{BenchError, Context, Result};
use crate::kafka;

const SOURCE: &str = include_str!("ToolHost.java");

/// The JVM, which starts when it is first needed and inherits the CPUs of the clients.
pub(crate) struct ToolHost {
    jars: PathBuf,
    dir: PathBuf,
    running: RefCell<Option<Running>>,
}

struct Running {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl ToolHost {
    /// For the tools in the directory `jars`. It keeps two files in `dir`.
    pub(crate) fn new(jars: &Path, dir: &Path) -> Self {
        Self {
            jars: jars.into(),
            dir: dir.into(),
            running: RefCell::default(),
        }
    }

    /// Runs a class of `org.apache.kafka.tools` with arguments that are separated by spaces. Returns its lines.
    pub(crate) fn run(&self, class: &str, arguments: &str) -> Result<Vec<String>> {
        let mut running = self.running.borrow_mut();
        let running = match &mut *running {
            Some(running) => running,
            none => none.insert(self.start()?),
        };
        let words: Vec<_> = arguments.split_whitespace().collect();
        if let Some(input) = &mut running.child.stdin {
            // If the JVM has ended, its errors tell more than this one.
            writeln!(
                input,
                "org.apache.kafka.tools.{class}\t{}",
                words.join("\t")
            )
            .ok();
        }
        let mut lines = Vec::new();
        for line in (&mut running.output).lines() {
            match line.context("reading the output of a tool")? {
                line if line == "exit 0" => return Ok(lines),
                line if line.starts_with("exit ") => break,
                line => lines.push(line),
            }
        }
        let errors = std::fs::read_to_string(self.errors()).unwrap_or_default();
        Err(BenchError::Server(format!(
            "{class} {arguments} failed (the tools need a JDK):\n{}\n{errors}",
            lines.join("\n")
        )))
    }

    fn errors(&self) -> PathBuf {
        self.dir.join("tools.output")
    }

    fn start(&self) -> Result<Running> {
        let source = self.dir.join("ToolHost.java");
        std::fs::write(&source, SOURCE).context("writing the host of the tools")?;
        let errors = File::create(self.errors()).context("creating the output of the tools")?;
        let mut child = kafka::java(&self.jars)
            // The tools format their figures by the locale.
            .args(["-Duser.language=en", "-Duser.country=US"])
            .arg(source)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(errors)
            .spawn()
            .context("starting java")?;
        let output = child.stdout.take().map(BufReader::new);
        let output = output.ok_or_else(|| BenchError::Server("java has no output".into()))?;
        Ok(Running { child, output })
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if self.child.kill().is_ok() {
            self.child.wait().ok();
        }
    }
}
