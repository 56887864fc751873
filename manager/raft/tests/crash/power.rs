//! Cuts the power or fills the disk, on ext4 images.

use std::fs;
use std::time::Duration;

use crate::disk::{Mount, copy_image, make_image, need_root};
use crate::kill::count;
use crate::model::{Model, read_log};
use crate::rig::{Random, WriterProcess, rounds, seeded_random};

const IMAGE_BYTES: u64 = 96 << 20;

/// Runs a child process on a new image, cuts the power, and checks the log.
fn cut_power(random: &mut Random, (child, wrapper): (&str, &[&str])) -> Result<Model, String> {
    // Each round has its own directory and images, because a loop device may still exist for a moment after unmounting.
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let (image, copy) = (home.join("disk.img"), home.join("copy.img"));
    make_image(&image, IMAGE_BYTES);
    let mut model = Model::default();
    {
        let live = Mount::new(&image, home.join("live"));
        let dir = live.dir.join("log");
        let mut writer_process = match wrapper {
            [] => WriterProcess::start(child, &dir, random.next()),
            wrapper => WriterProcess::start_under(wrapper, child, &dir, random.next()),
        };
        writer_process.wait_for("open");
        writer_process.run_for(Duration::from_millis(random.below(300)));
        model.record(&writer_process.freeze());
        copy_image(&image, &copy);
        writer_process.kill();
    }
    let left = Mount::new(&copy, home.join("left"));
    let dir = left.dir.join("log");
    // sled panics on some damage.
    let found = std::panic::catch_unwind(|| read_log(&dir))
        .unwrap_or_else(|_| Err("sled panicked when the log was opened".to_owned()))?;
    model.check(&found)?;
    assert_eq!(count(&dir.join("blobs")), 0, "values went to blobs, which sled never syncs");
    Ok(model)
}

#[test]
fn nothing_acknowledged_is_lost_by_a_power_cut() {
    need_root();
    if std::env::var_os("CRASH_CONTROL").is_some() {
        return control();
    }
    let mut random = seeded_random("power cut");
    let (mut acknowledged_entries, rounds) = (0, rounds(14));
    for round in 0..rounds {
        let cut = cut_power(&mut random, ("child::log_child", &[]));
        acknowledged_entries += cut.unwrap_or_else(|e| panic!("round {round}: {e}")).acknowledged_entries();
    }
    println!("{rounds} power cuts, {acknowledged_entries} acknowledged entries, none lost");
    assert!(acknowledged_entries > 0, "no child acknowledged anything");
}

/// The child writes votes but no entries. A flush for an entry would sync earlier votes too, and so hide a vote that
/// was not synced.
#[test]
fn no_vote_is_lost_by_a_power_cut() {
    need_root();
    let mut random = seeded_random("power cut of a voter");
    let (mut votes, rounds) = (0, rounds(4));
    for round in 0..rounds {
        let cut = cut_power(&mut random, ("child::vote_child", &[]));
        votes += cut.unwrap_or_else(|e| panic!("round {round}: {e}")).vote();
    }
    println!("{rounds} power cuts, {votes} votes, none lost");
    assert!(votes > rounds, "no child voted more than once");
}

/// Without fdatasync, the same rounds must lose something.
fn control() {
    let mut random = seeded_random("control");
    let without_fdatasync = [
        "strace",
        "-f",
        "-qq",
        "-o",
        "/dev/null",
        "-e",
        "trace=fdatasync",
        "-e",
        "inject=fdatasync:retval=0",
    ];
    let results: Vec<_> =
        (0..rounds(20)).map(|_| cut_power(&mut random, ("child::log_child", &without_fdatasync))).collect();
    let lost: Vec<_> = results.iter().filter_map(|result| result.as_ref().err()).collect();
    println!(
        "control: {} of {} power cuts without fdatasync lost something: {lost:#?}",
        lost.len(),
        results.len()
    );
    assert!(!lost.is_empty(), "the test did not notice that the log was never synced");
}

#[test]
fn full_disk_stops_the_log_and_loses_nothing() {
    need_root();
    let mut random = seeded_random("full disk");
    let home = tempfile::tempdir().unwrap();
    let image = home.path().join("small.img");
    make_image(&image, 24 << 20);
    let disk = Mount::new(&image, home.path().join("small"));
    let (dir, ballast) = (disk.dir.join("log"), disk.dir.join("ballast"));
    fs::write(&ballast, vec![1; 10 << 20]).unwrap();
    let mut model = Model::default();
    let mut writer_process = WriterProcess::start("child::log_child", &dir, random.next());
    writer_process.run_for(Duration::from_secs(120));
    let (_, lines) = writer_process.end();
    // The process may end with an error or with a panic of sled. It must not acknowledge anything afterwards.
    let failed = lines.iter().position(|line| line.starts_with("failed"));
    println!("full: {:?}", failed.map(|at| &lines[at]));
    assert!(failed.is_none_or(|at| at + 1 == lines.len()), "the child continued after a failed write");
    model.record(&lines);
    assert!(model.acknowledged_entries() > 0);
    fs::remove_file(ballast).unwrap();
    model.check(&read_log(&dir).unwrap()).unwrap();
}
