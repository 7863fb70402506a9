//! Escapes in separators and formats on the command line: `\t`, `\n`, `\r`, `\0`, `\\` and `\x1f`.

/// The bytes that `text` stands for.
pub(super) fn unescape(text: &str) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text;
    while let Some((plain, escaped)) = rest.split_once('\\') {
        bytes.extend_from_slice(plain.as_bytes());
        let mut characters = escaped.chars();
        match characters.next() {
            Some('t') => bytes.push(b'\t'),
            Some('n') => bytes.push(b'\n'),
            Some('r') => bytes.push(b'\r'),
            Some('0') => bytes.push(0),
            Some('\\') => bytes.push(b'\\'),
            Some('x') => {
                let digits = characters.as_str().get(..2);
                let digits =
                    digits.filter(|digits| digits.bytes().all(|digit| digit.is_ascii_hexdigit()));
                let byte = digits.and_then(|digits| u8::from_str_radix(digits, 16).ok());
                bytes.push(byte.ok_or("\\x needs two hexadecimal digits")?);
                characters = characters.as_str()[2..].chars();
            }
            _ => return Err("known escapes are \\t, \\n, \\r, \\0, \\\\ and \\xNN".to_owned()),
        }
        rest = characters.as_str();
    }
    bytes.extend_from_slice(rest.as_bytes());
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_are_those_of_a_shell() {
        assert_eq!(
            unescape(r"a\tb\n\\\x1f\0é"),
            Ok(b"a\tb\n\\\x1f\0\xc3\xa9".to_vec())
        );
        for bad in [r"\", r"\q", r"\x", r"\x1", r"\xé", r"\x+1"] {
            assert!(unescape(bad).is_err(), "{bad}");
        }
    }
}
