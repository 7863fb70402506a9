//! Which backups `--keep` removes from a store, and which of their files.

use std::sync::Arc;

use ottla_protocol::ids::BrokerId;
use ottla_storage::MetaProperties;
use ottla_tiering::backup::{self, Pruned};
use uuid::Uuid;

use crate::world::World;

const FOLDER: &str = "p/_ottla/c-1/";

/// Upload a backup of the disk `disk`, with a large file of its own.
fn upload(world: &World, second: u8, disk: u128) -> String {
    let dir = tempfile::tempdir().unwrap();
    let meta = MetaProperties {
        cluster_id: "c".into(),
        node_id: BrokerId(1),
        directory_id: Some(Uuid::from_u128(disk << 64)),
    };
    std::fs::write(dir.path().join("first"), [second]).unwrap();
    std::fs::write(dir.path().join("meta.properties"), meta.format()).unwrap();
    std::fs::write(dir.path().join("segment"), vec![second; 300_000]).unwrap();
    let name = format!("2026-01-01T00-00-{second:02}Z");
    backup::upload(world, dir.path(), (FOLDER, &name), &mut |_| {})
        .unwrap()
        .0
}

fn is_whole(world: &World, key: &str) -> bool {
    backup::download(
        world,
        key,
        tempfile::tempdir().unwrap().path(),
        &mut |_, _| {},
    )
    .is_ok()
}

fn prune(world: &World, new: &str, keep: usize) -> Pruned {
    backup::prune_after(world, FOLDER, new, keep).unwrap()
}

fn lose_segment(world: &World, second: u8) {
    (world.outside().objects).retain(|_, bytes| **bytes != vec![second; 300_000]);
}

#[test]
fn backups_of_a_lost_disk_renamed_ones_and_the_new_one_stay_whole() {
    let world = &World::default();
    let mut kept = vec![upload(world, 1, 1)];
    for (second, name) in [
        (2, "audit"),
        (3, "2026-01-01T00-00-03Z-audit"),
        (4, "audit-2026-01-01T00-00-04Z"),
    ] {
        let key = upload(world, second, 2);
        let index = world.outside().objects.remove(&key).unwrap();
        kept.push(format!("{FOLDER}{name}"));
        world
            .outside()
            .objects
            .insert(format!("{FOLDER}{name}"), index);
    }
    // The clock was set back.
    let (later, new) = (upload(world, 9, 2), upload(world, 5, 2));
    assert_eq!(prune(world, &new, 1).removed, [later]);
    kept.push(new);
    assert!(kept.iter().all(|key| is_whole(world, key)));
    assert_eq!(world.outside().objects.len(), 3 * kept.len());
}

#[test]
fn an_incomplete_backup_neither_counts_nor_replaces_another() {
    let world = &World::default();
    let [first, _, _, new] = [1, 2, 3, 4].map(|second| upload(world, second, 1));
    lose_segment(world, 3);
    assert_eq!(prune(world, &new, 2).removed, [first]);
    lose_segment(world, 4);
    let before = world.outside().objects.clone();
    assert!(backup::prune_after(world, FOLDER, &new, 1).is_err());
    assert_eq!(world.outside().objects, before);
}

#[test]
fn all_files_stay_while_an_index_cannot_be_read() {
    let world = &World::default();
    let [first, damaged, new] = [1, 2, 3].map(|second| upload(world, second, 1));
    let put = |key: &str, bytes: &[u8]| {
        world
            .outside()
            .objects
            .insert(key.into(), Arc::new(bytes.into()))
    };
    put(&format!("{FOLDER}README"), b"no index");
    let index = put(&damaged, b"{").unwrap();
    let pruned = prune(world, &new, 1);
    assert_eq!((pruned.removed, pruned.unreadable.len()), (vec![first], 1));
    put(&damaged, &index);
    assert!(is_whole(world, &damaged));
    assert_eq!(prune(world, &new, 1).removed, [damaged]);
    assert_eq!(world.outside().objects.len(), 4);
}
