use ottla_protocol::ResponseError;
use ottla_protocol::messages::create_acls_request::AclCreation;
use ottla_protocol::messages::delete_acls_request::DeleteAclsFilter;
use ottla_protocol::messages::{CreateAclsRequest, DeleteAclsRequest};

use super::*;

fn read(topic: &str) -> AclCreation {
    AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(text(topic))
        .with_resource_pattern_type(3)
        .with_principal(text("User:alice"))
        .with_host(text("*"))
        .with_operation(3)
        .with_permission_type(3)
}

fn any() -> DeleteAclsFilter {
    DeleteAclsFilter::default()
        .with_resource_type_filter(1)
        .with_pattern_type_filter(1)
        .with_operation(1)
        .with_permission_type(1)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
}

fn create(cluster: &mut Cluster, acls: Vec<AclCreation>) -> Vec<(i16, String)> {
    let request = CreateAclsRequest::default().with_creations(acls);
    let response = cluster.run(|controller| controller.create_acls(&request));
    let results = response.results.into_iter();
    results
        .map(|one| {
            (
                one.error_code,
                one.error_message.unwrap_or_default().to_string(),
            )
        })
        .collect()
}

fn delete(cluster: &mut Cluster, filters: Vec<DeleteAclsFilter>) -> Vec<(i16, usize)> {
    let request = DeleteAclsRequest::default().with_filters(filters);
    let response = cluster.run(|controller| controller.delete_acls(&request, 3));
    let results = response.filter_results.into_iter();
    results
        .map(|one| (one.error_code, one.matching_acls.len()))
        .collect()
}

#[test]
fn an_acl_exists_once() {
    let mut cluster = Cluster::new();
    let both = vec![read("a"), read("a"), read("b")];
    for _ in 0..2 {
        assert!(
            create(&mut cluster, both.clone())
                .iter()
                .all(|(code, _)| *code == 0)
        );
        assert_eq!(cluster.image.acls.len(), 2);
    }
    let of_a = any().with_resource_name_filter(Some(text("a")));
    assert_eq!(delete(&mut cluster, vec![of_a, any()]), [(0, 1), (0, 2)]);
    assert!(cluster.image.acls.is_empty());
}

#[test]
fn invalid_acls_are_refused_one_by_one() {
    let mut cluster = Cluster::new();
    let acls = vec![
        read(""),
        read("a"),
        read("a").with_resource_type(4),
        read("a").with_resource_type(1),
        read("a").with_resource_pattern_type(2),
        read("a").with_operation(99),
        read("a").with_permission_type(0),
        read("a").with_principal(text("alice")),
        read(&"a".repeat(40_000)),
    ];
    let messages = [
        "Invalid empty resource name",
        "",
        "The only valid name for the CLUSTER resource is kafka-cluster",
        "Invalid resourceType ANY",
        "Invalid patternType MATCH",
        "Invalid operation UNKNOWN",
        "Invalid permissionType UNKNOWN",
        "Could not parse principal from `alice` (no colon is present separating the principal type from the principal name)",
        "Resource name, principal and host must not be longer than 32767 bytes",
    ];
    let invalid = ResponseError::InvalidRequest.code();
    let expected = messages.map(|message| {
        let code = if message.is_empty() { 0 } else { invalid };
        (code, message.to_owned())
    });
    assert_eq!(create(&mut cluster, acls), expected);
    assert_eq!(cluster.image.acls.len(), 1);
}

