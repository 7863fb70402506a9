use super::*;

type Quota = (ClientQuotaEntity, String, f64);

fn quota(key: &str, entity: &[(&str, Option<&str>)], value: f64) -> Quota {
    let entity = ClientQuotaEntity::new(entity.iter().copied());
    (entity, key.to_owned(), value)
}

fn indexed(quotas: &[Quota]) -> QuotaIndex {
    let mut index = QuotaIndex::default();
    for (entity, key, value) in quotas {
        index.add(entity, key, *value);
    }
    index
}

/// The eight levels by precedence, highest first.
const LEVELS: [&[(&str, Option<&str>)]; 8] = [
    &[("user", Some("u")), ("client-id", Some("c"))],
    &[("user", Some("u")), ("client-id", None)],
    &[("user", Some("u"))],
    &[("user", None), ("client-id", Some("c"))],
    &[("user", None), ("client-id", None)],
    &[("user", None)],
    &[("client-id", Some("c"))],
    &[("client-id", None)],
];

fn find(quotas: &[Quota], user: &str, client_id: &str) -> Option<(QuotaEntity, f64)> {
    let index = indexed(quotas);
    let levels = index.levels(QuotaKind::Produce)?;
    levels.find(&QuotaClient { user, client_id })
}

/// Checks for every subset of the eight levels that the highest one applies, and who shares it.
#[test]
fn most_specific_quota_applies() {
    let levels = LEVELS.iter().zip(1..);
    let records = levels.map(|(entity, number)| quota("producer_byte_rate", entity, number.into()));
    let records: Vec<_> = records.collect();
    let shared = [
        ("u", "c"),
        ("u", "c"),
        ("u", ""),
        ("u", "c"),
        ("u", "c"),
        ("u", ""),
        ("", "c"),
        ("", "c"),
    ];
    for subset in 0_u32..256 {
        let chosen = (0..8).filter(|level| subset >> level & 1 == 1);
        let set: Vec<_> = chosen.clone().map(|level| records[level].clone()).collect();
        let expected = chosen.min().map(|level| {
            let (user, client_id) = shared[level];
            (QuotaEntity::new(user, client_id), level as f64 + 1.0)
        });
        assert_eq!(find(&set, "u", "c"), expected, "{subset:08b}");
    }
}

#[test]
fn default_quotas_apply_to_other_clients() {
    let all = LEVELS
        .iter()
        .zip(1..)
        .map(|(entity, number)| quota("producer_byte_rate", entity, number.into()));
    let all: Vec<_> = all.collect();
    let value = |user, client_id| find(&all, user, client_id).map(|(_, value)| value);
    assert_eq!(value("u", "other"), Some(2.0));
    assert_eq!(value("other", "c"), Some(4.0));
    assert_eq!(value("other", "other"), Some(5.0));
    // Without a client id only user quotas apply.
    assert_eq!(value("u", ""), Some(3.0));
    assert_eq!(value("other", ""), Some(6.0));
    assert_eq!(find(&all[6..], "u", ""), None);
}

#[test]
fn quota_types_are_separate_and_unknown_ones_are_ignored() {
    let by_client: &[_] = &[("client-id", Some("c"))];
    let index = indexed(&[
        quota("consumer_byte_rate", by_client, 1.0),
        quota("controller_mutation_rate", by_client, 2.0),
        quota("request_percentage", by_client, 3.0),
        quota("share_byte_rate", by_client, 4.0),
        quota("producer_byte_rate", &[("group", Some("c"))], 5.0),
    ]);
    assert_eq!(index.levels(QuotaKind::Produce), None);
    for (kind, value) in QuotaKind::ALL[1..].iter().zip([1.0, 2.0, 3.0]) {
        let client = QuotaClient {
            user: "u",
            client_id: "c",
        };
        let found = index.levels(*kind).and_then(|levels| levels.find(&client));
        assert_eq!(found.map(|(_, value)| value), Some(value), "{kind:?}");
    }
    assert!(!index.is_empty());
    assert!(indexed(&[quota("unknown", by_client, 4.0)]).is_empty());
}

#[test]
fn connection_rates_are_set_per_address() {
    let rate = |name, value| quota("connection_creation_rate", &[("ip", name)], value);
    let [one, mapped, other]: [IpAddr; 3] =
        ["10.0.0.1", "::ffff:10.0.0.1", "10.0.0.2"].map(|ip| ip.parse().unwrap());
    let index = indexed(&[rate(Some("10.0.0.1"), 5.0)]);
    assert_eq!(index.connection_rate(one), Some(5.0));
    assert_eq!(index.connection_rate(mapped), Some(5.0));
    assert_eq!(index.connection_rate(other), None);
    let index = indexed(&[rate(Some("10.0.0.1"), 5.0), rate(None, 9.0)]);
    assert_eq!(index.connection_rate(one), Some(5.0));
    assert_eq!(index.connection_rate(other), Some(9.0));
}

#[test]
fn a_default_quota_measures_long_client_ids_by_their_beginning() {
    let (named, other) = ("n".repeat(5_000), "é".repeat(5_000));
    let mut levels = Levels::default();
    levels.set(None, Some(None), 1.0);
    levels.set(None, Some(Some(&named)), 2.0);
    let find = |client_id: &str| {
        let user = "u";
        let (entity, value) = levels.find(&QuotaClient { user, client_id }).unwrap();
        (entity.client_id.len(), value)
    };
    assert_eq!([find(&named), find(&other)], [(5_000, 2.0), (1_024, 1.0)]);
}
