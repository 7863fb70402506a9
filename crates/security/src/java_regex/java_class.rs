//! The named character classes of Java's regular expressions (`CharPredicates`), each as the members of a class of the `regex`
//! crate.

use super::java_flags::Flags;

const CASED: &str = r"\p{Lowercase}\p{Uppercase}\p{Lt}";
const IGNORABLE: &str = r"\x00-\x08\x0e-\x1b\x7f-\x9f\p{Cf}";
const WORD: &str = r"\p{Alphabetic}\p{M}\p{Nd}\p{Pc}\p{Join_Control}";

/// The blocks of Unicode in which names are commonly written. The `regex` crate knows scripts, but no blocks.
const BLOCKS: [(&str, u32, u32); 28] = [
    ("BASICLATIN", 0, 0x7f),
    ("LATIN1SUPPLEMENT", 0x80, 0xff),
    ("LATINEXTENDEDA", 0x100, 0x17f),
    ("LATINEXTENDEDB", 0x180, 0x24f),
    ("COMBININGDIACRITICALMARKS", 0x300, 0x36f),
    ("GREEK", 0x370, 0x3ff),
    ("GREEKANDCOPTIC", 0x370, 0x3ff),
    ("CYRILLIC", 0x400, 0x4ff),
    ("CYRILLICSUPPLEMENT", 0x500, 0x52f),
    ("ARMENIAN", 0x530, 0x58f),
    ("HEBREW", 0x590, 0x5ff),
    ("ARABIC", 0x600, 0x6ff),
    ("DEVANAGARI", 0x900, 0x97f),
    ("BENGALI", 0x980, 0x9ff),
    ("TAMIL", 0xb80, 0xbff),
    ("THAI", 0xe00, 0xe7f),
    ("GEORGIAN", 0x10a0, 0x10ff),
    ("HANGULJAMO", 0x1100, 0x11ff),
    ("LATINEXTENDEDADDITIONAL", 0x1e00, 0x1eff),
    ("GREEKEXTENDED", 0x1f00, 0x1fff),
    ("GENERALPUNCTUATION", 0x2000, 0x206f),
    ("CJKSYMBOLSANDPUNCTUATION", 0x3000, 0x303f),
    ("HIRAGANA", 0x3040, 0x309f),
    ("KATAKANA", 0x30a0, 0x30ff),
    ("CJKUNIFIEDIDEOGRAPHSEXTENSIONA", 0x3400, 0x4dbf),
    ("CJKUNIFIEDIDEOGRAPHS", 0x4e00, 0x9fff),
    ("HANGULSYLLABLES", 0xac00, 0xd7af),
    ("HALFWIDTHANDFULLWIDTHFORMS", 0xff00, 0xffef),
];

/// `\d` and the like, by their letter.
pub(super) fn predefined(letter: char, flags: Flags) -> Option<&'static str> {
    Some(match (letter, flags.unicode_character_class) {
        ('d', false) => "0-9",
        ('d', true) => r"\p{Nd}",
        ('s', false) => r"\x20\t-\r",
        ('s', true) => r"\p{White_Space}",
        ('w', false) => "0-9A-Z_a-z",
        ('w', true) => WORD,
        ('h', _) => r"\t\p{Zs}\x{180e}",
        ('v', _) => r"\n-\r\x{85}\x{2028}\x{2029}",
        _ => return None,
    })
}

/// `\p{name}`.
pub(super) fn property(name: &str, flags: Flags) -> Result<String, String> {
    if let Some((key, value)) = name.split_once('=') {
        return match key.to_ascii_lowercase().as_str() {
            "blk" | "block" => block(value),
            "gc" | "general_category" => Ok(category(value, flags)),
            _ => Ok(format!(r"\p{{{name}}}")),
        };
    }
    if let Some(name) = name.strip_prefix("In") {
        return block(name);
    }
    let (name, is_unicode) = match name.strip_prefix("Is") {
        Some(name) => (name, true),
        None => (name, flags.unicode_character_class),
    };
    let members = unicode(name, flags).filter(|_| is_unicode);
    Ok(members.map_or_else(|| category(name, flags), str::to_owned))
}

fn block(name: &str) -> Result<String, String> {
    let plain = name.replace([' ', '_', '-'], "").to_ascii_uppercase();
    match BLOCKS.iter().find(|(known, ..)| *known == plain) {
        Some((_, first, last)) => Ok(format!(r"\x{{{first:x}}}-\x{{{last:x}}}")),
        None => Err(format!(
            r"the block {name} is not known: name a script, as in \p{{IsLatin}}, or a range of codes"
        )),
    }
}

