//! The list of problems, in each of its views.

use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex};

use ottla_broker::server::RunningBroker;
use ottla_config::BrokerConfig;
use ottla_telemetry::problem::{Kind, Problem, Problems, Severity, Subject};
use ottla_telemetry::{Collect, Page};
use serde_json::Value;
use tempfile::TempDir;
use tokio::task::spawn_blocking;

use crate::support;

struct Node {
    broker: RunningBroker,
    _dir: TempDir,
}

impl Node {
    async fn start(settings: &[(&str, &str)]) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let own = [
            ("listeners", "PLAINTEXT://127.0.0.1:0"),
            ("log.dirs", dir.path().to_str().unwrap()),
        ];
        let config = BrokerConfig::with_overrides(own.iter().chain(settings).copied());
        let broker = RunningBroker::start(config.unwrap()).await.unwrap();
        broker.loaded().await;
        Self { broker, _dir: dir }
    }

    /// The exit code and the output of a command.
    async fn ottla(&self, words: &str) -> (i32, String) {
        let mut command = support::command();
        command.args(words.split(' '));
        command.args(["-b", &self.broker.addresses()[0].1.to_string()]);
        let done = spawn_blocking(move || command.output())
            .await
            .unwrap()
            .unwrap();
        (
            done.status.code().unwrap(),
            String::from_utf8(done.stdout).unwrap(),
        )
    }

    /// The exit code of `cluster status`, and its finding of this kind.
    async fn finding(&self, kind: &str) -> (i32, Value) {
        let (code, text) = self.ottla("cluster status --json").await;
        let status: Value = serde_json::from_str(&text).unwrap();
        let mut findings = status["findings"].as_array().unwrap().iter();
        let finding = findings.rfind(|it| it["kind"] == kind);
        (
            code,
            finding
                .unwrap_or_else(|| panic!("no {kind} in {text}"))
                .clone(),
        )
    }

    /// The overview and the metrics.
    async fn pages(&self) -> (String, String) {
        let telemetry = Arc::clone(self.broker.telemetry());
        let site = Arc::clone(self.broker.site());
        let both = spawn_blocking(move || {
            let page = site.pages.get().unwrap().render("/", "");
            (page.unwrap().html, telemetry.render(false))
        });
        both.await.unwrap()
    }
}

/// Reports the problem that a test has put into it.
#[derive(Default)]
struct Planted(Mutex<Option<Problem>>);

impl Collect for Planted {
    fn collect(&self, _: &mut Page) {}