#[test]
fn filters_select_by_every_field() {
    let mut cluster = Cluster::new();
    let prefixed = |name| read(name).with_resource_pattern_type(4);
    let acls = vec![
        read("orders"),
        read("*"),
        prefixed("ord"),
        prefixed("x"),
        read("ord"),
    ];
    create(&mut cluster, acls);
    let named = |pattern_type, name| {
        any()
            .with_pattern_type_filter(pattern_type)
            .with_resource_name_filter(Some(text(name)))
    };
    let count = |filter: DeleteAclsFilter| {
        let request = DeleteAclsRequest::default().with_filters(vec![filter]);
        let decision = cluster.decide(|controller| controller.delete_acls(&request, 3));
        let result = &decision.response.filter_results[0];
        assert_eq!(decision.records.len(), result.matching_acls.len());
        (result.error_code, result.matching_acls.len())
    };
    assert_eq!(count(named(1, "ord")), (0, 2), "any pattern type");
    assert_eq!(
        count(named(2, "orders")),
        (0, 3),
        "what applies to the topic"
    );
    assert_eq!(count(named(3, "ord")), (0, 1), "literal");
    assert_eq!(count(named(4, "ord")), (0, 1), "prefixed");
    assert_eq!(count(any().with_pattern_type_filter(4)), (0, 2));
    assert_eq!(
        count(any().with_principal_filter(Some(text("User:bob")))),
        (0, 0)
    );
    assert_eq!(count(any().with_host_filter(Some(text("*")))), (0, 5));
    assert_eq!(count(any().with_operation(4)), (0, 0));
    assert_eq!(count(any().with_permission_type(3)), (0, 5));
    let invalid = ResponseError::InvalidRequest.code();
    assert_eq!(count(any().with_resource_type_filter(9)), (invalid, 0));
    assert_eq!(count(any().with_operation(0)), (invalid, 0));
}

#[test]
fn a_request_that_deletes_too_much_deletes_nothing() {
    let mut cluster = Cluster::new();
    let acls: Vec<_> = (0..10_001)
        .map(|index| read(&format!("t{index}")))
        .collect();
    let refused = create(&mut cluster, acls.clone());
    assert!(
        refused
            .iter()
            .all(|(code, _)| *code == ResponseError::PolicyViolation.code())
    );
    for half in acls.chunks(6_000) {
        create(&mut cluster, half.to_vec());
    }
    let invalid = ResponseError::InvalidRequest.code();
    assert_eq!(delete(&mut cluster, vec![any()]), [(invalid, 0)]);
    assert_eq!(cluster.image.acls.len(), 10_001);
    let most = any()
        .with_pattern_type_filter(2)
        .with_resource_name_filter(Some(text("t1")));
    assert_eq!(delete(&mut cluster, vec![most]), [(0, 1)]);
}

#[test]
fn networks_need_the_metadata_version_that_adds_them() {
    let mut cluster = Cluster::new();
    let at = |host| vec![read("a").with_host(text(host))];
    let created = create(&mut cluster, at("10.0.0.0/8"));
    let message = "CIDR-based ACL host patterns require metadata version 4.4-IV1 or higher.";
    assert_eq!(created, [(35, message.to_owned())]);
    cluster.feature("metadata.version", MetadataVersion::IBP_4_4_IV1.0);
    assert_eq!(create(&mut cluster, at("10.0.0.0/8")), [(0, String::new())]);
    for (host, message) in [
        ("", "Host pattern cannot be null or empty"),
        (
            "10.0.0.0/33",
            "Invalid CIDR notation '10.0.0.0/33': Value [33] not in range [0,32]",
        ),
    ] {
        assert_eq!(create(&mut cluster, at(host)), [(42, message.to_owned())]);
    }
}

#[test]
fn an_operation_that_the_release_of_the_cluster_cannot_list_is_refused() {
    let mut cluster = Cluster::new();
    cluster.feature("metadata.version", MetadataVersion::IBP_4_0_IV3.0);
    let both = || vec![read("a").with_operation(14), read("a").with_operation(15)];
    let message = "ACLs for TWO_PHASE_COMMIT require metadata version 4.1-IV0 or higher.";
    assert_eq!(
        create(&mut cluster, both()),
        [(0, String::new()), (35, message.to_owned())]
    );
    assert_eq!(cluster.image.acls.len(), 1);
    cluster.feature("metadata.version", MetadataVersion::IBP_4_1_IV0.0);
    create(&mut cluster, both());
    assert_eq!(cluster.image.acls.len(), 2);
}
