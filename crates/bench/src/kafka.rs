//! Runs Apache Kafka from its jars, as a single node in combined mode or as a node of a cluster, with the Java options of its
//! start script.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::affinity::Placement;
use crate::error::{BenchError, Context, Result};
use crate::server::{Server, free_address};

/// The Java options of `kafka-server-start.sh` and `kafka-run-class.sh`.
pub(crate) const JAVA_OPTIONS: [&str; 8] = [
    "-Xmx1G",
    "-Xms1G",
    "-server",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-Djava.awt.headless=true",
];
/// The directory next to the data directory that keeps a copy of the newly formatted one.
const FORMATTED: &str = "formatted";
/// Suppresses the log messages at startup, for the simple logger in these jars.
const QUIET: &str = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn";
/// The file that pins the Kafka version of the compatibility tests.
const POM: &str = include_str!("../../../compat-tests/apache-kafka/pom.xml");
/// The cluster only exists during the run, so any id will do.
pub(crate) const CLUSTER_ID: &str = "b3R0bGEtYmVuY2gtMDAwMA";

/// A formatted data directory of Apache Kafka that can be started repeatedly.
pub(crate) struct Kafka {
    jars: PathBuf,
    dir: PathBuf,
    address: SocketAddr,
    tls: Option<TlsListener>,
}

/// An additional listener for TLS.
struct TlsListener {
    address: SocketAddr,
    /// Private key and certificate.
    keystore: PathBuf,
}

impl Kafka {
    /// Formats `dir` with the jars in the directory `jars`. With a `keystore`, the broker has a second listener for TLS.
    pub(crate) fn format(jars: &Path, dir: &Path, keystore: Option<&Path>) -> Result<Self> {
        Self::format_with(jars, dir, keystore, "")
    }

    /// The same with `more` lines of properties.
    pub(crate) fn format_with(
        jars: &Path,
        dir: &Path,
        keystore: Option<&Path>,
        more: &str,
    ) -> Result<Self> {
        let mut kafka = Self::node(jars, dir, free_address()?)?;
        if let Some(keystore) = keystore {
            kafka.tls = Some(TlsListener {
                address: free_address()?,
                keystore: keystore.into(),
            });
        }
        let properties = kafka.properties(free_address()?) + more;
        kafka.formatted(&properties, &["--standalone"])
    }

    /// Formats `dir` for the only controller of a cluster, which listens on `address`.
    pub(crate) fn controller(
        jars: &Path,
        dir: &Path,
        address: SocketAddr,
        properties: &[String],
    ) -> Result<Self> {
        Self::node(jars, dir, address)?.formatted(&properties.join("\n"), &["--standalone"])
    }

    /// Formats `dir` for a broker of a cluster, or for a voter of a static quorum.
    pub(crate) fn broker(
        jars: &Path,
        dir: &Path,
        address: SocketAddr,
        properties: &[String],
    ) -> Result<Self> {
        Self::node(jars, dir, address)?.formatted(&properties.join("\n"), &[])
    }

    fn node(jars: &Path, dir: &Path, address: SocketAddr) -> Result<Self> {
        std::fs::create_dir_all(dir).context(format!("creating {}", dir.display()))?;
        Ok(Self {
            jars: jars.into(),
            dir: dir.into(),
            address,
            tls: None,
        })
    }

    /// Writes the properties and formats the data directory.
    fn formatted(self, properties: &str, options: &[&str]) -> Result<Self> {
        let file = self.properties_file();
        // Without any delay, Apache Kafka would look for deleted topics a thousand times a second.
        let common = format!(
            "listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL\n\
             log.dirs={}\n\
             log.segment.delete.delay.ms=200\n",
            self.data().display()
        );
        std::fs::write(&file, common + properties)
            .context(format!("writing {}", file.display()))?;
        let mut command = self.java("kafka.tools.StorageTool");
        command
            .args(["format", "-t", CLUSTER_ID])
            .args(options)
            .arg("-c");
        let formatted = command.arg(&file).output();
        let formatted = formatted.context("starting java, which is required for Apache Kafka")?;
        if formatted.status.success() {
            copy(&self.data(), &self.dir.join(FORMATTED))?;
            return Ok(self);
        }
        let output = String::from_utf8_lossy(&formatted.stderr).into_owned();
        Err(BenchError::Usage(format!(
            "Apache Kafka's jars in {} cannot format a data directory: {output}",
            self.jars.display()
        )))
    }

