//! Decides what one pass of this broker copies. No I/O.

/// Why a pass runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Occasion {
    /// The first pass, or one after a pass that has not reached the source. The partitions may not have been compared
    /// with the source's yet, so the source's offsets could mean other records here.
    FirstContact,
    /// A pass after one that has reached the source.
    Regular,
    /// The last pass for the topics that are being promoted.
    Promotion,
}

/// What a pass does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Steps {
    /// Copy the offsets of the groups that this broker coordinates.
    pub(super) copies_groups: bool,
    /// Copy new partitions and changed configs to the mirrors that exist.
    pub(super) updates_topics: bool,
    /// Start mirrors of the source's new topics.
    pub(super) creates_topics: bool,
}

impl Steps {
    /// `has_lowest_id` is about the running brokers. `selects_topics` is whether the settings of the source name topics
    /// that are mirrored without a command.
    pub(super) fn for_occasion(
        occasion: Occasion,
        has_lowest_id: bool,
        selects_topics: bool,
    ) -> Self {
        Self {
            copies_groups: occasion != Occasion::FirstContact,
            updates_topics: has_lowest_id,
            creates_topics: has_lowest_id && selects_topics && occasion != Occasion::Promotion,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Occasion::{FirstContact, Promotion, Regular};
    use super::*;

    const OCCASIONS: [Occasion; 3] = [FirstContact, Regular, Promotion];

    #[test]
    fn each_broker_copies_groups_once_the_source_was_reached() {
        for has_lowest_id in [false, true] {
            let copies =
                OCCASIONS.map(|it| Steps::for_occasion(it, has_lowest_id, true).copies_groups);
            assert_eq!(copies, [false, true, true]);
        }
    }

    #[test]
    fn only_the_broker_with_the_lowest_id_changes_topics() {
        for occasion in OCCASIONS {
            let other = Steps::for_occasion(occasion, false, true);
            assert!(!other.updates_topics && !other.creates_topics);
            assert!(Steps::for_occasion(occasion, true, false).updates_topics);
        }
    }

    #[test]
    fn selected_topics_are_created_except_in_a_promotion() {
        let creates =
            |selects| OCCASIONS.map(|it| Steps::for_occasion(it, true, selects).creates_topics);
        assert_eq!(creates(true), [true, true, false]);
        assert_eq!(creates(false), [false; 3]);
    }
}
