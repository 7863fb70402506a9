//! The tokens of Amazon MSK's IAM login. Such a token is a URL that is signed in its query with SigV4, in Base64.
//! Nobody is asked for it: the broker lets Amazon check the signature.

use std::time::Duration;

use aws_lc_rs::{digest, hmac};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ottla_config::Password;
use ottla_http::aws::access_keys::{AccessKeys, KeySource};
use ottla_runtime::clock::{Clock, SystemClock};
use ottla_telemetry::version::VERSION;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use time::OffsetDateTime;

use super::token::{NoToken, Token};

const SERVICE: &str = "kafka-cluster";
const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const LIFETIME: Duration = Duration::from_secs(900);
/// A signature ends with the temporary keys that have made it.
const LIFETIME_OF_TEMPORARY: Duration = Duration::from_secs(300);
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// The region of a cluster, and the keys of its client.
#[derive(Debug, PartialEq)]
pub struct MskIam {
    region: String,
    keys: KeySource,
}

impl MskIam {
    /// For the brokers with these host names. Their region comes before that in the `environment`.
    pub fn new<'a>(
        mut hosts: impl Iterator<Item = &'a str>,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, String> {
        let of_host = hosts.find_map(region_of);
        let is_amazon = of_host.is_some();
        let is_name = |text: &String| {
            !text.is_empty()
                && text
                    .bytes()
                    .all(|it| it.is_ascii_alphanumeric() || it == b'-')
        };
        let variables = ["AWS_REGION", "AWS_DEFAULT_REGION"].map(environment);
        let region = [of_host]
            .into_iter()
            .chain(variables)
            .flatten()
            .find(is_name);
        let region = region.ok_or(
            "the IAM login needs the cluster's region, and the brokers' names do not have it: set AWS_REGION",
        )?;
        let keys = KeySource::new(&region, is_amazon, environment);
        let keys = keys.map_err(|error| error.message_for("the IAM login"))?;
        Ok(Self { region, keys })
    }

    pub(super) async fn fetch(&self) -> Result<Token, NoToken> {
        let unavailable =
            |error| NoToken::Unavailable(format!("no keys for the IAM login: {error}"));
        let keys = self.keys.keys().await.map_err(unavailable)?;
        let now = OffsetDateTime::from_unix_timestamp(SystemClock.now().0 / 1000);
        let now = now.map_err(|error| unavailable(error.to_string()))?;
        let url = signed_url(&self.region, &keys, now) + "&User-Agent=ottla%2F" + VERSION;
        Ok(Token {
            value: Password::new(URL_SAFE_NO_PAD.encode(url)),
            lifetime: (keys.session_token).map_or(LIFETIME, |_| LIFETIME_OF_TEMPORARY),
        })
    }
}

/// The region in a name such as `b-1.orders.abc123.c2.kafka.eu-west-1.amazonaws.com`.
fn region_of(host: &str) -> Option<String> {
    let host = host.to_ascii_lowercase();
    let host = host.trim_end_matches('.');
    let domains = [".amazonaws.com", ".amazonaws.com.cn", ".api.aws"];
    let rest = domains
        .iter()
        .find_map(|domain| host.strip_suffix(domain))?;
    let mut labels = rest.rsplit('.');
    let region = labels.next()?;
    labels
        .next()?
        .starts_with("kafka")
        .then(|| region.to_owned())
}

fn signed_url(region: &str, keys: &AccessKeys, now: OffsetDateTime) -> String {
    let host = format!("kafka.{region}.amazonaws.com");
    let day = format!(
        "{:04}{:02}{:02}",
        now.year(),
        u8::from(now.month()),
        now.day()
    );
    let time = format!(
        "{day}T{:02}{:02}{:02}Z",
        now.hour(),
        now.minute(),
        now.second()
    );
    let scope = [&*day, region, SERVICE, "aws4_request"];
    let credential = format!("{}/{}", keys.id.0, scope.join("/"));
    let expires = LIFETIME.as_secs().to_string();
    // In the order of their names.
    let parameters = [
        ("Action", Some("kafka-cluster:Connect")),
        ("X-Amz-Algorithm", Some(ALGORITHM)),
        ("X-Amz-Credential", Some(&*credential)),
        ("X-Amz-Date", Some(&*time)),
        ("X-Amz-Expires", Some(&*expires)),
        (
            "X-Amz-Security-Token",
            keys.session_token.as_ref().map(|it| &*it.0),
        ),
        ("X-Amz-SignedHeaders", Some("host")),
    ];
    let pair = |(name, value): (&str, Option<&str>)| {
        Some(format!("{name}={}", utf8_percent_encode(value?, RESERVED)))
    };
    let query = Vec::from_iter(parameters.into_iter().filter_map(pair)).join("&");
    let hash = |text: &str| hex::encode(digest::digest(&digest::SHA256, text.as_bytes()));
    let request = format!("GET\n/\n{query}\nhost:{host}\n\nhost\n{}", hash(""));
    let signed = format!(
        "{ALGORITHM}\n{time}\n{}\n{}",
        scope.join("/"),
        hash(&request)
    );
    let sign = |key: Vec<u8>, text: &str| {
        let key = hmac::Key::new(hmac::HMAC_SHA256, &key);
        hmac::sign(&key, text.as_bytes()).as_ref().to_vec()
    };
    let key = scope
        .into_iter()
        .fold(format!("AWS4{}", keys.secret.0).into_bytes(), sign);
    format!(
        "https://{host}/?{query}&X-Amz-Signature={}",
        hex::encode(sign(key, &signed))
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_region_is_that_of_the_brokers_or_else_that_of_the_environment() {
        let environment = |name: &str| match name {
            "AWS_REGION" => Some("us-east-1".to_owned()),
            "AWS_ACCESS_KEY_ID" | "AWS_SECRET_ACCESS_KEY" => Some("key".to_owned()),
            _ => None,
        };
        for (host, region) in [
            (
                "b-1.orders.abc123.c2.kafka.eu-west-1.amazonaws.com",
                "eu-west-1",
            ),
            (
                "boot-abc.c1.kafka-serverless.AP-SOUTH-1.amazonaws.com.",
                "ap-south-1",
            ),
            ("b-1.x.c2.kafka.cn-north-1.amazonaws.com.cn", "cn-north-1"),
            ("balancer.elb.amazonaws.com", "us-east-1"),
            ("kafka.eu-west-1.amazonaws.com.example.org", "us-east-1"),
        ] {
            let iam = MskIam::new([host].into_iter(), &environment).unwrap();
            assert_eq!(iam.region, region, "{host}");
        }
    }

    #[test]
    fn the_metadata_of_an_instance_is_no_source_for_other_hosts() {
        let environment = |name: &str| (name == "AWS_REGION").then(|| "us-east-1".to_owned());
        let error = MskIam::new(["localhost"].into_iter(), &environment).unwrap_err();
        assert!(error.contains("no keys for the IAM login"), "{error}");
    }
}
