//! What a member of a cluster knows about its membership, for `/readyz` and for the other parts of the broker.

use std::sync::Mutex;

use arc_swap::ArcSwap;
use ottla_metadata::image::FeaturesImage;
use ottla_storage::lock::lock;

use super::lifecycle::Phase;

/// This broker's standing in its cluster, shared between threads.
#[derive(Debug)]
pub(super) struct MemberStatus {
    membership: Mutex<Membership>,
    /// The finalized features, as far as the metadata has been read.
    pub(super) features: ArcSwap<FeaturesImage>,
}

#[derive(Debug)]
struct Membership {
    phase: Phase,
    is_fenced: bool,
    /// The voter of this node gets no metadata, and that of the active controller has this broker as fenced.
    is_left_behind: bool,
    /// Why the metadata cannot be read.
    observer_fault: Option<String>,
    /// Why the controller cannot be reached, or refuses this broker.
    controller_fault: Option<String>,
}

impl Default for MemberStatus {
    fn default() -> Self {
        Self {
            membership: Mutex::new(Membership {
                phase: Phase::Starting,
                is_fenced: true,
                is_left_behind: false,
                observer_fault: None,
                controller_fault: None,
            }),
            features: ArcSwap::default(),
        }
    }
}

impl Membership {
    fn fault(&self) -> Option<&str> {
        let faults = [&self.controller_fault, &self.observer_fault];
        faults.into_iter().flatten().next().map(String::as_str)
    }
}

impl MemberStatus {
    /// Set the state of the broker as the controller sees it.
    pub(super) fn set_phase(&self, phase: Phase, is_fenced: bool) {
        let mut membership = lock(&self.membership);
        membership.phase = phase;
        membership.is_fenced = is_fenced;
    }

    /// Set whether the others have fenced this broker because its voter gets no metadata. It sends no heartbeats then, so
    /// no answer tells it that.
    pub(super) fn set_left_behind(&self, is_left_behind: bool) {
        lock(&self.membership).is_left_behind = is_left_behind;
    }

    /// Set why the metadata cannot be read; `None` if it can.
    pub(super) fn set_observer_fault(&self, fault: Option<String>) {
        lock(&self.membership).observer_fault = fault;
    }

    /// Whether the metadata cannot be read.
    pub(super) fn has_observer_fault(&self) -> bool {
        lock(&self.membership).observer_fault.is_some()
    }

    /// Set why the controller does not answer this broker or refuses it; `None` if it does neither. True if that is new.
    pub(super) fn set_controller_fault(&self, fault: Option<String>) -> bool {
        let membership = &mut *lock(&self.membership);
        std::mem::replace(&mut membership.controller_fault, fault) != membership.controller_fault
    }

    /// Whether this broker takes part in the cluster, and if not, why. One that runs goes on without controllers, so their
    /// absence is only [`Self::warning`].
    pub(super) fn verdict(&self) -> Result<(), String> {
        let membership = lock(&self.membership);
        let state = match membership.phase {
            Phase::Running if membership.is_left_behind => {
                let reason = "the controller has fenced this broker, because the voter of this node gets no metadata";
                return Err(reason.to_owned());
            }
            Phase::Running if !membership.is_fenced => return Ok(()),
            Phase::Running => "the controller has fenced this broker",
            Phase::Starting => "the broker has not caught up with the cluster metadata",
            Phase::Recovery => "the broker has caught up and opens its logs, but is still fenced",
            Phase::PendingControlledShutdown | Phase::ShuttingDown => {
                "the broker is leaving the cluster"
            }
        };
        Err(match membership.fault() {
            Some(fault) => format!("{state}: {fault}"),
            None => state.to_owned(),
        })
    }

    /// Why a broker that runs does not hear from the controllers.
    pub(super) fn warning(&self) -> Result<(), String> {
        let membership = lock(&self.membership);
        match membership.fault() {
            Some(fault) => Err(fault.to_owned()),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_for_being_out_is_named() {
        let status = MemberStatus::default();
        status.set_observer_fault(Some("no controller".to_owned()));
        let reason = status.verdict().unwrap_err();
        assert!(reason.ends_with("metadata: no controller"), "{reason}");
        status.set_observer_fault(None);
        status.set_phase(Phase::Running, false);
        assert_eq!((status.verdict(), status.warning()), (Ok(()), Ok(())));
        assert!(status.set_controller_fault(Some("refused".to_owned())));
        assert!(!status.set_controller_fault(Some("refused".to_owned())));
        assert_eq!(status.verdict(), Ok(()));
        assert_eq!(status.warning().unwrap_err(), "refused");
        status.set_left_behind(true);
        assert!(status.verdict().unwrap_err().contains("gets no metadata"));
        status.set_left_behind(false);
        status.set_phase(Phase::Running, true);
        assert!(status.verdict().unwrap_err().contains("has fenced"));
    }
}
