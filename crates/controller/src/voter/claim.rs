//! The records with which a leader begins its epoch, and by which the metadata log follows the voters of Raft.

use ottla_metadata::features::FORMER_VOTER_FEATURE;
use ottla_metadata::image::MetadataImage;
use ottla_metadata::record::control::{
    ControlRecord, LeaderChangeMessage, LeaderChangeVoter, Voter, VotersRecord,
};
use ottla_metadata::record::{
    ControllerFeature, MetadataRecord, MetadataVersion, RegisterControllerRecord,
};
use ottla_protocol::ids::BrokerId;
use ottla_quorum::{Contact, MemberId};

use super::details::VoterDetails;

/// The voters of Raft, as the metadata log should have them.
#[derive(Debug, Default)]
pub(super) struct MemberRecords {
    voters: Vec<Voter>,
    registrations: Vec<RegisterControllerRecord>,
}

impl MemberRecords {
    pub(super) fn new(members: &[(MemberId, Contact)]) -> Self {
        let mut member_records = Self::default();
        for (member, contact) in members {
            // Such a node still votes, but supports no feature and cannot be found by brokers.
            let details = VoterDetails::decode(&contact.details).unwrap_or_default();
            member_records.voters.push(details.voter(*member));
            member_records
                .registrations
                .push(details.registration(*member));
        }
        member_records
    }

    /// The first record of an epoch. Raft does not tell who has voted for the leader.
    pub(super) fn leader_change(&self, leader: BrokerId) -> ControlRecord {
        let named = |voter_id| LeaderChangeVoter {
            voter_id,
            ..Default::default()
        };
        ControlRecord::LeaderChange(LeaderChangeMessage {
            version: 0,
            leader_id: leader,
            voters: self.voters.iter().map(|it| named(it.voter_id)).collect(),
            granting_voters: vec![named(leader)],
        })
    }

    /// The records for a log with these voters. Brokers of Apache Kafka find the leader's address in them, and expect each
    /// to add or remove at most one voter.
    pub(super) fn control_records(
        &self,
        kraft_version: i16,
        logged: &[Voter],
    ) -> Vec<ControlRecord> {
        let mut steps: Vec<Vec<Voter>> = Vec::new();
        let mut voters = logged.to_vec();
        let key = |voter: &Voter| (voter.voter_id, voter.voter_directory_id);
        for wanted in self.voters.iter().filter(|_| !logged.is_empty()) {
            if voters.iter().all(|it| key(it) != key(wanted)) {
                if voters.iter().any(|it| it.voter_id == wanted.voter_id) {
                    voters.retain(|it| it.voter_id != wanted.voter_id);
                    steps.push(voters.clone());
                }
                let at = voters.partition_point(|it| it.voter_id < wanted.voter_id);
                voters.insert(at, wanted.clone());
                steps.push(voters.clone());
            }
        }
        for gone in logged {
            if self.voters.iter().all(|it| it.voter_id != gone.voter_id) {
                voters.retain(|it| it.voter_id != gone.voter_id);
                steps.push(voters.clone());
            }
        }
        if voters != self.voters {
            steps.push(self.voters.clone());
        }
        let steps = steps.into_iter().filter(|voters| !voters.is_empty());
        let steps = steps.map(|voters| ControlRecord::Voters(VotersRecord { version: 0, voters }));
        let version = (kraft_version == 0).then(|| ControlRecord::kraft_version(1));
        version.into_iter().chain(steps).collect()
    }

    /// The registrations that `image` lacks, and the marks for controllers that are no longer voters.
    pub(super) fn registrations(&self, image: &MetadataImage) -> Vec<MetadataRecord> {
        if image.features.metadata_version() < MetadataVersion::IBP_3_7_IV0 {
            return Vec::new();
        }
        let is_new = |wanted: &&RegisterControllerRecord| {
            image.cluster.controllers().all(|known| known != *wanted)
        };
        let new = self.registrations.iter().filter(is_new);
        let marked = image
            .cluster
            .controllers()
            .filter_map(|it| self.as_former_voter(it));
        new.cloned().chain(marked).map(Into::into).collect()
    }

    /// The registration with the mark of a former voter, if it needs one.
    fn as_former_voter(
        &self,
        known: &RegisterControllerRecord,
    ) -> Option<RegisterControllerRecord> {
        let is_voter = self
            .voters
            .iter()
            .any(|it| it.voter_id.0 == known.controller_id);
        let is_marked = known
            .features
            .iter()
            .any(|it| it.name == FORMER_VOTER_FEATURE);
        if self.voters.is_empty() || is_voter || is_marked {
            return None;
        }
        let mut marked = known.clone();
        marked.features.push(ControllerFeature {
            name: FORMER_VOTER_FEATURE.to_owned(),
            min_supported_version: 0,
            max_supported_version: 1,
        });
        Some(marked)
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use ottla_metadata::features::{controllers_derive_elr, controllers_have_majority_commits};
    use ottla_metadata::record::{FeatureLevelRecord, METADATA_VERSION_FEATURE};

    fn member_records(details: &[(i32, VoterDetails)]) -> MemberRecords {
        let mut member_records = MemberRecords::default();
        for (id, details) in details {
            let member = MemberId {
                node_id: BrokerId(*id),
                storage_id: Uuid::nil(),
            };
            member_records.voters.push(details.voter(member));
            member_records
                .registrations
                .push(details.clone().registration(member));
        }
        member_records
    }

    #[test]
    fn a_voter_of_an_earlier_release_counts_only_while_it_is_in_the_quorum() {
        let mut image = MetadataImage::default();
        let version = FeatureLevelRecord {
            name: METADATA_VERSION_FEATURE.to_owned(),
            feature_level: MetadataVersion::IBP_3_7_IV0.0,
        };
        image.replay(&version.into()).unwrap();
        let both = [
            (1, VoterDetails::own(Uuid::nil(), Vec::new())),
            (2, VoterDetails::default()),
        ];
        for (voters, expected) in [(&both[..], false), (&both[..1], true), (&both[..], false)] {
            let member_records = member_records(voters);
            for record in member_records.registrations(&image) {
                image.replay(&record).unwrap();
            }
            assert_eq!(controllers_derive_elr(&image.cluster), expected);
            assert_eq!(controllers_have_majority_commits(&image.cluster), expected);
            assert_eq!(image.cluster.controllers().len(), 2);
            assert_eq!(member_records.registrations(&image), []);
        }
    }
}
