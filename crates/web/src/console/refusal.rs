//! Why the console has not carried out a command.

/// The reason, which the console user is shown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    /// The command could delete records. The form then asks for a confirmation.
    #[error("{0}")]
    Unconfirmed(String),
    /// Any other reason.
    #[error("{0}")]
    Other(String),
}

impl Refusal {
    /// The same with at most `max` bytes of text.
    pub(super) fn shortened(mut self, max: usize) -> Self {
        let (Self::Unconfirmed(text) | Self::Other(text)) = &mut self;
        *text = text[..text.floor_char_boundary(max)].to_owned();
        self
    }
}

impl From<String> for Refusal {
    fn from(reason: String) -> Self {
        Self::Other(reason)
    }
}

impl From<&str> for Refusal {
    fn from(reason: &str) -> Self {
        Self::Other(reason.to_owned())
    }
}
