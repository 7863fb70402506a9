//! Why the controllers refuse to register this broker, and what helps (`ClusterControlManager.registerBroker`).
//!
//! They respond with an error code only. Which feature is the reason follows from the metadata, which a broker reads
//! before it is registered.

use ottla_metadata::image::FeaturesImage;
use ottla_metadata::record::{METADATA_VERSION_FEATURE, MetadataVersion};
use ottla_protocol::ResponseError;
use ottla_protocol::messages::BrokerRegistrationRequest;

/// Explain the refusal of `request` in one line. `finalized` has the levels of the cluster as far as they are known.
pub(super) fn explain(
    error: ResponseError,
    request: &BrokerRegistrationRequest,
    finalized: &FeaturesImage,
) -> String {
    let id = request.broker_id.0;
    match error {
        ResponseError::InconsistentClusterId => format!(
            "the controllers belong to another cluster than this broker's data directories, whose cluster.id is {}: \
             correct controller.quorum.bootstrap.servers. If the controllers have lost their data, keep these directories",
            &*request.cluster_id
        ),
        ResponseError::DuplicateBrokerRegistration => format!(
            "another broker with node.id={id} is running, or was until a moment ago: each broker needs a node.id of its own"
        ),
        ResponseError::UnsupportedVersion => unsupported_feature(request, finalized),
        ResponseError::InvalidRegistration => {
            "the controllers refuse the directory ids in meta.properties: no two brokers may have the same, so a copied \
             data directory needs a new directory.id"
                .to_owned()
        }
        ResponseError::ClusterAuthorizationFailed => {
            "the controllers do not let this broker in: allow its principal ClusterAction on the cluster, or add it to \
             super.users of the controllers"
                .to_owned()
        }
        error => format!("the controllers refuse to register broker {id}: {error}"),
    }
}

/// The first finalized feature whose level the broker does not support.
fn unsupported_feature(request: &BrokerRegistrationRequest, finalized: &FeaturesImage) -> String {
    let range = |name: &str| {
        let mut features = request.features.iter();
        features
            .find(|feature| &*feature.name == name)
            .map_or((0, 0), |feature| {
                (feature.min_supported_version, feature.max_supported_version)
            })
    };
    let mut levels = finalized.finalized();
    let Some((name, level, (min, max))) = levels.find_map(|(name, level)| {
        let (min, max) = range(name);
        (!(min..=max).contains(&level)).then_some((name, level, (min, max)))
    }) else {
        return "the controllers do not support a version or feature that this broker needs; reading the metadata to find out which"
            .to_owned();
    };
    let described = |level: i16| match name {
        METADATA_VERSION_FEATURE if level <= MetadataVersion::MAXIMUM.0 => {
            format!("{level} ({})", MetadataVersion(level))
        }
        _ => level.to_string(),
    };
    let (least, most) = (described(min), described(max));
    let remedy = match level > max {
        true => format!(
            "upgrade this broker, or run kafka-features --bootstrap-controller HOST:PORT downgrade --feature {name}={max}"
        ),
        false => format!(
            "run kafka-features --bootstrap-controller HOST:PORT upgrade --feature {name}={min}"
        ),
    };
    format!(
        "the cluster has {name} at level {}, but this broker supports levels {least} to {most}: {remedy}",
        described(level)
    )
}

#[cfg(test)]
mod tests {
    use ottla_protocol::kafka_protocol::protocol::StrBytes;
    use ottla_protocol::messages::broker_registration_request::Feature;

    use super::*;
    use ottla_metadata::image::MetadataImage;
    use ottla_metadata::record::FeatureLevelRecord;

    fn finalized(levels: &[(&str, i16)]) -> FeaturesImage {
        let mut image = MetadataImage::default();
        for (name, level) in levels {
            let record = FeatureLevelRecord {
                name: (*name).to_owned(),
                feature_level: *level,
            };
            image.replay(&record.into()).unwrap();
        }
        image.features
    }

    #[test]
    fn the_refused_feature_is_named_with_both_levels_and_the_command() {
        let feature = |name, min, max| {
            Feature::default()
                .with_name(StrBytes::from_static_str(name))
                .with_min_supported_version(min)
                .with_max_supported_version(max)
        };
        let request = BrokerRegistrationRequest::default().with_features(vec![
            feature("metadata.version", 7, 33),
            feature("share.version", 0, 2),
        ]);
        let explain = |levels: &[(&str, i16)]| {
            explain(
                ResponseError::UnsupportedVersion,
                &request,
                &finalized(levels),
            )
        };
        for (levels, words) in [
            (
                &[("metadata.version", 34)][..],
                "has metadata.version at level 34, but this broker supports levels 7 (3.3-IV3) to 33 (4.4-IV2)",
            ),
            (
                &[("metadata.version", 30), ("share.version", 3)],
                "downgrade --feature share.version=2",
            ),
            (
                &[("metadata.version", 6)],
                "upgrade --feature metadata.version=7",
            ),
            (
                &[("streams.version", 1)],
                "has streams.version at level 1, but this broker supports levels 0 to 0",
            ),
            (&[("metadata.version", 33)], "reading the metadata"),
        ] {
            let text = explain(levels);
            assert!(text.contains(words), "{text}");
        }
    }

    #[test]
    fn each_refusal_says_what_to_change() {
        let request = BrokerRegistrationRequest::default()
            .with_broker_id(4.into())
            .with_cluster_id(StrBytes::from_static_str("abc"));
        for (error, words) in [
            (ResponseError::InconsistentClusterId, "cluster.id is abc"),
            (ResponseError::DuplicateBrokerRegistration, "node.id=4"),
            (ResponseError::InvalidRegistration, "directory.id"),
            (ResponseError::ClusterAuthorizationFailed, "super.users"),
            (ResponseError::UnknownServerError, "broker 4"),
        ] {
            let text = explain(error, &request, &FeaturesImage::default());
            assert!(text.contains(words), "{text}");
        }
    }
}
