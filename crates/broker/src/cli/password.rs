//! Reads a password from standard input: the first line, or from a terminal without showing it.

use std::io::{self, BufRead, IsTerminal, Read, stdin};

use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcsetattr};

/// Longer ones are a mistake, such as a wrong file, bytes.
const MAX: u64 = 1024;

/// The password for `user`. The error says what is wrong.
pub(super) fn read(user: &str) -> Result<String, String> {
    let failed = |error: io::Error| format!("cannot read the password: {error}");
    let password = match stdin().is_terminal() {
        true => {
            let first = prompt(&format!("Password for {user}: ")).map_err(failed)?;
            if first != prompt("The same again: ").map_err(failed)? {
                return Err("the passwords differ; nothing is changed".to_owned());
            }
            first
        }
        false => {
            let mut line = Vec::new();
            let mut input = stdin().lock().take(MAX + 1);
            input.read_until(b'\n', &mut line).map_err(failed)?;
            line
        }
    };
    clean(&password)
}

/// The password in a line, which an editor may have saved with a byte-order mark and CRLF.
fn clean(line: &[u8]) -> Result<String, String> {
    if line.len() as u64 > MAX {
        return Err(format!("a password can have {MAX} bytes"));
    }
    let text = std::str::from_utf8(line).map_err(|_| "the password is not UTF-8")?;
    let text = text
        .trim_start_matches('\u{feff}')
        .trim_end_matches(['\r', '\n']);
    match text {
        "" => Err("the password is empty; give it on standard input".to_owned()),
        text => Ok(text.to_owned()),
    }
}

/// The terminal without echo. It is restored at the end.
struct Silent(Termios);

impl Silent {
    fn new() -> io::Result<Self> {
        let before = tcgetattr(stdin())?;
        let mut silent = before.clone();
        // Ctrl-C comes as a character, or the terminal would stay silent after it.
        silent.local_modes -= LocalModes::ECHO | LocalModes::ICANON | LocalModes::ISIG;
        tcsetattr(stdin(), OptionalActions::Flush, &silent)?;
        Ok(Self(before))
    }
}

impl Drop for Silent {
    fn drop(&mut self) {
        let _ = tcsetattr(stdin(), OptionalActions::Now, &self.0);
        eprintln!();
    }
}

fn prompt(text: &str) -> io::Result<Vec<u8>> {
    const CTRL_C: u8 = 3;
    const CTRL_D: u8 = 4;
    const BACKSPACES: [u8; 2] = [8, 127];
    let _silent = Silent::new()?;
    eprint!("{text}");
    let mut line = Vec::new();
    for byte in stdin().lock().bytes() {
        match byte? {
            b'\n' | b'\r' | CTRL_D => break,
            CTRL_C => return Err(io::Error::other("interrupted")),
            byte if BACKSPACES.contains(&byte) => {
                // A character has one byte that does not continue another.
                while line.pop().is_some_and(|byte| byte & 0xc0 == 0x80) {}
            }
            byte => line.push(byte),
        }
    }
    Ok(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_read_as_people_save_them() {
        for line in ["se cret\n", "se cret", "\u{feff}se cret\r\n"] {
            assert_eq!(clean(line.as_bytes()).as_deref(), Ok("se cret"));
        }
        for bad in [&b"\r\n"[..], b"", b"\xff", &[b'a'; 1025]] {
            assert!(clean(bad).is_err());
        }
    }
}
