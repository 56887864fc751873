use super::*;
use crate::{Changes, Holes, TreeVersion, pack};
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tempfile::TempDir;

const SAME: MapId<'static> = &|_, id| Some(id);

struct Lab(TempDir);

impl Lab {
    /// Not in /tmp, which may be a tmpfs.
    fn with(script: &str) -> Self {
        let lab = Self(tempfile::tempdir_in(std::env::current_exe().unwrap().parent().unwrap()).unwrap());
        fs::create_dir(lab.0.path().join("source")).unwrap();
        lab.run(script);
        lab
    }

    fn run(&self, script: &str) {
        let status =
            Command::new("sh").args(["-ec", script]).current_dir(self.0.path().join("source")).status();
        assert!(status.unwrap().success(), "{script}");
    }

    fn open(&self, name: &str) -> File {
        File::open(self.0.path().join(name)).unwrap()
    }

    fn update_with(&self, pass: Pass, check: Check<'_>) -> io::Result<()> {
        Mirror { store: &self.open(""), name: "copy" }.update(&self.open("source"), pass, SAME, check)
    }

    /// Makes live passes until the index has this file.
    fn settle(&self, name: &str) {
        let deadline = Instant::now() + Duration::from_secs(60);
        let index = || Index::open(self.0.path().join(".indexes/copy"), &self.open("source")).ok();
        while index().and_then(|mut index| index.find(name.as_ref())).is_none() {
            assert!(Instant::now() < deadline);
            self.update_with(Pass::Live, &|_| Ok(())).unwrap();
            std::thread::park_timeout(Duration::from_millis(100));
        }
    }

    fn assert_exact_after_pause(&self, case: &str) {
        self.update_with(Pass::Paused, &|_| Ok(())).unwrap();
        let checksum = |name| pack(&self.open(name), SAME, Changes::Fail, Holes::Keep, |_| Ok(())).unwrap();
        assert_eq!(checksum("copy"), checksum("source"), "{case}");
    }
}

const TREE: &str = "mkdir -p d/e a.b; echo 1 >d/e/f; echo 2 >a; ln a d/link; ln -s /etc s; mkfifo p; seq 9999 >big; echo 3 >z";

#[test]
fn copy_follows_each_kind_of_change() {
    let lab = Lab::with(TREE);
    lab.settle("z");
    for change in [
        "touch -r z ../time; echo 4 >z; touch -r ../time z",
        "rm d/link; echo other >d/link",
        "ln -f z a",
        "truncate -s 5000 big",
        "truncate -s 20M big; echo end >>big",
        "rm s; mkdir s; echo 5 >s/swarmd-test",
        "mv d/e e; rm -r d; ln -s e d",
        "chmod 2750 e; chmod 400 big",
        "rm p z; echo 6 >p",
        "echo damage >../copy/e/f; touch ../copy/stray",
        "rm -rf ./*",
    ] {
        lab.run(change);
        lab.assert_exact_after_pause(change);
    }
}

#[test]
fn unchanged_tree_is_neither_read_nor_written() {
    let lab = Lab::with(TREE);
    // The files before it may have settled only during the last pass.
    lab.settle("z");
    lab.update_with(Pass::Live, &|_| Ok(())).unwrap();
    let (_, version) = TreeVersion::with_tally(&lab.open("copy")).unwrap();
    lab.update_with(Pass::Paused, &|bytes| if bytes == 0 { Ok(()) } else { Err(io::Error::other("read")) })
        .unwrap();
    version.check_unchanged(&lab.open("copy")).unwrap();
}

#[test]
fn write_to_a_dirty_page_of_a_mapped_file_is_noticed() {
    let lab = Lab::with("echo data >z");
    let program =
        "import mmap,os\nm=mmap.mmap(os.open('source/z',2),0)\nm[0]=1\nprint(flush=True)\ninput()\nm[0]=2";
    let mut command = Command::new("python3");
    command.args(["-c", program]).current_dir(lab.0.path()).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut writer = command.spawn().unwrap();
    BufReader::new(writer.stdout.take().unwrap()).read_line(&mut String::new()).unwrap();
    lab.settle("z");
    writer.stdin.take().unwrap().write_all(b"\n").unwrap();
    assert!(writer.wait().unwrap().success());
    lab.assert_exact_after_pause("mmap");
}

#[test]
fn files_that_vanish_at_any_step_do_not_fail_a_live_pass() {
    for step in 0..14 {
        let lab = Lab::with(TREE);
        let count = AtomicU64::new(0);
        let vanish = |_| {
            (count.fetch_add(1, Ordering::Relaxed) == step).then(|| lab.run(": >big; rm -r d a z s p"));
            Ok(())
        };
        lab.update_with(Pass::Live, &vanish).unwrap();
        lab.assert_exact_after_pause(&format!("step {step}"));
    }
}
