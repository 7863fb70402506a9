//! The lines that two texts have in common, and those that only one of them has.

/// If the parts that differ have more pairs of lines, one replaces the other as a whole.
const MAX_PAIRS: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Edit {
    Kept,
    Removed,
    Added,
}

/// A comma at the end does not count, because JSON gains one where a member is appended.
fn is_same(one: &str, other: &str) -> bool {
    one.trim_end_matches(',') == other.trim_end_matches(',')
}

/// The lines of both texts in their order, with as many as possible kept.
pub(super) fn lines<'a>(old: &'a str, new: &'a str) -> Vec<(Edit, &'a str)> {
    let (old, new): (Vec<_>, Vec<_>) = (old.lines().collect(), new.lines().collect());
    let head = old
        .iter()
        .zip(&new)
        .take_while(|(a, b)| is_same(a, b))
        .count();
    let rests = old[head..].iter().rev().zip(new[head..].iter().rev());
    let tail = rests.take_while(|(a, b)| is_same(a, b)).count();
    let mut edits: Vec<_> = new[..head].iter().map(|line| (Edit::Kept, *line)).collect();
    middle(
        &old[head..old.len() - tail],
        &new[head..new.len() - tail],
        &mut edits,
    );
    edits.extend(
        new[new.len() - tail..]
            .iter()
            .map(|line| (Edit::Kept, *line)),
    );
    edits
}

fn middle<'a>(old: &[&'a str], new: &[&'a str], edits: &mut Vec<(Edit, &'a str)>) {
    let (mut i, mut j) = (0, 0);
    if old.len().saturating_mul(new.len()) <= MAX_PAIRS {
        // The length of the longest common subsequence of `old[i..]` and `new[j..]`.
        let at = |i: usize, j: usize| i * (new.len() + 1) + j;
        let mut common = vec![0_u16; at(old.len(), new.len()) + 1];
        for i in (0..old.len()).rev() {
            for j in (0..new.len()).rev() {
                common[at(i, j)] = match is_same(old[i], new[j]) {
                    true => common[at(i + 1, j + 1)] + 1,
                    false => common[at(i + 1, j)].max(common[at(i, j + 1)]),
                };
            }
        }
        while i < old.len() && j < new.len() {
            let edit = match is_same(old[i], new[j]) {
                true => Edit::Kept,
                false if common[at(i + 1, j)] >= common[at(i, j + 1)] => Edit::Removed,
                false => Edit::Added,
            };
            edits.push((
                edit,
                if edit == Edit::Removed {
                    old[i]
                } else {
                    new[j]
                },
            ));
            i += usize::from(edit != Edit::Added);
            j += usize::from(edit != Edit::Removed);
        }
    }
    edits.extend(old[i..].iter().map(|line| (Edit::Removed, *line)));
    edits.extend(new[j..].iter().map(|line| (Edit::Added, *line)));
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    #[test]
    fn the_edits_have_both_texts_and_no_more_changes_than_were_made() {
        for seed in seeds(200) {
            let mut random = Random(seed);
            let old: Vec<_> = (0..random.index(30))
                .map(|_| random.one_of(&["a", "b", "c"]))
                .collect();
            let (mut new, changes) = (old.clone(), random.index(5));
            for _ in 0..changes {
                match random.index(new.len() + 1) {
                    at if at < new.len() && random.index(2) == 0 => _ = new.remove(at),
                    at => new.insert(at, "b"),
                }
            }
            let texts = [old.join("\n"), new.join("\n")];
            let edits = lines(&texts[0], &texts[1]);
            let without =
                |other| Vec::from_iter(edits.iter().filter(|it| it.0 != other).map(|it| it.1));
            assert_eq!(
                (without(Edit::Added), without(Edit::Removed)),
                (old, new),
                "seed {seed}"
            );
            assert!(without(Edit::Kept).len() <= changes, "seed {seed}");
        }
    }
}
