//! The host names of Amazon's services.

/// The domain of most of Amazon's regions.
const COMMERCIAL: &str = "amazonaws.com";
/// How the names of the other regions begin, and their domains.
const PARTITIONS: [(&str, &str); 6] = [
    ("cn-", "amazonaws.com.cn"),
    ("eusc-", "amazonaws.eu"),
    ("us-iso-", "c2s.ic.gov"),
    ("us-isob-", "sc2s.sgov.gov"),
    ("eu-isoe-", "cloud.adc-e.uk"),
    ("us-isof-", "csp.hci.ic.gov"),
];

/// Whether the host of a URL is one of Amazon's.
pub fn is_of_amazon(url: &str) -> bool {
    let is_domain = |host: &str| {
        let mut domains = PARTITIONS
            .iter()
            .map(|(_, domain)| *domain)
            .chain([COMMERCIAL]);
        domains.any(|domain| {
            host.strip_suffix(domain)
                .is_some_and(|rest| rest.ends_with('.'))
        })
    };
    url.parse::<hyper::Uri>()
        .is_ok_and(|url| url.host().is_some_and(is_domain))
}

/// Whether this is a URL of HTTP or HTTPS without a user, a query or a fragment.
pub fn is_http_url(url: &str) -> bool {
    url.parse::<hyper::Uri>().is_ok_and(|uri| {
        matches!(uri.scheme_str(), Some("http" | "https"))
            && uri.host().is_some_and(|host| !host.is_empty())
            && !url.contains(['@', '?', '#'])
    })
}

/// The end of the host names of Amazon's services in a region.
pub fn amazon_domain(region: &str) -> String {
    let mut partitions = PARTITIONS.iter();
    let partition = partitions.find(|(prefix, _)| region.starts_with(prefix));
    format!(
        "{region}.{}",
        partition.map_or(COMMERCIAL, |(_, domain)| domain)
    )
}
