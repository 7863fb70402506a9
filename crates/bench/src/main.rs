//! The `ottla-bench` command. It compares a broker with Linux's own system calls and reads its costs from `/proc`, so
//! other systems have nothing to measure.

use std::process::ExitCode;

#[cfg(target_os = "linux")]
fn main() -> ExitCode {
    ottla_bench::main()
}

#[cfg(not(target_os = "linux"))]
fn main() -> ExitCode {
    eprintln!("ottla-bench: needs Linux, whose system calls it compares the broker with");
    ExitCode::from(2)
}