/// The properties of Unicode, and the classes of POSIX for all of it.
fn unicode(name: &str, flags: Flags) -> Option<&'static str> {
    Some(match name.replace('_', "").to_ascii_uppercase().as_str() {
        "LOWER" | "LOWERCASE" | "UPPER" | "UPPERCASE" | "TITLECASE" if flags.case_insensitive => {
            CASED
        }
        "LOWER" | "LOWERCASE" => r"\p{Lowercase}",
        "UPPER" | "UPPERCASE" => r"\p{Uppercase}",
        "TITLECASE" => r"\p{Lt}",
        "ALPHA" | "ALPHABETIC" => r"\p{Alphabetic}",
        "ALNUM" => r"\p{Alphabetic}\p{Nd}",
        "DIGIT" => r"\p{Nd}",
        "XDIGIT" | "HEXDIGIT" => r"\p{Nd}\p{Hex_Digit}",
        "PUNCT" | "PUNCTUATION" => r"\p{P}",
        "CNTRL" | "CONTROL" => r"\p{Cc}",
        "SPACE" | "WHITESPACE" => r"\p{White_Space}",
        "BLANK" => r"\t\p{Zs}",
        "GRAPH" => r"[^\p{Z}\p{Cc}\p{Cn}]",
        "PRINT" => r"[^\p{Zl}\p{Zp}\p{Cc}\p{Cn}]",
        "WORD" => WORD,
        _ => return None,
    })
}

/// The classes of POSIX for ASCII, and those of `java.lang.Character`. Categories and scripts have the same names in both
/// dialects.
fn category(name: &str, flags: Flags) -> String {
    let members = match name {
        "Lu" | "Ll" | "Lt" if flags.case_insensitive => r"\p{Lu}\p{Ll}\p{Lt}",
        "Lower" | "Upper" if flags.case_insensitive => "A-Za-z",
        "javaLowerCase" | "javaUpperCase" | "javaTitleCase" if flags.case_insensitive => CASED,
        "LC" => r"\p{Lu}\p{Ll}\p{Lt}",
        "LD" | "javaLetterOrDigit" => r"\p{L}\p{Nd}",
        "L1" => r"\x00-\xff",
        "all" => r"\p{Any}",
        "ASCII" => r"\x00-\x7f",
        "Alnum" => "0-9A-Za-z",
        "Alpha" => "A-Za-z",
        "Blank" => r"\x20\t",
        "Cntrl" => r"\x00-\x1f\x7f",
        "Digit" => "0-9",
        "Graph" => r"\x21-\x7e",
        "Lower" => "a-z",
        "Print" => r"\x20-\x7e",
        "Punct" => "[:punct:]",
        "Space" => r"\x20\t-\r",
        "Upper" => "A-Z",
        "XDigit" => "0-9A-Fa-f",
        "javaAlphabetic" => r"\p{Alphabetic}",
        "javaDefined" => r"\P{Cn}",
        "javaDigit" => r"\p{Nd}",
        "javaIdentifierIgnorable" => IGNORABLE,
        "javaIdeographic" => r"\p{Ideographic}",
        "javaISOControl" => r"\p{Cc}",
        "javaJavaIdentifierStart" => r"\p{L}\p{Nl}\p{Sc}\p{Pc}",
        "javaJavaIdentifierPart" => {
            return format!(r"\p{{L}}\p{{Nl}}\p{{Sc}}\p{{Pc}}\p{{Nd}}\p{{Mc}}\p{{Mn}}{IGNORABLE}");
        }
        "javaLetter" => r"\p{L}",
        "javaLowerCase" => r"\p{Lowercase}",
        "javaMirrored" => r"\p{Bidi_Mirrored}",
        "javaSpaceChar" => r"\p{Z}",
        "javaTitleCase" => r"\p{Lt}",
        "javaUnicodeIdentifierStart" => r"\p{ID_Start}\x{2e2f}",
        "javaUnicodeIdentifierPart" => return format!(r"\p{{ID_Continue}}\x{{2e2f}}{IGNORABLE}"),
        "javaUpperCase" => r"\p{Uppercase}",
        "javaWhitespace" => r"\t-\r\x1c-\x1f[\p{Z}--[\xa0\x{2007}\x{202f}]]",
        _ => return format!(r"\p{{{name}}}"),
    };
    members.to_owned()
}
