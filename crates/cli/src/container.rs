//! What differs in the container images, which set `OTTLA_IN_CONTAINER`.

use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use clap::Parser;

use super::{Cli, Command, ConfigArgs};

/// How the images and their scripts call the program.
const PROGRAMS: [&str; 3] = ["/ottla", "ottla", "/usr/bin/ottla"];

pub(super) fn is_inside() -> bool {
    std::env::var("OTTLA_IN_CONTAINER").is_ok_and(|value| value == "true")
}

/// The address for `--schema-registry`. A published port does not lead to a container's loopback address.
pub(super) fn registry_address(is_ephemeral: bool) -> &'static str {
    match (is_ephemeral, is_inside()) {
        (true, _) => "127.0.0.1:0",
        (false, true) => ":8081",
        (false, false) => "127.0.0.1:8081",
    }
}

/// The node that runs in this container, as it was started.
#[derive(Debug)]
pub(super) struct NodeProcess {
    pub(super) args: ConfigArgs,
    /// With the variables that a start script has set. `None` if this user may not read it.
    pub(super) environment: Option<Vec<(OsString, OsString)>>,
    /// Its working directory; empty if this user may not read it.
    pub(super) directory: PathBuf,
}

/// `None` outside of a container, and while its node does not run.
pub(super) fn node_process() -> Option<NodeProcess> {
    is_inside().then(|| find_node(Path::new("/proc")))?
}

/// The first process that runs `ottla serve` with the same mounts as this one; containers may see each other's processes.
/// It must have been started as the images do it, or in the same directory, because it could otherwise belong to anything.
fn find_node(processes: &Path) -> Option<NodeProcess> {
    let mounts = fs::read(processes.join("self/mountinfo")).ok()?;
    let own_directory = fs::read_link(processes.join("self/cwd")).ok();
    let entries = fs::read_dir(processes).ok()?.flatten();
    let ids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<u32>().ok());
    let mut ids: Vec<_> = ids.collect();
    ids.sort_unstable();
    ids.into_iter().find_map(|id| {
        let process = processes.join(id.to_string());
        let line = words(&fs::read(process.join("cmdline")).ok()?);
        let args = serve_args(&line)?;
        let directory = fs::read_link(process.join("cwd")).ok();
        let is_own = PROGRAMS.iter().any(|program| line[0] == *program)
            || (directory.is_some() && directory == own_directory);
        if !is_own || fs::read(process.join("mountinfo")).ok()? != mounts {
            return None;
        }
        let environment = fs::read(process.join("environ")).ok();
        Some(NodeProcess {
            args,
            environment: environment.map(|it| words(&it).iter().filter_map(assignment).collect()),
            directory: directory.unwrap_or_default(),
        })
    })
}

/// The words of a file in `/proc`, each of which ends with a zero byte.
fn words(bytes: &[u8]) -> Vec<OsString> {
    let words = bytes
        .strip_suffix(&[0])
        .unwrap_or(bytes)
        .split(|it| *it == 0);
    words.map(|it| OsStr::from_bytes(it).to_owned()).collect()
}

fn assignment(word: &OsString) -> Option<(OsString, OsString)> {
    let mut parts = word.as_bytes().splitn(2, |byte| *byte == b'=');
    let mut next = || parts.next().map(|it| OsStr::from_bytes(it).to_owned());
    Some((next()?, next()?))
}

/// Where the settings come from, if the command line is that of a node.
fn serve_args(words: &[OsString]) -> Option<ConfigArgs> {
    if Path::new(words.first()?).file_name()? != "ottla" {
        return None;
    }
    let cli = Cli::try_parse_from(words).ok()?;
    let mut args = match cli.command {
        None => cli.serve,
        Some(Command::Serve(args)) => args,
        Some(_) => return None,
    };
    let listener = args
        .port
        .map(|port| format!("listeners=PLAINTEXT://:{port}"));
    args.config.overrides.extend(listener);
    Some(args.config)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_node_is_the_process_that_serves_with_the_same_mounts() {
        let processes = tempfile::tempdir().unwrap();
        let add = |id: &str, line: &str, mounts: &str| {
            let process = processes.path().join(id);
            fs::create_dir(&process).unwrap();
            fs::write(process.join("cmdline"), line.replace(' ', "\0") + "\0").unwrap();
            fs::write(process.join("mountinfo"), mounts).unwrap();
            fs::write(process.join("environ"), "KAFKA_A=b=c\0").unwrap();
        };
        add("self", "ottla topic list", "own");
        add("1", "/sbin/docker-init -- /ottla serve", "own");
        add("2", "ottla serve --config /other", "of another container");
        add("3", "ottla healthcheck", "own");
        add("4", "/builds/ottla serve", "own");
        assert!(find_node(processes.path()).is_none());
        add(
            "10",
            "/ottla --config=/node.properties --override a=b",
            "own",
        );
        let node = find_node(processes.path()).unwrap();
        assert_eq!(node.args.config, Some("/node.properties".into()));
        assert_eq!(node.args.overrides, ["a=b"]);
        assert_eq!(
            node.environment.unwrap(),
            [("KAFKA_A".into(), "b=c".into())]
        );
    }
}
