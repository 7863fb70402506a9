//! New ids for topics, directories and clusters (`Uuid.randomUuid`).

use uuid::Uuid;

/// A random (version 4) id. Ids that start with `-` are skipped, because Kafka's tools take them for an option. The
/// first hundred ids are reserved, but none of them is a version 4 id.
pub fn new_id() -> Uuid {
    loop {
        let id = Uuid::new_v4();
        // The first base64 character encodes the upper six bits; `-` stands for 62.
        if id.as_bytes()[0] >> 2 != 62 {
            return id;
        }
    }
}
