//! Tests that need something that not every system has.

use std::io::Write;

/// Reports that the test cannot run, or not all of it, because the system lacks `what`. The caller then returns.
///
/// # Panics
///
/// If the variable `CI` is set: a test that does not run there protects nothing.
#[track_caller]
pub fn skip(what: &str) {
    let is_ci = std::env::var("CI").is_ok_and(|value| is_true(&value));
    assert!(
        !is_ci,
        "this test needs {what}; with CI set, none is skipped"
    );
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a test");
    // Not `eprintln!`, whose output is only shown if the test fails.
    let line = format!("\nSKIPPED {test}: it needs {what}\n");
    let _ = std::io::stderr().write_all(line.as_bytes());
}

fn is_true(value: &str) -> bool {
    !matches!(value.to_ascii_lowercase().as_str(), "" | "0" | "false")
}
