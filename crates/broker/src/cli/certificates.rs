//! `ottla certificates`: makes certificates for a trial of TLS, and shows how to use them.

use std::fs::{DirBuilder, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use clap::Args;

use super::exit::{Exit, fail};
use super::print;
use crate::clock::{Clock, SystemClock};
use crate::security::tls::TrialCertificates;

#[derive(Args, Debug)]
pub(super) struct CertificatesArgs {
    /// Name or address under which clients reach the broker; repeatable
    #[arg(long = "host", value_name = "NAME", default_value = "localhost")]
    hosts: Vec<String>,
    /// User name in the certificate of the client
    #[arg(long, value_name = "NAME", default_value = "client")]
    user: String,
    /// Directory for the files; it is created if it does not exist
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
    let files = [
        ("ca.pem", &made.ca),
        ("broker.pem", &made.broker),
        ("client.pem", &made.client),
    ];
    match write(&args.dir, &files) {
        Ok(dir) => print(&instructions(&dir, &hosts[0], &args.user)),
        Err(error) => fail(Exit::Failure, &error),
    }
}

/// Write new files that only their owner can read. Returns the absolute path of the directory.
fn write(dir: &Path, files: &[(&str, &String)]) -> Result<PathBuf, String> {
    let failed = |path: &Path, error: io::Error| match error.kind() {
        io::ErrorKind::AlreadyExists => format!(
            "{} exists already: remove it, or choose another directory with --dir",
            path.display()
        ),
        _ => format!("cannot write {}: {error}", path.display()),
    };
    let created = DirBuilder::new().recursive(true).mode(0o700).create(dir);
    created.map_err(|error| failed(dir, error))?;
    if let Some((name, _)) = files.iter().find(|(name, _)| dir.join(name).exists()) {
        let exists = io::ErrorKind::AlreadyExists.into();
        return Err(failed(&dir.join(name), exists));
    }
    for (name, text) in files {
        let path = dir.join(name);
        let file = OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o600)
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
