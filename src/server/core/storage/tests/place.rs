//! A data directory that is deleted or replaced under a running node.

use super::*;

/// Waits until the log has failed without anybody writing; why.
fn fails_by_itself(log: &LogStore) -> StorageError {
    let deadline = std::time::Instant::now() + Duration::from_secs(10);
    while std::time::Instant::now() < deadline {
        if let Some(error) = log.failure() {
            return error;
        }
        std::thread::yield_now();
    }
    panic!("nobody noticed")
}

#[test]
fn nothing_is_acknowledged_once_the_directory_is_gone() {
    let parent = tempfile::tempdir().unwrap();
    let (dir, aside) = (parent.path().join("data"), parent.path().join("aside"));
    let storage = open_healthy(&dir);
    append(&storage.log, vec![entry(0, 10)]);
    fs::rename(&dir, &aside).unwrap();
    let (sender, receiver) = mpsc::channel();
    storage.log.append(vec![entry(1, 10)], Box::new(move |done| sender.send(done).unwrap()));
    let refused = receiver.recv().unwrap();
    assert!(matches!(refused, Err(StorageError::Gone { .. })), "{refused:?}");
    drop(storage);

    // Put back, it is whole.
    fs::rename(&aside, &dir).unwrap();
    assert_eq!(entries(&open_healthy(&dir).log)[0], entry(0, 10));
}

#[test]
fn an_idle_node_notices_that_another_directory_is_in_the_place_and_leaves_it_alone() {
    let parent = tempfile::tempdir().unwrap();
    let (dir, other) = (parent.path().join("data"), parent.path().join("other"));
    let storage = open_healthy(&dir);
    append(&storage.log, (0..5).map(|index| entry(index, 10)).collect());
    drop(open_healthy(&other));
    fs::rename(&dir, parent.path().join("aside")).unwrap();
    fs::rename(&other, &dir).unwrap();
    let why = fails_by_itself(&storage.log);
    assert!(matches!(why, StorageError::Gone { .. }), "{why}");
    drop(storage);
    // Votes and marks of the other node would be found here.
    assert_eq!(open_healthy(&dir).log.state().last, None);
}
