//! The files of the kernel that say how much memory the process may use. Whatever they hold, the broker starts.
#![no_main]

use std::path::Path;

use libfuzzer_sys::fuzz_target;
use ottla_broker::config::load::{Input, load};

fuzz_target!(|files: (&[u8], &[u8], &[u8])| {
    let (groups, mounts, limit) = files;
    let read = |path: &Path| match path.to_str() {
        Some("/proc/self/cgroup") => Ok(groups.to_vec()),
        Some("/proc/self/mountinfo") => Ok(mounts.to_vec()),
        _ => Ok(limit.to_vec()),
    };
    let input = Input {
        read: &read,
        ..Input::default()
    };
    assert!(load(&input).1.is_ok());
});
