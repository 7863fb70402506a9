//! Finds listeners on which nobody can log in, because they offer only SCRAM and there is no user for it.

use ottla_config::BrokerConfig;
use ottla_metadata::image::MetadataImage;
use ottla_security::sasl::scram;

/// One line for each such listener, with the commands that add the first user.
pub(super) fn warnings(config: &BrokerConfig, image: &MetadataImage) -> Vec<String> {
    let remedy = match config.is_single_node() {
        true => "Stop the broker, and run",
        false => "Run",
    };
    let locked = config.open_listeners().filter_map(|listener| {
        let mechanisms = &config.sasl_listener(&listener.name)?.mechanisms;
        let mut lack_users = mechanisms.iter().map(|(mechanism, _)| scram::lacks_users(*mechanism, image));
        let (first, _) = mechanisms.first()?;
        lack_users.all(|lacks| lacks).then(|| {
            format!(
                "nobody can log in on the listener {}: it offers only SCRAM, and there is no user for {first}. \
                 {remedy} `ottla user add NAME --mechanism {first} --node-config FILE` with the properties file of this node",
                listener.name
            )
        })
    });
    locked.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(mechanisms: &str, user: Option<&str>) -> usize {
        let config = BrokerConfig::with_overrides([
            ("listeners", "SASL_PLAINTEXT://127.0.0.1:0"),
            ("security.inter.broker.protocol", "SASL_PLAINTEXT"),
            ("sasl.enabled.mechanisms", mechanisms),
            (
                "listener.name.sasl_plaintext.plain.sasl.jaas.config",
                "org.apache.kafka.common.security.plain.PlainLoginModule required user_a=\"b\";",
            ),
        ]);
        let mut image = MetadataImage::default();
        if let Some(mechanism) = user {
            let user = scram::credential::parse(&format!("{mechanism}=[name=a,password=b]"));
            image.replay(&user.unwrap().into()).unwrap();
        }
        warnings(&config.unwrap(), &image).len()
    }

    #[test]
    fn a_listener_is_named_if_none_of_its_mechanisms_has_a_user() {
        assert_eq!(count("SCRAM-SHA-512", None), 1);
        assert_eq!(count("SCRAM-SHA-512", Some("SCRAM-SHA-256")), 1);
        assert_eq!(count("SCRAM-SHA-512", Some("SCRAM-SHA-512")), 0);
        assert_eq!(
            count("SCRAM-SHA-512,SCRAM-SHA-256", Some("SCRAM-SHA-256")),
            0
        );
        assert_eq!(count("SCRAM-SHA-512,PLAIN", None), 0);
    }
}
