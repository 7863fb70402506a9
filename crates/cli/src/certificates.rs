//! `ottla certificates`: makes certificates for a trial of TLS, and shows how to use them.

use std::fs::{DirBuilder, OpenOptions};
use std::io;
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use clap::Args;
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_security::tls::TrialCertificates;

use super::exit::{Exit, fail};
use super::print;

#[derive(Args, Debug)]
pub(super) struct CertificatesArgs {
    /// Host name or IP address that clients use to reach the broker; repeatable
    #[arg(long = "host", value_name = "NAME", default_value = "localhost")]
    hosts: Vec<String>,
    /// User name in the client certificate
    #[arg(long, value_name = "NAME", default_value = "client")]
    user: String,
    /// Output directory; created if missing
    #[arg(long, value_name = "DIR", default_value = "certificates")]
    dir: PathBuf,
}

pub(super) fn run(args: &CertificatesArgs) -> Exit {
    let mut hosts = args.hosts.clone();
    // Clients on this machine often use the address.
    if hosts == ["localhost"] {
        hosts.extend(["127.0.0.1", "::1"].map(str::to_owned));
    }
    let made = match TrialCertificates::new(&hosts, &args.user, SystemClock.now()) {
        Ok(made) => made,
        Err(error) => {
            return fail(
                Exit::Failure,
                &format!(
                    "cannot make a certificate for {}: {error}",
                    hosts.join(", ")
                ),
            );
        }
    };
    // Only the owner may read the private keys.
    let files = [
        ("ca.pem", &made.ca, 0o644),
        ("broker.pem", &made.broker, 0o600),
        ("client.pem", &made.client, 0o600),
    ];
    match write(&args.dir, &files) {
        Ok(dir) => print(&instructions(&dir, &hosts[0], &args.user)),
        Err(error) => fail(Exit::Failure, &error),
    }
}

/// Write new files with these names, contents and modes. Returns the absolute path of the directory.
fn write(dir: &Path, files: &[(&str, &String, u32)]) -> Result<PathBuf, String> {
    let failed = |path: &Path, error: io::Error| match error.kind() {
        io::ErrorKind::AlreadyExists => format!(
            "{} exists already: remove it, or choose another directory with --dir",
            path.display()
        ),
        _ => format!("cannot write {}: {error}", path.display()),
    };
    let created = DirBuilder::new().recursive(true).mode(0o755).create(dir);
    created.map_err(|error| failed(dir, error))?;
    if let Some((name, ..)) = files.iter().find(|(name, ..)| dir.join(name).exists()) {
        let exists = io::ErrorKind::AlreadyExists.into();
        return Err(failed(&dir.join(name), exists));
    }
    for (name, text, mode) in files {
        let path = dir.join(name);
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(*mode)
            .open(&path);
        file.and_then(|mut file| file.write_all(text.as_bytes()))
            .map_err(|error| failed(&path, error))?;
    }
    dir.canonicalize().map_err(|error| failed(dir, error))
}

fn instructions(dir: &Path, host: &str, user: &str) -> String {
    let dir = dir.display();
    let address = match host.contains(':') {
        true => format!("[{host}]:9093"),
        false => format!("{host}:9093"),
    };
    format!(
        "\
# Certificates for a trial, valid for a year, are in {dir}
# For a service, keep them outside of /home, and give broker.pem to the service's user with chown

# server.properties of the broker
listeners=PLAINTEXT://127.0.0.1:9092,SSL://:9093
# Clients check this name against the certificate
advertised.listeners=SSL://{address}
ssl.keystore.type=PEM
ssl.keystore.location={dir}/broker.pem
ssl.truststore.type=PEM
ssl.truststore.location={dir}/ca.pem
# Clients need a certificate; without this line they are all User:ANONYMOUS
ssl.client.auth=required
# CN=name becomes User:name
ssl.principal.mapping.rules=RULE:^CN=([^,]+).*$/$1/,DEFAULT

# kcat, as User:{user}
kcat -L -b {address} -X security.protocol=SSL -X ssl.ca.location={dir}/ca.pem \\
  -X ssl.certificate.location={dir}/client.pem -X ssl.key.location={dir}/client.pem

# Java clients, as User:{user} (client.properties)
bootstrap.servers={address}
security.protocol=SSL
ssl.truststore.type=PEM
ssl.truststore.location={dir}/ca.pem
ssl.keystore.type=PEM
ssl.keystore.location={dir}/client.pem
"
    )
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt;

    use super::*;

    #[test]
    fn only_the_private_keys_are_kept_from_other_users() {
        let parent = tempfile::tempdir().unwrap();
        let (dir, usual) = (parent.path().join("new"), parent.path().join("usual"));
        let args = CertificatesArgs {
            hosts: vec!["a".to_owned()],
            user: "b".to_owned(),
            dir: dir.clone(),
        };
        assert_eq!(run(&args), Exit::Success);
        // It shows what the umask leaves.
        std::fs::create_dir(&usual).unwrap();
        let mode = |path: &Path| path.metadata().unwrap().mode() & 0o777;
        for (name, expected) in [
            ("", 0o755),
            ("ca.pem", 0o644),
            ("broker.pem", 0o600),
            ("client.pem", 0o600),
        ] {
            assert_eq!(mode(&dir.join(name)), expected & mode(&usual), "{name}");
        }
    }
}
