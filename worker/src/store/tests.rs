//! Tests that the file has every change, also after a crash, a restart or an upgrade.

use super::*;
use swarm_model::Id;

fn id(n: u16) -> EndpointId {
    let [a, b] = n.to_be_bytes();
    Id::from_random([a, b, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1])
}

fn started(path: &std::path::Path) -> (Arc<Store>, CancellationToken, tokio::task::JoinHandle<()>) {
    let (store, stop) = (Arc::new(Store::load(path.into()).unwrap()), CancellationToken::new());
    let writer = tokio::spawn(store.clone().write_changes(stop.clone()));
    (store, stop, writer)
}

#[tokio::test]
async fn saved_changes_survive_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("sandboxes");
    let (store, _stop, _writer) = started(&path);
    for n in 0..200 {
        let ((), change) = store.change(|c| assert!(c.releasing.insert(id(n))));
        // Load the file while the writer continues: this shows what a crash at this moment would leave.
        if n % 3 == 0 {
            store.saved(change).await.unwrap();
            let seen = Store::load(path.clone()).unwrap();
            assert!(seen.read(|c| (0..=n).all(|m| c.releasing.contains(&id(m)))), "{n}");
        }
    }
}

/// What a release reads that knows no records.
fn without_records(path: &std::path::Path) -> Contents {
    decode(&TwoSlots::load(path.into()).unwrap().1.unwrap()).unwrap()
}

#[tokio::test]
async fn stop_leaves_everything_to_a_release_without_records() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("sandboxes");
    let (store, stop, writer) = started(&path);
    let fill = |c: &mut Contents| c.releasing.extend((0..1_000).map(id));
    store.saved(store.change(fill).1).await.unwrap();
    store.saved(store.change(|c| c.releasing.pop_last()).1).await.unwrap();
    assert_eq!(without_records(&path).releasing.len(), 1_000, "the change was not added as a record");
    store.change(|c| c.releasing.pop_last());
    stop.cancel();
    writer.await.unwrap();
    assert_eq!(without_records(&path).releasing.len(), 998);
    assert!(store.read(|c| *c == without_records(&path)));
}

#[tokio::test]
async fn restart_after_a_crash_leaves_no_records() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("sandboxes");
    let (store, _stop, writer) = started(&path);
    store.saved(store.change(|c| c.releasing.extend((0..1_000).map(id))).1).await.unwrap();
    store.saved(store.change(|c| c.releasing.pop_last()).1).await.unwrap();
    writer.abort();
    assert!(writer.await.is_err());
    let (_store, _stop, _writer) = started(&path);
    let written = async {
        while without_records(&path).releasing.len() != 999 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), written).await.unwrap();
}

/// An earlier release wrote the file on a host with a local network and a published port.
#[test]
fn file_of_an_earlier_release_is_read_whole() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("sandboxes");
    std::fs::write(&path, include_bytes!("released/sandboxes")).unwrap();
    let web = Store::load(path.clone()).unwrap().find("web", Purpose::Show).unwrap();
    assert_eq!(web.links.iter().map(|link| &link.reference).collect::<Vec<_>>(), ["shop", "ingress"]);
    assert_eq!(web.links[1].ports.len(), 1);
    let held: serde_json::Value = serde_json::from_slice(&TwoSlots::load(path).unwrap().1.unwrap()).unwrap();
    let mut again = serde_json::to_value(decode(held.to_string().as_bytes()).unwrap()).unwrap();
    // These two parts differ on purpose.
    again["sandboxes"][web.id.as_str()]["command"] = serde_json::json!(web.command);
    again.as_object_mut().unwrap().remove("lacks_commands");
    assert_eq!(again, held, "a part was not read, or an earlier release could not read it any more");
}

/// Commands may have passwords among their arguments.
#[tokio::test]
async fn commands_of_an_earlier_release_are_removed_from_the_disk() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("sandboxes");
    std::fs::write(&path, include_bytes!("released/sandboxes")).unwrap();
    let former = std::fs::File::open(&path).unwrap();
    let (store, stop, writer) = started(&path);
    assert_eq!(store.find("web", Purpose::Show).unwrap().command, ["sleep", "3600"]);
    stop.cancel();
    writer.await.unwrap();
    for mut file in [former, std::fs::File::open(&path).unwrap()] {
        let mut bytes = Vec::new();
        io::Read::read_to_end(&mut file, &mut bytes).unwrap();
        assert!(!bytes.windows(5).any(|text| text == b"sleep"), "a command is on the disk");
    }
    assert!(Store::load(path).unwrap().find("web", Purpose::Show).unwrap().command.is_empty());
}

#[tokio::test]
async fn failed_write_is_an_error_and_the_next_one_may_work() {
    let dir = tempfile::tempdir().unwrap();
    let directory = dir.path().join("worker");
    let (store, _stop, _writer) = started(&directory.join("sandboxes"));
    let ((), change) = store.change(|c| assert!(c.releasing.insert(id(1))));
    let error = store.saved(change).await.unwrap_err();
    assert!(error.to_string().contains("could not write"), "{error}");
    std::fs::create_dir(&directory).unwrap();
    let ((), change) = store.change(|c| assert!(c.releasing.insert(id(2))));
    store.saved(change).await.unwrap();
}

#[test]
fn file_of_the_first_releases_is_imported_once() {
    let dir = tempfile::tempdir().unwrap();
    let (path, former) = (dir.path().join("sandboxes"), dir.path().join("sandboxes.json"));
    let contents = Contents { releasing: [id(7)].into(), ..Contents::default() };
    std::fs::write(&former, serde_json::to_vec(&contents).unwrap()).unwrap();
    for _ in 0..2 {
        assert!(Store::load(path.clone()).unwrap().read(|c| *c == contents));
        assert!(!former.exists());
    }
}

#[test]
fn unreadable_file_is_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("sandboxes");
    std::fs::write(dir.path().join("sandboxes.new"), b"{\"ver").unwrap();
    assert!(Store::load(path.clone()).is_ok());
    std::fs::write(&path, b"garbage").unwrap();
    let error = Store::load(path.clone()).err().unwrap().to_string();
    assert!(error.contains("sandboxes"), "{error}");
    for wrong in ["{\"version\":1,\"sandb", "{\"version\":9,\"sandboxes\":{},\"releasing\":[]}"] {
        TwoSlots::new(path.clone()).write(wrong.as_bytes()).unwrap();
        assert!(Store::load(path.clone()).is_err());
    }
}
