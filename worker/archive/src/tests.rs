//! Compares with GNU tar and `find`. Needs root.

use super::*;
use rustix::fs::{XattrFlags, getxattr, lsetxattr};
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::Command;
use tar::{EntryType, Header};
use tempfile::{TempDir, tempdir};

fn same(_: IdKind, id: u32) -> Option<u32> {
    Some(id)
}

fn shell(directory: &TempDir, script: &str) -> Vec<u8> {
    let output = Command::new("sh").args(["-ec", script]).current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

/// Lets one user read.
fn acl(user: u32) -> Vec<u8> {
    let none = u32::MAX;
    [2, 0x7_0001, none, 0x4_0002, user, 0x4_0004, none, 0x4_0010, none, 0x20, none]
        .map(u32::to_le_bytes)
        .concat()
}

fn sample() -> TempDir {
    let tree = tempdir().unwrap();
    shell(
        &tree,
        r#"long=$(printf %0120d 1); mkdir -p d/$long empty; seq 100000 >d/$long/big; : >zero; echo x >"$(printf 'a\n\377')"
        ln d/$long/big hard; ln -s /nowhere/$long link; mkfifo fifo; mknod null c 1 3; truncate -s 9M hole d/$long/sparse
        for n in 1 2 3 4 5 6; do echo x | dd of=d/$long/sparse bs=1M seek=$n conv=notrunc status=none; done
        chown -h 70:3000000 . link hard; chmod 6755 hard; chmod 3770 ."#,
    );
    let capabilities = [0x0200_0001, 1 << 10, 0, 0, 0].map(u32::to_le_bytes).concat();
    for (path, name, value) in [
        ("zero", "user.a=b%25", b"1\n\0\xff".to_vec()),
        ("link", "trusted.mark", b"1".to_vec()),
        ("empty", "system.posix_acl_default", acl(70)),
        ("hard", "security.capability", capabilities),
    ] {
        lsetxattr(tree.path().join(path), name, &value, XattrFlags::empty()).unwrap();
    }
    shell(&tree, "touch -d @-5.25 zero");
    tree
}

/// `time`: a format of `find`.
fn listing(tree: &TempDir, time: &str) -> String {
    let script = format!(
        "(find . -printf '%p %y %m %U %G %n %l {time}\\n' -type f -exec cksum {{}} +; du -sm) | LC_ALL=C sort"
    );
    String::from_utf8_lossy(&shell(tree, &script)).into_owned()
}

fn sum(tree: &TempDir) -> Checksum {
    checksum(&File::open(tree).unwrap(), &same, || false).unwrap()
}

fn packed(tree: &TempDir) -> Vec<u8> {
    let mut archive = Vec::<u8>::new();
    let collect = |chunk: Vec<u8>| io::Write::write_all(&mut archive, &chunk);
    assert_eq!(pack(&File::open(tree).unwrap(), &same, Changes::Fail, collect).unwrap(), sum(tree));
    archive
}

fn unpacked(archive: &[u8], map: MapId<'_>) -> io::Result<TempDir> {
    let tree = tempdir()?;
    unpack(io::BufReader::with_capacity(1000, archive), &File::open(&tree)?, map)?;
    Ok(tree)
}

#[test]
fn tree_survives_this_crate_and_gnu_tar_in_both_directions() {
    let (tree, by_tar, file) = (sample(), tempdir().unwrap(), tempfile::NamedTempFile::new().unwrap());
    let archive = packed(&tree);
    assert!(archive.len() < 1 << 20, "the archive contains the holes");
    fs::write(&file, &archive).unwrap();
    shell(&by_tar, &format!("tar --xattrs --xattrs-include='*' -xpf {}", file.path().display()));
    let from_tar = shell(&tree, "tar --xattrs --xattrs-include='*' -cS .");
    for copy in [unpacked(&archive, &same).unwrap(), by_tar, unpacked(&from_tar, &same).unwrap()] {
        assert_eq!(listing(&copy, "%T@"), listing(&tree, "%T@"));
        assert_eq!(sum(&copy), sum(&tree));
    }
    let from_gnu_format = unpacked(&shell(&tree, "tar --format=gnu -cS ."), &same).unwrap();
    assert_eq!(listing(&from_gnu_format, "%Ts"), listing(&tree, "%Ts"));
    assert_ne!(sum(&from_gnu_format), sum(&tree), "that format has no extended attributes");
}

#[test]
fn checksum_covers_contents_and_attributes_but_not_the_position_of_holes() {
    let tree = tempdir().unwrap();
    let after = |script: &str| {
        shell(&tree, &format!("{script}; touch -d @1 . *"));
        sum(&tree)
    };
    let mut last = after("truncate -s 100000 f; echo x >>f; truncate -s 300001 f");
    assert_eq!(after("cp --sparse=never f g; mv g f"), last);
    for change in ["echo y | dd of=f conv=notrunc", "chmod 1 f", "chown 1 f", "chgrp 1 f", "mv f g"] {
        assert_ne!(std::mem::replace(&mut last, after(change)), sum(&tree), "{change}");
    }
}

#[test]
fn owners_are_translated_in_acls_too() {
    let tree = sample();
    let remapped = unpacked(&packed(&tree), &|_, id| Some(id + 100_000)).unwrap();
    assert_eq!(shell(&remapped, "stat -c %u . zero"), b"100070\n100000\n");
    let mut found = acl(0);
    getxattr(remapped.path().join("empty"), "system.posix_acl_default", found.as_mut_slice()).unwrap();
    assert_eq!(found, acl(100_070));
    let back = checksum(&File::open(&remapped).unwrap(), &|_, id| id.checked_sub(100_000), || false);
    assert_eq!(back.unwrap(), sum(&tree));
    let error = unpacked(&packed(&tree), &|_, id| (id < 65_536).then_some(id)).unwrap_err();
    assert!(error.to_string().contains("owner 3000000 is outside"), "{error}");
}

#[test]
fn archive_that_is_cut_off_or_continues_is_rejected() {
    let tree = tempdir().unwrap();
    shell(&tree, "echo 1 >a; truncate -s 1M b; echo 2 >>b");
    let archive = packed(&tree);
    check_format(archive.as_slice()).unwrap();
    for length in (0..archive.len()).step_by(128) {
        assert!(check_format(&archive[..length]).is_err(), "{length} bytes");
    }
    assert!(check_format(archive.repeat(2).as_slice()).is_err());
    let error = check_format(shell(&tree, "tar -cz .").as_slice()).unwrap_err();
    assert!(error.to_string().contains("gzip -dc"), "{error}");
}

#[test]
fn change_during_packing_is_an_error() {
    let tree = sample();
    let append = |_| fs::write(tree.path().join("d/new"), "1");
    let error = pack(&File::open(&tree).unwrap(), &same, Changes::Fail, append).unwrap_err();
    assert!(error.to_string().contains("changed"), "{error}");
}

#[test]
fn paths_and_links_cannot_leave_the_directory() {
    let outside = tempdir().unwrap();
    shell(&outside, "echo 1 >file");
    let (before, directory) = (listing(&outside, "%T@"), outside.path().to_str().unwrap());
    let absolute = format!("{directory}/file");
    let relative = format!("../{}/file", Path::new(directory).file_name().unwrap().display());
    let is_accepted = |entries: &[(EntryType, &str, &str)]| {
        let mut archive = Vec::<u8>::new();
        for (kind, path, link) in entries {
            let mut header = Header::new_gnu();
            header.set_metadata(&fs::metadata(directory).unwrap());
            header.set_entry_type(*kind);
            header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
            header.set_link_name_literal(link).unwrap();
            header.set_cksum();
            archive.extend(header.as_bytes());
        }
        archive.extend([0_u8; 1024]);
        unpacked(&archive, &same).is_ok()
    };
    use EntryType::{Directory, Link, Regular, Symlink};
    for path in [absolute.as_str(), relative.as_str(), "link/file"] {
        assert!(!is_accepted(&[(Symlink, "link", directory), (Regular, path, "")]), "{path}");
        assert!(!is_accepted(&[(Symlink, "link", directory), (Link, "hard", path)]), "{path}");
    }
    assert!(!is_accepted(&[(Symlink, "link", directory), (Directory, "link", "")]));
    assert!(!is_accepted(&[(Directory, "link", ""), (Symlink, "link", directory)]));
    assert!(is_accepted(&[(Symlink, "link", &absolute), (Link, "hard", "link"), (Regular, "link", "")]));
    assert_eq!(listing(&outside, "%T@"), before);
}
