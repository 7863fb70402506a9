//! A browser turns all line ends of a text area into one kind. These functions give an edited text its own ones back.

use std::collections::{HashMap, VecDeque};

/// The text as a form returns it if nobody changes it.
pub(super) fn normalized(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// `edited`, in which the lines of `original` end as they did there. Other lines end like the line that they replace.
pub(super) fn restored(original: &str, edited: &str) -> String {
    if !original.contains('\r') {
        return edited.to_owned();
    }
    let old = lines(original);
    let mut places = HashMap::<&str, VecDeque<usize>>::new();
    for (index, (line, _)) in old.iter().enumerate() {
        places.entry(line).or_default().push_back(index);
    }
    let new = lines(edited);
    let mut restored = String::new();
    let mut next = 0;
    for (line, end) in &new {
        restored += line;
        if end.is_empty() {
            break;
        }
        // With as many lines as before, none has been inserted.
        let found = places.get_mut(line).filter(|_| new.len() != old.len());
        let found =
            found.and_then(|all| std::iter::from_fn(|| all.pop_front()).find(|it| *it >= next));
        let index = found.unwrap_or(next);
        // The last line has no end.
        restored += old[index.min(old.len() - 2)].1;
        if found.is_some() || new.len() == old.len() {
            next = index + 1;
        }
    }
    restored
}

/// Each line with its end. The last one has none, and may be empty.
fn lines(mut text: &str) -> Vec<(&str, &str)> {
    let mut lines = Vec::new();
    while let Some(at) = text.find(['\r', '\n']) {
        let end = at + 1 + usize::from(text[at..].starts_with("\r\n"));
        lines.push((&text[..at], &text[at..end]));
        text = &text[end..];
    }
    lines.push((text, ""));
    lines
}

#[cfg(test)]
mod tests {
    use ottla_protocol::testing::{Random, seeds};

    use super::*;

    #[test]
    fn an_edit_changes_no_other_line_end() {
        for seed in seeds(500) {
            let mut random = Random(seed);
            let count = 2 + random.index(8);
            let mut lines = Vec::from_iter(
                (0..count).map(|it| format!("line {it}{}", random.one_of(&["\n", "\r\n", "\r"]))),
            );
            let original = lines.concat();
            let at = random.index(count);
            match random.index(3) {
                0 => lines[at].insert(0, 'x'),
                1 => lines.insert(at, format!("new {}", lines[at])),
                _ => drop(lines.remove(at)),
            }
            let expected = lines.concat();
            assert_eq!(restored(&original, &normalized(&expected)), expected);
            assert_eq!(restored(&original, &normalized(&original)), original);
        }
    }

    #[test]
    fn new_lines_at_the_end_follow_the_last_one() {
        assert_eq!(restored("a\r\nb", "a\nb\nc\n\n"), "a\r\nb\r\nc\r\n\r\n");
        assert_eq!(restored("a", "a\nb"), "a\nb");
    }
}
