//! Which nodes would ignore an ACL that denies a group.

use crate::image::ClusterImage;

/// The feature of a node that takes the groups from all tokens that it accepts, and from the requests that are passed to it.
pub const GROUPS_FEATURE: &str = "ottla.group.acls";
/// The feature of a broker whose clients can have groups. Then they matter on all nodes.
pub const GROUPS_CLAIM_FEATURE: &str = "ottla.groups.claim";
/// The tagged field in which a node passes on the groups of a client, one in each line.
pub const GROUPS_TAG: i32 = 10_002;

/// Whether any broker has [`GROUPS_CLAIM_FEATURE`].
pub fn any_broker_reads_groups(cluster: &ClusterImage) -> bool {
    let mut features = cluster.brokers().flat_map(|it| &it.record().features);
    features.any(|it| it.name == GROUPS_CLAIM_FEATURE)
}

/// The brokers and current controllers without [`GROUPS_FEATURE`], in words. `None` if there are none.
pub fn nodes_that_ignore_groups(cluster: &ClusterImage) -> Option<String> {
    // Those of Apache Kafka 3.6 do not register.
    if cluster.current_controllers().next().is_none() {
        return Some("the controllers".to_owned());
    }
    let brokers = cluster.brokers().map(|it| it.record());
    let brokers = brokers.filter(|it| it.features.iter().all(|it| it.name != GROUPS_FEATURE));
    let controllers = cluster.current_controllers();
    let controllers =
        controllers.filter(|it| it.features.iter().all(|it| it.name != GROUPS_FEATURE));
    let mut ids = Vec::from_iter(controllers.map(|it| it.controller_id));
    ids.extend(brokers.map(|it| it.broker_id.0));
    ids.sort_unstable();
    ids.dedup();
    let listed = Vec::from_iter(ids.iter().map(i32::to_string)).join(", ");
    match ids.len() {
        0 => None,
        1 => Some(format!("node {listed}")),
        _ => Some(format!("the nodes {listed}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::features::FORMER_VOTER_FEATURE;
    use crate::image::MetadataImage;
    use crate::record::{ControllerFeature, RegisterControllerRecord};

    #[test]
    fn a_former_voter_ignores_nothing() {
        let mut image = MetadataImage::default();
        for (controller_id, feature, expected) in [
            (1, FORMER_VOTER_FEATURE, Some("the controllers")),
            (2, GROUPS_FEATURE, None),
            (3, "other", Some("node 3")),
            (3, FORMER_VOTER_FEATURE, None),
        ] {
            let feature = ControllerFeature {
                name: feature.to_owned(),
                ..Default::default()
            };
            let record = RegisterControllerRecord {
                controller_id,
                features: vec![feature],
                ..Default::default()
            };
            image.replay(&record.into()).unwrap();
            assert_eq!(
                nodes_that_ignore_groups(&image.cluster).as_deref(),
                expected
            );
        }
    }
}
