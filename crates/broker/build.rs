//! Finds the commit of this build, and has the linker make optimised builds smaller.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// Keeps one copy of identical functions, of which generic code makes many. LLD and mold have it.
const FOLD: &str = "-Wl,--icf=all";
/// Stores the addresses in constants as a bitmap. The C library has to read that: glibc does since 2.36.
const PACK: &str = "-Wl,-z,pack-relative-relocs";
/// Set for a binary that has to run with an older C library than that of this system.
const PLAIN: &str = "OTTLA_PLAIN_RELOCATIONS";
/// Names the commit where git cannot, as in the build of an image.
const REVISION: &str = "OTTLA_GIT_REV";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed={PLAIN}");
    println!("cargo::rerun-if-env-changed={REVISION}");
    let given = env::var(REVISION).ok().filter(|text| !text.is_empty());
    if let Some(revision) = given.or_else(packaged_commit).or_else(checked_out_commit) {
        println!("cargo::rustc-env=OTTLA_REVISION={revision}");
    }
    choose_link_options();
}

/// The commit that `cargo package` has noted in a crate from a registry.
fn packaged_commit() -> Option<String> {
    let note = fs::read_to_string(".cargo_vcs_info.json").ok()?;
    let (_, rest) = note.split_once("\"sha1\": \"")?;
    Some(rest.get(..8)?.to_owned())
}

/// The commit of the workspace, if that is a clone. A repository around a copy of the source does not count.
fn checked_out_commit() -> Option<String> {
    let git = |arguments: &[&str]| {
        let output = Command::new("git")
            .args(["--git-dir=../../.git", "rev-parse"])
            .args(arguments)
            .output()
            .ok()?;
        let text = String::from_utf8(output.stdout).ok()?;
        output.status.success().then(|| text.trim().to_owned())
    };
    // Each commit and each checkout changes one of these. Cargo would take a missing file for a changed one.
    for name in ["HEAD", "logs/HEAD", "reftable"] {
        let path = git(&["--git-path", name])?;
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["--short=8", "HEAD"])
}

/// Not every linker has these options, and nothing tells a build script which one is used. So this links an empty
/// program first.
fn choose_link_options() {
    let is = |name, value| env::var(name).is_ok_and(|set| set == value);
    if !is("PROFILE", "release") || !is("CARGO_CFG_TARGET_OS", "linux") {
        return;
    }
    if link(FOLD).is_some() {
        println!("cargo::rustc-link-arg-bins={FOLD}");
    }
    let runs = |program| {
        Command::new(program)
            .output()
            .is_ok_and(|it| it.status.success())
    };
    let is_for_here = env::var("HOST") == env::var("TARGET") && env::var_os(PLAIN).is_none();
    if is_for_here && link(PACK).is_some_and(runs) {
        println!("cargo::rustc-link-arg-bins={PACK}");
    }
}

/// An empty program, if it can be linked with `option` and the flags and the linker of this build.
fn link(option: &str) -> Option<PathBuf> {
    let dir = PathBuf::from(env::var_os("OUT_DIR")?);
    let (source, program) = (dir.join("empty.rs"), dir.join("empty"));
    fs::write(&source, "fn main() {}").ok()?;
    let mut rustc = Command::new(env::var_os("RUSTC")?);
    rustc.arg(source).arg("-o").arg(&program);
    rustc.arg("--target").arg(env::var_os("TARGET")?);
    let flags = env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    rustc.args(flags.split('\x1f').filter(|flag| !flag.is_empty()));
    if let Ok(linker) = env::var("RUSTC_LINKER") {
        rustc.arg(format!("-Clinker={linker}"));
    }
    let linked = rustc.arg(format!("-Clink-arg={option}")).output();
    linked.ok()?.status.success().then_some(program)
}
