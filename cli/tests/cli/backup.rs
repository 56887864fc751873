//! Tests the files and passphrases of `backup` and `restore`, and that a failure leaves nothing behind.

use crate::daemon::{Daemon, Outcome};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

struct BackupTest {
    daemon: Daemon,
    dir: tempfile::TempDir,
}

impl BackupTest {
    fn new() -> Self {
        Self { daemon: Daemon::manager(), dir: tempfile::tempdir().unwrap() }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// `swarmctl VERB … --passphrase-file P FILE`, with this passphrase in P. The fake daemon's response to `backup` depends on the passphrase.
    async fn run(&self, verb: &str, passphrase: &str, file: &Path) -> Outcome {
        let secret = self.daemon.dir.path().join("passphrase");
        fs::write(&secret, format!("{passphrase}\n")).unwrap();
        let line = format!("{verb} --passphrase-file {} {}", secret.display(), file.display());
        self.daemon.run(&line).await
    }

    fn names(&self) -> Vec<String> {
        let entries = fs::read_dir(self.dir.path()).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }
}

#[tokio::test]
async fn backup_is_complete_and_readable_only_by_its_owner() {
    let test = BackupTest::new();
    let file = test.path("b");
    let outcome = test.run("backup", "pass phrase ", &file).await;
    assert_eq!(outcome.code, 0, "{outcome:?}");
    let said = "Backup of swarm 3cluster00000000000000001 at revision 77: 3 nodes, 2 networks and 1 endpoint, 10 bytes, in ";
    assert_eq!(outcome.out, format!("{said}{}.\n", file.display()));
    assert_eq!(fs::read(&file).unwrap(), b"sealed\0two");
    assert_eq!(fs::metadata(&file).unwrap().mode() & 0o777, 0o600);
    assert_eq!(test.names(), ["b"]);
    assert!(test.daemon.asked()[0].contains(r#""pass phrase ""#));
}

#[tokio::test]
async fn standard_output_gets_only_the_backup() {
    let outcome = BackupTest::new().run("backup", "right one", Path::new("-")).await;
    assert_eq!((outcome.code, outcome.out.as_str()), (0, "sealed\0two"));
    assert!(outcome.err.contains("revision 77"), "{outcome:?}");
}

#[tokio::test]
async fn existing_file_is_kept_without_force() {
    let test = BackupTest::new();
    let file = test.path("b");
    fs::write(&file, "old").unwrap();
    let refused = test.run("backup", "right one", &file).await;
    assert!(refused.code == 1 && refused.err.contains("--force"), "{refused:?}");
    assert_eq!(test.daemon.asked(), Vec::<String>::new(), "a request was sent although the file exists");
    assert_eq!(fs::read(&file).unwrap(), b"old");
    assert_eq!(test.run("backup --force", "right one", &file).await.code, 0);
    assert_eq!(fs::read(&file).unwrap(), b"sealed\0two");
}

#[tokio::test]
async fn incomplete_backup_leaves_no_file() {
    let test = BackupTest::new();
    for (passphrase, code, said) in
        [("breaks", 4, "this manager is stopping"), ("ends early", 1, "6 of 10 bytes")]
    {
        let outcome = test.run("backup", passphrase, &test.path("b")).await;
        assert!(outcome.code == code && outcome.err.contains(said), "{outcome:?}");
        assert_eq!(test.names(), Vec::<String>::new());
    }
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs setsid")]
async fn passphrase_needs_a_file_without_a_terminal() {
    let test = BackupTest::new();
    fs::write(test.path("b"), "x").unwrap();
    for line in ["backup", "restore"] {
        let file = test.path(if line == "backup" { "new" } else { "b" });
        // A new session has no controlling terminal.
        let mut command = tokio::process::Command::new("setsid");
        command.args(["--wait", env!("CARGO_BIN_EXE_swarmctl"), "-H"]);
        command.arg(format!("unix://{}", test.daemon.socket().display())).arg(line).arg(file);
        let outcome = crate::daemon::finish(command).await;
        assert!(outcome.code == 2 && outcome.err.contains("--passphrase-file"), "{outcome:?}");
    }
    assert_eq!(test.names(), ["b"]);
}

#[tokio::test]
async fn restore_sends_the_file_and_prints_the_result() {
    let test = BackupTest::new();
    let file = test.path("b");
    fs::write(&file, "sealed").unwrap();
    let outcome = test.run("restore --advertise-addr eth0 --label zone=a", "right one", &file).await;
    assert_eq!((outcome.code, outcome.err.as_str()), (0, ""));
    for part in
        ["3 nodes, 2 networks and 1 endpoint", "rejoin 192.0.2.1:2377", "--token SWMTKN-1-digest-secret"]
    {
        assert!(outcome.out.contains(part), "{outcome:?}");
    }
    assert!(!outcome.out.contains("--scheduling"), "{outcome:?}");
    let asked = test.daemon.asked().join("\n");
    assert!(asked.contains(r#"advertise_addr: "eth0""#) && asked.contains(r#""zone": "a""#), "{asked}");
    fs::write(&file, vec![7; 3 << 20]).unwrap();
    let outcome = test.run("restore", "right one", &file).await;
    assert!(outcome.code == 0 && outcome.err.contains("n2 (192.0.2.2:2377)"), "{outcome:?}");
    assert!(outcome.err.contains("leave --force"), "{outcome:?}");
    assert!(outcome.out.contains("swarmctl update --scheduling resume"), "{outcome:?}");
}

#[tokio::test]
async fn restore_rejects_missing_file_and_double_use_of_stdin() {
    let test = BackupTest::new();
    let outcome = test.run("restore", "right one", &test.path("nope")).await;
    assert!(outcome.code == 3 && outcome.err.contains("nope not found"), "{outcome:?}");
    let outcome = test.daemon.run("restore --passphrase-file - -").await;
    assert!(outcome.code == 2 && outcome.err.contains("not both"), "{outcome:?}");
    assert_eq!(test.daemon.asked(), Vec::<String>::new());
}

#[tokio::test]
async fn interrupted_backup_leaves_no_file() {
    let test = BackupTest::new();
    let secret = test.daemon.dir.path().join("passphrase");
    fs::write(&secret, "hangs").unwrap();
    let line = format!("backup --passphrase-file {} {}", secret.display(), test.path("b").display());
    let mut child = test.daemon.command(&line).spawn().unwrap();
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
    while test.names().is_empty() || test.daemon.asked().is_empty() {
        assert!(std::time::Instant::now() < deadline, "swarmctl did not begin the backup");
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    let pid = nix::unistd::Pid::from_raw(child.id().unwrap().try_into().unwrap());
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGINT).unwrap();
    assert_eq!(child.wait().await.unwrap().code(), Some(130));
    assert_eq!(test.names(), Vec::<String>::new());
}

#[tokio::test]
async fn incomplete_restore_point_fails_and_is_not_offered() {
    let outcome = Daemon::manager().run("stack backup shop").await;
    assert_eq!((outcome.code, outcome.out.lines().count()), (1, 1), "{outcome:?}");
    assert!(["shop_data is not up", "shop_cache", "no space"].iter().all(|part| outcome.err.contains(part)));
}

#[tokio::test]
async fn stack_is_not_restored_without_an_answer() {
    let outcome = Daemon::manager().run("stack restore shop").await;
    assert_eq!((outcome.code, outcome.out.as_str()), (2, "Plan:\n  restart shop_db\n"), "{outcome:?}");
}

#[tokio::test]
async fn removal_of_backups_names_an_older_manager() {
    let outcome = Daemon::manager().run("volume backups --remove 820446a0").await;
    assert!(outcome.code == 1 && outcome.err.contains("upgrade all managers"), "{outcome:?}");
}
