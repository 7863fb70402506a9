//! Limits the work for the certificates of one peer, which anybody can send.

use super::refusal::Reason;

/// What is left. A usual chain takes three signatures, and no steps or comparisons.
#[derive(Debug)]
pub(super) struct Budget {
    signatures: usize,
    steps: usize,
    comparisons: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            signatures: 100,
            steps: 1_000,
            comparisons: 250_000,
        }
    }
}

impl Budget {
    /// Pay for the verification of a signature.
    pub(super) fn signature(&mut self) -> Result<(), Reason> {
        spend(&mut self.signatures)
    }

    /// Pay for trying a certificate as the issuer of another.
    pub(super) fn step(&mut self) -> Result<(), Reason> {
        spend(&mut self.steps)
    }

    /// Pay for the comparison of a name with a name constraint.
    pub(super) fn comparison(&mut self) -> Result<(), Reason> {
        spend(&mut self.comparisons)
    }
}

fn spend(left: &mut usize) -> Result<(), Reason> {
    *left = left.checked_sub(1).ok_or(Reason::TooMuchWork)?;
    Ok(())
}
