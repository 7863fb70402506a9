//! Merges the rows that the nodes have reported into those of the cluster. No I/O.

use ottla_protocol::declared::ottla_usage::UsageRow;

/// A client counts as troubled for this long after it was refused or throttled, ms.
const TROUBLED_MS: i64 = 600_000;

/// One row for each principal, client id, address and topic, the busiest first. Their `reason` is the most exact one that
/// the reader may see. Unless the reader `sees_principals`, nothing is left of these, so a search cannot find them either.
pub fn merge(mut rows: Vec<UsageRow>, sees_principals: bool) -> Vec<UsageRow> {
    fn key(row: &UsageRow) -> [&String; 4] {
        [&row.client_id, &row.topic, &row.address, &row.user]
    }
    for row in &mut rows {
        let private_reason = std::mem::take(&mut row.private_reason);
        if !sees_principals {
            row.user.clear();
        } else if !private_reason.is_empty() {
            row.reason = private_reason;
        }
    }
    rows.sort_by(|a, b| key(a).cmp(&key(b)));
    rows.dedup_by(|next, kept| {
        let is_same = key(next) == key(kept);
        if is_same {
            add(kept, next);
        }
        is_same
    });
    let rate = |row: &UsageRow| row.rate_in + row.rate_out;
    let total = |row: &UsageRow| (row.bytes_in.saturating_add(row.bytes_out), row.refusals);
    rows.sort_by(|a, b| rate(b).total_cmp(&rate(a)).then(total(b).cmp(&total(a))));
    rows
}

fn add(sum: &mut UsageRow, row: &UsageRow) {
    sum.rate_in += row.rate_in;
    sum.rate_out += row.rate_out;
    sum.bytes_in = sum.bytes_in.saturating_add(row.bytes_in);
    sum.bytes_out = sum.bytes_out.saturating_add(row.bytes_out);
    sum.throttled_ms = sum.throttled_ms.saturating_add(row.throttled_ms);
    sum.refusals = sum.refusals.saturating_add(row.refusals);
    sum.idle_ms = sum.idle_ms.min(row.idle_ms);
    if row.reason_age_ms >= 0 && !(0..=row.reason_age_ms).contains(&sum.reason_age_ms) {
        sum.reason.clone_from(&row.reason);
        sum.reason_age_ms = row.reason_age_ms;
    }
}

/// Whether the client was refused or throttled in the last minutes.
pub fn is_troubled(row: &UsageRow) -> bool {
    (0..TROUBLED_MS).contains(&row.reason_age_ms)
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    #[test]
    fn the_merged_rows_have_all_bytes_and_the_latest_reason() {
        for seed in seeds(100) {
            let mut random = Random(seed);
            let rows = (0..random.index(40)).map(|_| {
                let age = random.index(20) as i64 - 1;
                UsageRow {
                    user: random.one_of(&["alice", "bob"]).to_owned(),
                    client_id: random.one_of(&["a", "b", "c"]).to_owned(),
                    rate_in: random.index(100) as f64,
                    bytes_in: random.index(1000) as i64,
                    reason: age.to_string(),
                    private_reason: "of alice".to_owned(),
                    reason_age_ms: age,
                    ..UsageRow::default()
                }
            });
            let rows: Vec<_> = rows.collect();
            let merged = merge(rows.clone(), false);
            assert!(merged.len() <= 3 && !format!("{merged:?}").contains("alice"));
            assert!(merged.is_sorted_by(|a, b| a.rate_in >= b.rate_in));
            for row in &merged {
                let parts = rows.iter().filter(|it| it.client_id == row.client_id);
                let bytes: i64 = parts.clone().map(|it| it.bytes_in).sum();
                let latest = parts.map(|it| it.reason_age_ms).filter(|age| *age >= 0);
                let latest = latest.min().unwrap_or(-1).to_string();
                assert_eq!((row.bytes_in, &row.reason), (bytes, &latest), "seed {seed}");
            }
            let in_full = merge(rows, true);
            assert!(in_full.iter().all(|row| row.reason == "of alice"));
        }
    }
}