    fn find_problems(&self, found: &mut Problems) {
        found.extend(self.0.lock().unwrap().clone());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_is_on_the_page_in_the_command_and_in_the_metric() {
    let (node, planted) = (Node::start(&[]).await, Arc::new(Planted::default()));
    node.broker.telemetry().add(Arc::clone(&planted) as _);
    for kind in Kind::ALL {
        let (name, severity) = (kind.name(), kind.severity());
        let subject = Subject::Listener("PLANTED".to_owned());
        let problem = Problem::new(*kind, subject, "planted <text>").with_advice("Pull it.");
        *planted.0.lock().unwrap() = Some(problem);

        let (page, metrics) = node.pages().await;
        // Comparisons of the brokers do not begin with the broker that has made them.
        let comparisons = [
            Kind::AddressShared,
            Kind::BrokerFlapping,
            Kind::ListenerDiffers,
            Kind::SettingsDiffer,
            Kind::SingleRack,
            Kind::GroupsNotInForce,
        ];
        let (on_page, printed) = if comparisons.contains(kind) {
            ("Planted", "planted <text>")
        } else {
            ("Broker 1: planted", "broker 1: planted <text>")
        };
        let line = format!("data-kind=\"{name}\">{on_page} &lt;text&gt;.</strong> Pull it.");
        assert!(page.contains(&line), "{name}: {page}");
        assert!(
            severity == Severity::Note || !page.contains("Everything works"),
            "{name}"
        );
        let labels = format!(
            "kind=\"{name}\",severity=\"{}\",subject=\"PLANTED\"",
            severity.name()
        );
        assert!(
            metrics.contains(&format!("ottla_problems{{{labels}}} 1\n")),
            "{name}"
        );

        let (code, text) = node.ottla("cluster status --verbose").await;
        assert_eq!(
            code,
            i32::from(severity == Severity::Problem),
            "{name}: {text}"
        );
        let label = severity.name().replace("unknown", "note");
        let lines = format!("{label}: {printed}\n  next: Pull it.\n");
        assert!(text.contains(&lines), "{name}: {text}");

        let status = node.ottla("cluster status --json").await.1;
        let status: Value = serde_json::from_str(&status).unwrap();
        assert_eq!(status["healthy"], code == 0);
        let released = status[format!("{label}s")].as_array().unwrap();
        assert!(released.contains(&printed.into()), "{status}");
        for list in ["findings", "causes"] {
            let mut all = status[list].as_array().unwrap().iter();
            let found = all.find(|it| it["subject"]["name"] == "PLANTED").unwrap();
            assert_eq!(
                [&found["kind"], &found["severity"]],
                [name, severity.name()]
            );
        }
    }
    node.broker.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn evidence_and_notes_are_shown_only_on_request() {
    let node = Node::start(&[]).await;
    for number in 0..8 {
        let kind = [Kind::GroupStuck, Kind::GroupBehind][number % 2];
        let severity = if number < 6 {
            Severity::Warning
        } else {
            Severity::Note
        };
        let problem = Problem {
            evidence: vec!["a fingerprint".to_owned()],
            ..Problem::for_group(kind, &format!("g{number}"), "is planted").with_severity(severity)
        };
        node.broker
            .telemetry()
            .add(Arc::new(Planted(Mutex::new(Some(problem)))));
    }
    let short = node.ottla("cluster status").await.1;
    let of_groups = short
        .lines()
        .filter(|it| it.starts_with("warning: group g"));
    assert_eq!(of_groups.count(), 6, "{short}");
    assert!(
        short.starts_with("clients can read and write\n") && short.lines().count() <= 25,
        "{short}"
    );
    assert!(short.contains("--verbose also shows 2 notes\n"), "{short}");
    let verbose = node.ottla("cluster status --verbose").await.1;
    for detail in ["a fingerprint", "note: group g6", "REPLICAS"] {
        assert!(
            verbose.contains(detail) && !short.contains(detail),
            "{detail}: {short}{verbose}"
        );
    }
    let page = node.pages().await.0;
    let (shown, folded) = page.split_once("Details: 2 notes").unwrap();
    assert!(
        shown.contains("g5 is planted") && folded.contains("g6 is planted"),
        "{page}"
    );
    node.broker.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_muted_warning_is_only_counted_until_it_is_unmuted() {
    let node = Node::start(&[]).await;
    for group in ["etl-1", "billing"] {
        let problem = Problem::for_group(Kind::GroupStuck, group, "is planted");
        node.broker
            .telemetry()
            .add(Arc::new(Planted(Mutex::new(Some(problem)))));
    }
    assert_eq!(node.ottla("cluster mute disk_full --for 1h").await.0, 2);
    for (subject, is_unmatched) in [("etl-*", false), ("etl", true)] {
        let (code, text) = node
            .ottla(&format!("cluster mute group_stuck {subject} --for 1h"))
            .await;
        assert_eq!(
            (code, text.contains("no entry")),
            (0, is_unmatched),
            "{text}"
        );
    }
    let short = node.ottla("cluster status").await.1;
    assert!(
        short.contains("billing") && short.contains("1 muted finding") && !short.contains("etl-1"),
        "{short}"
    );
    assert!(
        node.ottla("cluster status -v")
            .await
            .1
            .contains("muted: group etl-1")
    );
    let (page, metrics) = node.pages().await;
    assert!(page.contains("Details: 1 muted finding"), "{page}");
    for severity in ["muted", "warning"] {
        let series = format!("kind=\"group_stuck\",severity=\"{severity}\",subject=\"\"}} 1\n");
        assert!(metrics.contains(&series), "{series}");
    }
    let cancel = "cluster mute group_stuck etl-* --cancel";
    assert_eq!(node.ottla(cancel).await.0, 0);
    assert!(
        node.ottla("cluster status")
            .await
            .1
            .contains("warning: group etl-1")
    );
    assert_ne!(node.ottla(cancel).await.0, 0);
    node.broker.stop().await.unwrap();
}

/// Each kind has a row in the manual, which names its alert. Only notes have none.
#[test]
fn every_kind_is_in_the_manual_and_has_an_alert() {
    let read = |path| fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(path)).unwrap();
    let (manual, rules) = (
        read("../../docs/problems.md"),
        read("../../grafana/alerts/broker.rules.yml"),
    );
    let rows = manual.lines().filter(|line| line.starts_with("| `"));
    let rows =
        rows.map(|row| Vec::from_iter(row.split('|').map(|cell| cell.trim_matches([' ', '`']))));
    let rows: Vec<_> = rows.filter(|row| row.len() == 6).collect();
    assert_eq!(rows.len(), Kind::ALL.len());
    for kind in Kind::ALL {
        let (name, severity) = (kind.name(), kind.severity());
        let row = rows.iter().find(|row| row[1] == name);
        let row = row.unwrap_or_else(|| panic!("docs/problems.md lacks {name}"));
        assert_eq!(row[2], severity.name(), "{name}");
        assert!(
            row[3].matches(". ").count() < 2,
            "{name} has more than two sentences"
        );
        let rule = |alert: &str| {
            let mut all = rules.split("- alert: ");
            all.find(|rule| rule.starts_with(&format!("{alert}\n")))
        };
        let general = match severity {
            Severity::Problem => "OttlaProblem",
            Severity::Warning => "OttlaWarning",
            Severity::Unknown | Severity::Note | Severity::Muted => continue,
        };
        let left_out = rule(general).unwrap().split("kind!~\"").nth(1).unwrap();
        let is_left_out = left_out
            .split('"')
            .next()
            .unwrap()
            .split('|')
            .any(|it| it == name);
        assert_eq!(
            is_left_out,
            row[4] != general,
            "{name} must raise exactly one alert"
        );
        assert!(
            rule(row[4]).is_some(),
            "{name}: there is no alert {}",
            row[4]
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cleaner_without_threads_and_a_limit_that_fills_up_are_warnings() {
    let settings = [("log.cleaner.threads", "0"), ("max.connections", "100")];
    let node = Node::start(&settings).await;
    let created = node
        .ottla("topic create prices --config cleanup.policy=compact")
        .await;
    assert_eq!(created.0, 0);
    let (code, finding) = node.finding("compaction_stopped").await;
    assert!(
        code == 0 && finding["text"].to_string().contains("prices"),
        "{finding}"
    );

    let mut held = Vec::new();
    for _ in 0..85 {
        let address = node.broker.addresses()[0].1;
        held.push(tokio::net::TcpStream::connect(address).await.unwrap());
    }
    let (code, finding) = node.finding("limit_near").await;
    assert!(
        code == 0 && finding["subject"]["name"] == "connections",
        "{finding}"
    );
    drop(held);
    node.broker.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_advertised_address_is_not_taken_for_a_lost_quorum() {
    // Bound, so that nobody else gets the port, but not listening.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let advertised = format!("PLAINTEXT://{}", closed.local_addr().unwrap());
    let node = Node::start(&[("advertised.listeners", &advertised)]).await;
    assert_eq!(node.finding("address_unreachable").await.0, 1);
    let text = node.ottla("cluster status --verbose").await.1;
    assert!(
        !text.contains("quorum") && !text.contains("no controller"),
        "{text}"
    );
    node.broker.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_error_of_the_disk_asks_to_mount_it_again() {
    use rustix::io::Errno;

    for (code, is_of_disk) in [
        (Errno::IO, true),
        (Errno::ROFS, true),
        (Errno::MFILE, false),
    ] {
        let node = Node::start(&[]).await;
        let reason = format!("1 offline, such as t-0 ({})", std::io::Error::from(code));
        let health = &node.broker.telemetry().health;
        health.add_warning("partitions", move || Err(reason.clone()));
        for view in [
            node.ottla("cluster status --verbose").await.1,
            node.pages().await.0,
        ] {
            assert_eq!(view.contains("mounted again"), is_of_disk, "{view}");
        }
        node.broker.stop().await.unwrap();
    }
}
