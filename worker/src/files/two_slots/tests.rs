//! Tests that interrupted writes lose nothing that was there before.

use super::*;

fn contents(n: usize) -> Vec<u8> {
    format!("contents {n}").repeat(1 + n % 7).into_bytes()
}

#[test]
fn an_interrupted_write_leaves_the_old_or_the_new_contents() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    let mut file = TwoSlots::load(path.clone()).unwrap().0;
    file.write(&contents(0)).unwrap();
    for n in 1..6 {
        let before = std::fs::read(&path).unwrap();
        file.write(&contents(n)).unwrap();
        let after = std::fs::read(&path).unwrap();
        assert_eq!(before.len(), after.len());
        // After a crash, any part of the write may be on disk. This test leaves its first or its last bytes, and cuts where slots have their
        // data: at the beginning of a block.
        for cut in (0..=after.len()).filter(|cut| cut % BLOCK < 300) {
            for torn in [[&after[..cut], &before[cut..]].concat(), [&before[..cut], &after[cut..]].concat()] {
                std::fs::write(&path, &torn).unwrap();
                let seen = TwoSlots::load(path.clone()).unwrap().1.unwrap();
                assert!(
                    seen == contents(n) || seen == contents(n - 1),
                    "contents {n}: lost after a cut at byte {cut}"
                );
            }
        }
        std::fs::write(&path, &after).unwrap();
        assert_eq!(TwoSlots::load(path.clone()).unwrap().1.unwrap(), contents(n));
    }
}

#[test]
fn a_loaded_file_can_grow_and_is_created_again_if_missing() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    for length in [0, 10, 5_000, 5_001, 100_000, 3] {
        let (mut file, _) = TwoSlots::load(path.clone()).unwrap();
        for round in 0..3u8 {
            file.write(&vec![round; length]).unwrap();
            assert_eq!(TwoSlots::load(path.clone()).unwrap().1.unwrap(), vec![round; length]);
        }
    }
    let (mut file, _) = TwoSlots::load(path.clone()).unwrap();
    std::fs::remove_file(&path).unwrap();
    assert!(TwoSlots::load(path.clone()).unwrap().1.is_none());
    file.write(b"again").unwrap();
    assert_eq!(TwoSlots::load(path).unwrap().1.unwrap(), b"again");
}

/// The records that a file would have after a crash at this moment.
fn records(path: &Path) -> Vec<Vec<u8>> {
    TwoSlots::load_with_records(path.to_owned()).unwrap().1.unwrap().records
}

#[test]
fn an_interrupted_record_leaves_the_earlier_ones() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    let mut file = TwoSlots::new(path.clone());
    file.write(&[7; 6 * BLOCK]).unwrap();
    // The second record takes two blocks.
    let all = [contents(1), vec![1; BLOCK], contents(2)];
    for n in 0..all.len() {
        let before = std::fs::read(&path).unwrap();
        assert!(file.add_record(|| Ok(all[n].clone())).unwrap());
        let after = std::fs::read(&path).unwrap();
        // In a record's length, checksum and bytes, and between them.
        for cut in (0..=after.len()).filter(|cut| [0, 5, 8, 20, 40, 45].contains(&(cut % BLOCK))) {
            for torn in [[&after[..cut], &before[cut..]].concat(), [&before[..cut], &after[cut..]].concat()] {
                std::fs::write(&path, &torn).unwrap();
                let seen = records(&path);
                assert!(seen == all[..n] || seen == all[..=n], "record {n}: lost after a cut at byte {cut}");
            }
        }
        std::fs::write(&path, &after).unwrap();
        assert_eq!(records(&path), all[..=n]);
    }
    // A restarted daemon continues after the last record.
    let (mut file, _) = TwoSlots::load_with_records(path.clone()).unwrap();
    assert!(file.has_records() && file.add_record(|| Ok(contents(3))).unwrap());
    assert_eq!(records(&path), [all.as_slice(), &[contents(3)]].concat());
}

#[test]
fn records_belong_to_one_version_of_the_contents() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    let mut file = TwoSlots::new(path.clone());
    assert!(!file.add_record(|| panic!("there are no contents")).unwrap());
    for n in 0..6 {
        // The same contents again, so that only the number differs.
        file.write(&[7; 5 * BLOCK]).unwrap();
        assert!(records(&path).is_empty() && !file.has_records(), "records of other contents were read");
        for record in 0..2 {
            assert!(file.add_record(|| Ok(contents(n + record))).unwrap());
        }
        assert_eq!(records(&path), [contents(n), contents(n + 1)]);
    }
}

#[test]
fn a_record_without_room_or_after_an_error_needs_the_contents() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    let mut file = TwoSlots::new(path.clone());
    file.write(&[7; 3 * BLOCK]).unwrap();
    let added = (0..10).take_while(|_| file.add_record(|| Ok(vec![1])).unwrap()).count();
    assert!((1..10).contains(&added), "{added} records");
    assert_eq!(records(&path).len(), added);
    assert!(!file.add_record(|| panic!("the last one had no room")).unwrap());
    file.write(&[7; 3 * BLOCK]).unwrap();
    assert!(file.add_record(|| Err(io::ErrorKind::Other.into())).is_err());
    assert!(!file.add_record(|| panic!("the last one has failed")).unwrap());
    file.write(&[7; 3 * BLOCK]).unwrap();
    std::fs::remove_file(&path).unwrap();
    assert!(!file.add_record(|| Ok(vec![1])).unwrap());
}

#[test]
fn damaged_files_are_reported_and_can_be_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    for wrong in [&b""[..], b"garbage", &[0; 10_000]] {
        std::fs::write(&path, wrong).unwrap();
        assert!(TwoSlots::load(path.clone()).is_err());
    }
    TwoSlots::new(path.clone()).write(b"good").unwrap();
    assert_eq!(TwoSlots::load(path).unwrap().1.unwrap(), b"good");
}
