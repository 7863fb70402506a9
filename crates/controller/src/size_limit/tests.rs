use ottla_metadata::record::{RemoveDelegationTokenRecord, UserScramCredentialRecord};

use super::*;

const LIMIT: usize = 1 << 20;

struct Metadata {
    config: BrokerConfig,
    limit: SizeLimit,
    image: MetadataImage,
    next: usize,
}

impl Metadata {
    fn new() -> Self {
        let config =
            BrokerConfig::with_overrides([("ottla.metadata.memory.bytes", "1048576")]).unwrap();
        Self {
            limit: SizeLimit::new(&config),
            config,
            image: MetadataImage::default(),
            next: 0,
        }
    }

    fn admits(&mut self, record: MetadataRecord, is_super_user: bool) -> bool {
        let decision = Decision {
            records: vec![record],
            response: ControllerResponse::CreateDelegationToken(Default::default()),
        };
        let records = self
            .limit
            .admit(&self.image, decision, is_super_user)
            .records;
        for record in &records {
            self.image.replay(record).unwrap();
        }
        !records.is_empty()
    }

    /// Adds records, each with a name of its own, until one is refused. Returns their number.
    fn fill(&mut self, is_super_user: bool, record: impl Fn(String) -> MetadataRecord) -> usize {
        let first = self.next;
        while self.admits(record(self.next.to_string()), is_super_user) {
            self.next += 1;
        }
        self.next - first
    }
}

fn token(user: &str, token_id: String) -> MetadataRecord {
    MetadataRecord::from(DelegationTokenRecord {
        owner: format!("User:{user}"),
        requester: format!("User:{user}"),
        token_id,
        ..Default::default()
    })
}

fn user(name: String) -> MetadataRecord {
    MetadataRecord::from(UserScramCredentialRecord {
        name,
        mechanism: 1,
        ..Default::default()
    })
}

fn group_config(resource_name: String) -> MetadataRecord {
    MetadataRecord::from(ConfigRecord {
        resource_type: ConfigResourceType::GROUP.0,
        resource_name,
        name: "consumer.session.timeout.ms".to_owned(),
        value: Some("50000".to_owned()),
    })
}

#[test]
fn the_tokens_of_one_user_leave_room_for_those_of_others() {
    let mut metadata = Metadata::new();
    let of_bob = metadata.fill(false, |id| token("bob", id));
    assert!(of_bob > 0 && measure(&metadata.image) <= LIMIT / 64);
    assert!(
        metadata.admits(token("bob", "0".to_owned()), false),
        "a renewal"
    );
    assert_eq!(metadata.fill(false, |id| token("eve", id)), of_bob);
    let token_id = "0".to_owned();
    assert!(metadata.admits(RemoveDelegationTokenRecord { token_id }.into(), false));
    assert_eq!(metadata.fill(false, |id| token("bob", id)), 1);
    // The next controller finds the same shares in the image.
    metadata.limit = SizeLimit::new(&metadata.config);
    assert_eq!(metadata.fill(false, |id| token("bob", id)), 0);
    let [_, (_, all), (_, of_one)] = usage(&metadata.image, &metadata.config);
    assert_eq!(
        (all.used, of_one.used),
        (measure(&metadata.image), all.used / 2)
    );
}

#[test]
fn no_client_takes_the_room_of_operators() {
    let mut metadata = Metadata::new();
    assert!(metadata.fill(false, |id| token(&id.clone(), id)) > 0);
    assert!(measure(&metadata.image) <= LIMIT / 8);
    assert!(metadata.fill(false, group_config) > 0);
    assert!(measure(&metadata.image) <= LIMIT / 16 * 14);
    assert!(metadata.fill(false, user) > 0);
    assert!(measure(&metadata.image) <= LIMIT / 16 * 15);
    assert!(metadata.admits(token("admin", "own".to_owned()), true));
    assert!(metadata.fill(true, user) > 0);
    assert!(measure(&metadata.image) <= LIMIT);
}
