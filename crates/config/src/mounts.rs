//! Files that the images of Apache Kafka and Bitnami copy from a mounted directory into their own before they start.
//! Settings name the copies; here the files are read where they are mounted.

use std::io::ErrorKind;
use std::path::Path;

use super::input::Input;

/// The directory that is mounted for Apache Kafka's image.
pub const OF_APACHE: &str = "/mnt/shared/config";
/// Where Bitnami's image has its copies.
const BITNAMI_COPIES: &str = "/opt/bitnami/kafka/config";

/// The directory that is mounted for Bitnami's image; `variable` returns the value of a variable.
pub fn bitnami_path(variable: &dyn Fn(&str) -> Option<String>) -> String {
    let dir = variable("KAFKA_MOUNTED_CONF_DIR").filter(|dir| !dir.is_empty());
    dir.unwrap_or_else(|| "/bitnami/kafka/config".to_owned())
}

/// The path of the file `name` in one of the two directories of Bitnami's image.
pub(super) fn find_for_bitnami(name: &str, input: &Input<'_>) -> Option<String> {
    let mounted = bitnami_path(&|name| input.variable(name));
    let mut paths = [&*mounted, BITNAMI_COPIES]
        .into_iter()
        .map(|dir| format!("{dir}/{name}"));
    paths.find(|path| exists(path, input))
}

/// The mounted file of which `path` would be the copy, if there is nothing at `path` itself.
pub(super) fn original(path: &str, input: &Input<'_>) -> Option<String> {
    let dirs = [
        (BITNAMI_COPIES, bitnami_path(&|name| input.variable(name))),
        ("/opt/kafka/config", OF_APACHE.to_owned()),
    ];
    let mounted = dirs.iter().find_map(|(copies, mounted)| {
        let name = path.strip_prefix(copies)?.strip_prefix('/')?;
        Some(format!("{mounted}/{name}"))
    });
    mounted.filter(|mounted| !exists(path, input) && exists(mounted, input))
}

/// A file that cannot be read counts, so that its reader says why.
fn exists(path: &str, input: &Input<'_>) -> bool {
    let absent = [
        ErrorKind::NotFound,
        ErrorKind::NotADirectory,
        ErrorKind::Unsupported,
    ];
    !(input.read)(Path::new(path)).is_err_and(|error| absent.contains(&error.kind()))
}
