//! Indents JSON without changing anything else: order, numbers and escapes stay as they are.

/// JSON, or the beginning of it, with a member on each line. `None` if it is nested too deeply.
pub(crate) fn indent(text: &str) -> Option<String> {
    let mut shown = String::new();
    let (mut depth, mut is_quoted, mut is_escaped, mut last) = (0_usize, false, false, ' ');
    for character in text.chars() {
        if is_quoted {
            is_quoted = is_escaped || character != '"';
            is_escaped = !is_escaped && character == '\\';
        } else if character.is_ascii_whitespace() {
            continue;
        } else {
            let (has_opened, closes) = (matches!(last, '{' | '['), matches!(character, '}' | ']'));
            depth = (depth + usize::from(has_opened)).saturating_sub(closes.into());
            if has_opened != closes || last == ',' {
                shown.push('\n');
                shown.extend(std::iter::repeat_n("  ", depth));
            } else if last == ':' {
                shown.push(' ');
            }
            (is_quoted, last) = (character == '"', character);
        }
        shown.push(character);
        // Deep nesting would make it a hundred times as large.
        if shown.len() > 8 * text.len() + 4096 {
            return None;
        }
    }
    Some(shown)
}
