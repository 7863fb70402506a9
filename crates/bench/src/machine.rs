//! Describes the machine of a run, without its name or location.

use std::path::Path;
use std::process::Command;

use crate::error::{Context, Result};

/// CPUs, memory, kernel, and the file system of `dir`.
pub(crate) fn description(dir: &Path) -> Result<String> {
    let cpus = cpus()?;
    let model = field("/proc/cpuinfo", "model name").unwrap_or_else(|| "unknown CPU".into());
    let memory = field("/proc/meminfo", "MemTotal");
    let kib: f64 = memory
        .and_then(|text| text.trim_end_matches(" kB").parse().ok())
        .unwrap_or_default();
    let gib = kib / f64::from(1 << 20);
    let file_system = file_system(dir).unwrap_or_else(|| "unknown file system".into());
    Ok(format!(
        "{cpus} CPUs ({model}), {gib:.0} GiB, Linux {} {} kernel TLS, {file_system}",
        kernel(),
        if has_kernel_tls() { "with" } else { "without" },
    ))
}

/// The number of CPUs of the machine. The current thread is pinned, so its affinity does not show it.
fn cpus() -> Result<usize> {
    let text = std::fs::read_to_string("/proc/cpuinfo").context("counting CPUs")?;
    let is_one = |line: &&str| line.starts_with("processor");
    Ok(text.lines().filter(is_one).count())
}

/// The kernel version without suffixes of the distribution.
fn kernel() -> String {
    let release = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let is_version = |letter: &char| letter.is_ascii_digit() || *letter == '.';
    release.chars().take_while(is_version).collect()
}

/// Whether the kernel can encrypt TLS connections. A broker that has asked for it has made the kernel load the module.
fn has_kernel_tls() -> bool {
    let protocols = std::fs::read_to_string("/proc/sys/net/ipv4/tcp_available_ulp");
    protocols.is_ok_and(|names| names.split_whitespace().any(|name| name == "tls"))
}

/// The value after the colon in the first line that starts with `name`.
fn field(file: &str, name: &str) -> Option<String> {
    let text = std::fs::read_to_string(file).ok()?;
    let line = text.lines().find(|line| line.starts_with(name))?;
    Some(line.split_once(':')?.1.trim().to_owned())
}

/// The type of the file system that contains `dir`.
fn file_system(dir: &Path) -> Option<String> {
    let dir = dir.canonicalize().ok()?;
    let mounts = std::fs::read_to_string("/proc/self/mounts").ok()?;
    let of_mount = |line: &str| {
        let mut fields = line.split(' ').skip(1);
        let (point, kind) = (fields.next()?.to_owned(), fields.next()?.to_owned());
        dir.starts_with(&point).then_some((point.len(), kind))
    };
    let nearest = mounts
        .lines()
        .filter_map(of_mount)
        .max_by_key(|(len, _)| *len);
    nearest.map(|(_, kind)| kind)
}

/// The version and the commit of the broker that is measured.
pub(crate) fn version_of(ottla: &Path) -> Result<String> {
    let output = Command::new(ottla).arg("--version").output();
    let printed = output.context("asking the broker for its version")?.stdout;
    Ok(String::from_utf8_lossy(&printed)
        .trim()
        .replace("ottla", "Ottla"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn description_is_a_single_complete_line() {
        let text = description(&std::env::temp_dir()).unwrap();
        for part in [" CPUs (", " GiB, Linux ", "."] {
            assert!(text.contains(part), "{part:?} in {text:?}");
        }
        assert!(
            !text.contains("unknown") && text.lines().count() == 1,
            "{text}"
        );
        assert_eq!(
            file_system(Path::new("/proc/self/fd")).as_deref(),
            Some("proc")
        );
    }
}
