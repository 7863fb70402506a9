"""The logins that a KDC or an identity provider vouches for, and the ACLs for the groups in a token."""

from clients.logins import active_directory, denials, group_acls, kerberos, keycloak, over_http, strimzi

SUITES = [kerberos.SUITE, strimzi.SUITE, group_acls.SUITE, group_acls.MIXED, denials.SUITE, keycloak.SUITE,
          active_directory.SUITE, over_http.SUITE]
