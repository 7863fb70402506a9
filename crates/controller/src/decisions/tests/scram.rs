use ottla_protocol::messages::AlterUserScramCredentialsRequest;
use ottla_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};

use super::*;

/// The salted password from the example in RFC 7677: user `user`, password `pencil`.
const SALTED_PASSWORD: &str = "c4a49510323ab4f952cac1fa99441939e78ea74d6be81ddf7096e87513dc615d";

fn bytes(hex: &str) -> Vec<u8> {
    let digits = (0..hex.len()).step_by(2);
    digits
        .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
        .collect()
}

fn upsertion(user: &str) -> ScramCredentialUpsertion {
    ScramCredentialUpsertion::default()
        .with_name(text(user))
        .with_mechanism(1)
        .with_iterations(4096)
        .with_salt(vec![7; 16].into())
        .with_salted_password(bytes(SALTED_PASSWORD).into())
}

fn deletion(user: &str, mechanism: i8) -> ScramCredentialDeletion {
    ScramCredentialDeletion::default()
        .with_name(text(user))
        .with_mechanism(mechanism)
}

/// Alter credentials, and return the users with their error codes.
fn alter(
    cluster: &mut Cluster,
    deletions: Vec<ScramCredentialDeletion>,
    upsertions: Vec<ScramCredentialUpsertion>,
) -> Vec<(String, i16)> {
    let request = AlterUserScramCredentialsRequest::default()
        .with_deletions(deletions)
        .with_upsertions(upsertions);
    let response = cluster.run(|controller| controller.alter_user_scram_credentials(&request));
    let results = response.results.iter();
    results
        .map(|result| (result.user.to_string(), result.error_code))
        .collect()
}

#[test]
fn only_the_derived_keys_are_stored() {
    let mut cluster = Cluster::new();
    assert_eq!(
        alter(&mut cluster, vec![], vec![upsertion("user")]),
        [("user".to_owned(), 0)]
    );
    let [credential] = &cluster.image.scram.iter().collect::<Vec<_>>()[..] else {
        panic!("one credential");
    };
    assert_eq!(
        (credential.iterations, &credential.salt.0),
        (4096, &vec![7; 16])
    );
    // Computed with another library from the same salted password.
    let stored_key = "586e5df283e6dceb5c3e791d8b8528ec191e664045ce971792e2e6b5bb13e2a6";
    let server_key = "c1f3cbc1c13a9d35a14c0990eed97629ea225863e566a4314ab99f3f00e5d9d5";
    assert_eq!(credential.stored_key.0, bytes(stored_key));
    assert_eq!(credential.server_key.0, bytes(server_key));
    // A deleted credential cannot be deleted again.
    let delete = |cluster: &mut Cluster| alter(cluster, vec![deletion("user", 1)], vec![]);
    assert_eq!(delete(&mut cluster), [("user".to_owned(), 0)]);
    assert_eq!(cluster.image.scram.iter().count(), 0);
    let not_found = ResponseError::ResourceNotFound.code();
    assert_eq!(delete(&mut cluster), [("user".to_owned(), not_found)]);
}

#[test]
fn each_user_has_a_result_and_duplicate_users_are_rejected() {
    use ResponseError as E;
    let mut cluster = Cluster::new();
    let upsertions = vec![
        upsertion("right"),
        upsertion("twice"),
        upsertion("twice").with_mechanism(2),
        upsertion(""),
        upsertion("few").with_iterations(4095),
        upsertion("many").with_iterations(16_385),
        upsertion("no password").with_salted_password(Default::default()),
        upsertion("unknown").with_mechanism(3),
    ];
    let found = alter(&mut cluster, vec![], upsertions);
    let expected = [
        ("", E::UnacceptableCredential.code()),
        ("few", E::UnacceptableCredential.code()),
        ("many", E::UnacceptableCredential.code()),
        ("no password", E::UnacceptableCredential.code()),
        ("right", 0),
        ("twice", E::DuplicateResource.code()),
        ("unknown", E::UnsupportedSaslMechanism.code()),
    ];
    assert_eq!(found, expected.map(|(user, code)| (user.to_owned(), code)));
    assert_eq!(cluster.image.scram.iter().count(), 1);
}
