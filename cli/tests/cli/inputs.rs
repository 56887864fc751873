//! Tests files in the encodings and formats that people and programs write, and unusual environment variables.

use crate::daemon::{Daemon, Outcome, finish, swarmctl};
use crate::data::{MANAGER_TOKEN, UNLOCK_KEY};
use std::fs::{self, File};
use std::time::{Duration, Instant};

fn utf16(text: &str) -> Vec<u8> {
    [0xfeff].into_iter().chain(text.encode_utf16()).flat_map(u16::to_le_bytes).collect()
}

#[tokio::test]
async fn token_is_found_in_all_common_file_formats() {
    let daemon = Daemon::manager();
    let path = daemon.dir.path().join("token");
    let (one, two) = MANAGER_TOKEN.split_at(40);
    let printed = format!(
        "To add a manager to this swarm, run:\n\n    swarmctl join --token {MANAGER_TOKEN} m1:2377\n"
    );
    for file in [
        format!("{MANAGER_TOKEN}\n").into_bytes(),
        format!("\u{feff}\"{MANAGER_TOKEN}\"\r\n").into_bytes(),
        utf16(&printed),
        printed.into_bytes(),
        format!("{one}\n{two}\n").into_bytes(),
    ] {
        fs::write(&path, &file).unwrap();
        let outcome = daemon.run(&format!("join --token-file {} 192.0.2.1:2377", path.display())).await;
        assert_eq!(outcome.out, "This node joined a swarm as a manager.\n", "{file:?}: {outcome:?}");
    }
    let pasted = format!("join --token 'swarmctl join --token {MANAGER_TOKEN} m1:2377' 192.0.2.1:2377");
    assert!(daemon.run(&pasted).await.out.contains("as a manager"));
}

#[tokio::test]
async fn unlock_key_is_found_in_its_instructions() {
    let daemon = Daemon::locked();
    let path = daemon.dir.path().join("key");
    fs::write(&path, format!("provide the following key:\r\n\r\n    {UNLOCK_KEY}\r\n\r\nKeep it\r\n"))
        .unwrap();
    let Outcome { code, err, .. } = daemon.run(&format!("unlock --key-file {}", path.display())).await;
    assert_eq!((code, err.as_str()), (0, ""));
}

#[tokio::test]
async fn directories_devices_and_large_files_are_rejected() {
    check_unreadable_inputs(Duration::from_secs(60)).await;
}

#[tokio::test]
async fn directories_devices_and_large_files_are_rejected_at_once() {
    check_unreadable_inputs(Duration::from_secs(10)).await;
}

async fn check_unreadable_inputs(limit: Duration) {
    let daemon = Daemon::manager();
    let path = |name: &str| daemon.dir.path().join(name);
    File::create(path("large")).unwrap().set_len(100 << 20).unwrap();
    nix::unistd::mkfifo(&path("pipe"), nix::sys::stat::Mode::S_IRWXU).unwrap();
    let began = Instant::now();
    for (file, said) in [
        (daemon.dir.path().to_owned(), "it is a directory"),
        ("/dev/zero".into(), "larger than 64 KiB"),
        (path("large"), "larger than 64 KiB"),
        (path("pipe"), "a pipe with no writer"),
    ] {
        for line in ["join m1 --token-file", "backup b --passphrase-file", "ca --rotate --ca-key x --ca-cert"]
        {
            let outcome = daemon.run(&format!("{line} {}", file.display())).await;
            assert!(outcome.code == 1 && outcome.err.contains(said), "{line}: {outcome:?}");
        }
    }
    assert!(began.elapsed() < limit, "it took {:?}", began.elapsed());
    assert_eq!(daemon.asked(), Vec::<String>::new());
}

#[tokio::test]
async fn empty_environment_variable_counts_as_unset() {
    let mut command = swarmctl();
    command.env("SWARM_HOST", "").env("SWARM_IDENTITY", " ").args(["completion", "bash"]);
    let outcome = finish(command).await;
    assert_eq!((outcome.code, outcome.err.as_str()), (0, ""));
    let daemon = Daemon::manager();
    let mut command = daemon.command("node ls -q");
    command.env("SWARM_IDENTITY", "");
    assert_eq!(finish(command).await.code, 0);
}
