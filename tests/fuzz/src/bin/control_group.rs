//! The files of the kernel that say how much memory the process may use, separated by zero bytes. Whatever they
//! hold, the broker starts.
#![no_main]

use std::path::Path;

use libfuzzer_sys::fuzz_target;
use ottla_config::load::{Input, load};
use ottla_fuzz::add_to_corpus;

fn fill_corpus() {
    for files in [
        [
            "0::/a/b\n",
            "30 23 0:26 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n",
            "268435456\n",
        ],
        [
            "4:cpu,memory:/a/b\n",
            "30 23 0:26 /a /sys/fs/my\\040groups rw - cgroup cgroup rw,memory\n",
            "hierarchical_memory_limit 1073741824\n",
        ],
    ] {
        add_to_corpus("control_group", &[files.join("\0").as_bytes()]);
    }
}

fuzz_target!(init: fill_corpus(), |data: &[u8]| check(data));

fn check(data: &[u8]) {
    let mut files = data.split(|byte| *byte == 0);
    let [groups, mounts, limit] = [(); 3].map(|()| files.next().unwrap_or_default());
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
}
