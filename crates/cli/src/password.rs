//! Reads a password from standard input: the first line, or from a terminal without showing it.

use std::fs::File;
use std::io::{self, BufRead, IsTerminal, Read, stdin};

use nix::sys::signal::{SigSet, Signal};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

/// Longer ones are a mistake, such as a wrong file, bytes.
const MAX: u64 = 1024;
const STDIN: &str = "/dev/stdin";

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
    let text = ottla_text::trim_bom(text).trim_end_matches(['\r', '\n']);
    match text {
        "" => Err("the password is empty; give it on standard input".to_owned()),
        text => Ok(text.to_owned()),
    }
}

/// Read a line from the terminal without showing it. rpassword reads and edits the line.
fn prompt(text: &str) -> io::Result<Vec<u8>> {
    // rpassword turns the echo off only after its prompt, so what a script types at once would be shown.
    let before = tcgetattr(stdin())?;
    let mut silent = before.clone();
    silent.local_modes -= LocalModes::ECHO | LocalModes::ICANON | LocalModes::ISIG;
    // On Ctrl-C it raises SIGINT, which must not end the process before the echo is back. It returns an error as well.
    let interrupt = SigSet::from(Signal::SIGINT);
    interrupt.thread_block()?;
    tcsetattr(stdin(), OptionalActions::Flush, &silent)?;
    eprint!("{text}");
    let config = rpassword::ConfigBuilder::new().output_discard();
    // After `su`, the terminal can only be opened as `/dev/tty`, which is the default.
    let config = match File::open(STDIN) {
        Ok(_) => config.input_file_path(STDIN),
        Err(_) => config,
    };
    let line = rpassword::read_password_with_config(config.build());
    tcsetattr(stdin(), OptionalActions::Now, &before)?;
    eprintln!();
    let line = line?;
    interrupt.thread_unblock()?;
    Ok(line.into_bytes())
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