    /// The version of the jars in a directory, from the file name of the broker's jar.
    pub(crate) fn version(jars: &Path) -> Result<String> {
        let names =
            std::fs::read_dir(jars).context(format!("looking for jars in {}", jars.display()))?;
        let names = names.flatten().map(|entry| entry.file_name());
        let version = names.filter_map(|name| {
            let name = name.to_str()?.strip_prefix("kafka-server-")?;
            let version = name.strip_suffix(".jar")?;
            version
                .starts_with(|first: char| first.is_ascii_digit())
                .then(|| version.to_owned())
        });
        let none = || {
            let what = format!(
                "{} does not contain Apache Kafka's broker; run compat-tests/jars to get it",
                jars.display()
            );
            BenchError::Usage(what)
        };
        version.max().ok_or_else(none)
    }

    /// The Kafka version of the compatibility tests.
    pub(crate) fn pinned_version() -> &'static str {
        let rest = POM
            .split_once("<kafka.version>")
            .map_or("", |split| split.1);
        rest.split_once("</").map_or("unknown", |split| split.0)
    }

    /// The version of Java; empty if unknown.
    pub(crate) fn java_version() -> String {
        let output = Command::new("java").arg("-version").output();
        let output = output.map_or(Vec::new(), |output| output.stderr);
        let output = String::from_utf8_lossy(&output);
        let version = output.split('"').nth(1).unwrap_or_default();
        version.to_owned()
    }

    /// The data directory.
    pub(crate) fn data(&self) -> PathBuf {
        self.dir.join("data")
    }

    /// Restores the newly formatted data directory.
    pub(crate) fn reset(&self) -> Result<()> {
        let data = self.data();
        std::fs::remove_dir_all(&data).context(format!("removing {}", data.display()))?;
        copy(&self.dir.join(FORMATTED), &data)
    }

    /// Starts the broker and waits until it responds.
    pub(crate) fn start(&self, placement: &Placement) -> Result<Server> {
        let mut command = self.java("kafka.Kafka");
        command.arg(self.properties_file());
        let output = self.dir.join("output");
        let mut server = Server::spawn(command, self.address, &output, placement)?;
        server.tls_address = self.tls.as_ref().map(|tls| tls.address);
        Ok(server)
    }

    fn properties_file(&self) -> PathBuf {
        self.dir.join("server.properties")
    }

    fn java(&self, class: &str) -> Command {
        let mut command = java(&self.jars);
        command.arg(class);
        command
    }

    /// Apache Kafka's defaults, except that deleted topics are removed soon and groups start at once, as on the
    /// other side, and that the topics of the coordinators have one replica, since there is only one broker.
    fn properties(&self, controller: SocketAddr) -> String {
        let mut listeners = format!("PLAINTEXT://{}", self.address);
        let mut keystore = String::new();
        if let Some(tls) = &self.tls {
            listeners += &format!(",SSL://{}", tls.address);
            let file = tls.keystore.display();
            keystore = format!("ssl.keystore.type=PEM\nssl.keystore.location={file}\n");
        }
        format!(
            "process.roles=broker,controller\n\
             node.id=1\n\
             listeners={listeners},CONTROLLER://{controller}\n\
             advertised.listeners={listeners}\n\
             controller.listener.names=CONTROLLER\n\
             controller.quorum.bootstrap.servers={controller}\n\
             offsets.topic.replication.factor=1\n\
             group.initial.rebalance.delay.ms=0\n\
             share.coordinator.state.topic.replication.factor=1\n\
             share.coordinator.state.topic.min.isr=1\n\
             {keystore}"
        )
    }
}

/// Java with the options of the start script, and the jars in the directory `jars`.
pub(crate) fn java(jars: &Path) -> Command {
    let mut command = Command::new("java");
    command
        .args(JAVA_OPTIONS)
        .args([QUIET, "-cp"])
        .arg(jars.join("*"));
    command
}

/// Copies a directory recursively.
fn copy(from: &Path, to: &Path) -> Result<()> {
    let context = || format!("copying {}", from.display());
    std::fs::create_dir_all(to).context(context())?;
    for entry in std::fs::read_dir(from).context(context())? {
        let entry = entry.context(context())?;
        let (from, to) = (entry.path(), to.join(entry.file_name()));
        if from.is_dir() {
            copy(&from, &to)?;
        } else {
            std::fs::copy(&from, &to).context(context())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_comes_from_the_name_of_the_jar() {
        let dir = tempfile::tempdir().unwrap();
        assert!(Kafka::version(dir.path()).is_err());
        for name in [
            "kafka-server-common-4.1.2.jar",
            "kafka-server-4.1.2.jar",
            "lz4-java-1.jar",
        ] {
            std::fs::write(dir.path().join(name), "").unwrap();
        }
        assert_eq!(Kafka::version(dir.path()).unwrap(), "4.1.2");
    }

    #[test]
    fn pinned_version_has_three_numbers() {
        let parts = Kafka::pinned_version().split('.').map(str::parse::<u32>);
        assert_eq!(
            parts.filter(|part| part.is_ok()).count(),
            3,
            "{}",
            Kafka::pinned_version()
        );
    }
}
