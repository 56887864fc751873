//! Compares with GNU tar, BusyBox tar and `find`. Needs root.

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
    mapped_sum(tree, &same)
}

fn mapped_sum(tree: &TempDir, map: MapId<'_>) -> Checksum {
    pack(&File::open(tree).unwrap(), map, Changes::Fail, Holes::Keep, |_| Ok(())).unwrap()
}

fn packed(tree: &TempDir) -> Vec<u8> {
    packed_with(tree, Holes::Keep)
}

fn packed_with(tree: &TempDir, holes: Holes) -> Vec<u8> {
    let mut archive = Vec::<u8>::new();
    let collect = |chunk: Vec<u8>| io::Write::write_all(&mut archive, &chunk);
    assert_eq!(pack(&File::open(tree).unwrap(), &same, Changes::Fail, holes, collect).unwrap(), sum(tree));
    archive
}

fn unpacked(archive: &[u8], map: MapId<'_>) -> io::Result<TempDir> {
    let tree = tempdir()?;
    let root = File::open(&tree)?;
    let (contents, _) = unpack(io::BufReader::with_capacity(1000, archive), &root, map)?;
    assert_eq!(verify(&root, &same, &contents, || false).unwrap().0, sum(&tree));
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
    let back = mapped_sum(&remapped, &|_, id| id.checked_sub(100_000));
    assert_eq!(back, sum(&tree));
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
    let error = pack(&File::open(&tree).unwrap(), &same, Changes::Fail, Holes::Keep, append).unwrap_err();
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

#[test]
fn archive_without_entries_is_rejected_but_an_empty_tree_is_not() {
    for length in [1024, 10240] {
        let error = unpacked(&vec![0; length], &same).unwrap_err();
        assert!(error.to_string().contains("no entries"), "{error}");
    }
    unpacked(&packed(&tempdir().unwrap()), &same).unwrap();
}

#[test]
fn unordered_repeated_and_implied_entries_pass_verification() {
    let script =
        "mkdir -p a/b; echo 1 >a/b/f; ln a/b/f z; tar -cf t z a/b/f z; rm z; echo 2 >z; tar -rf t z; cat t";
    let copy = unpacked(&shell(&tempdir().unwrap(), script), &same).unwrap();
    assert_eq!(shell(&copy, "cat a/b/f z"), b"1\n2\n");
}

#[test]
fn damage_before_or_after_verification_is_noticed() {
    let archive = packed(&sample());
    for damage in ["rm zero", "rmdir empty", "rm d/*/big", "echo y 1<>hard", ": >new", "rm -r $PWD"] {
        let tree = tempdir().unwrap();
        let root = File::open(&tree).unwrap();
        let (contents, _) = unpack(archive.as_slice(), &root, &same).unwrap();
        let (_, version) = verify(&root, &same, &contents, || false).unwrap();
        version.check_unchanged(&root).unwrap();
        shell(&tree, damage);
        assert!(verify(&root, &same, &contents, || false).is_err(), "{damage}");
        // An overwrite within the same clock tick leaves the change time as it was.
        assert!(damage.starts_with("echo") || version.check_unchanged(&root).is_err(), "{damage}");
    }
}

#[test]
fn macos_metadata_is_reported_and_the_files_are_unpacked() {
    let (source, tree) = (tempdir().unwrap(), tempdir().unwrap());
    let records = "SCHILY.xattr.com.apple.provenance:=x,LIBARCHIVE.xattr.com.apple.provenance:=eA,SCHILY.fflags:=hidden";
    let script = format!("echo 1 >f; echo 2 >._f; ln -s f l; tar --format=pax --pax-option={records} -c .");
    let (_, foreign) =
        unpack(shell(&source, &script).as_slice(), &File::open(&tree).unwrap(), &same).unwrap();
    assert_eq!(shell(&tree, "cat l ._f"), b"1\n2\n");
    let warnings = foreign.warnings();
    assert!(warnings[0].ends_with(r#": "SCHILY.fflags", "com.apple.provenance""#), "{warnings:?}");
    assert!(warnings[1].contains("`._*` (1 in all)"), "{warnings:?}");
}

#[test]
fn archive_with_filled_holes_survives_busybox_tar() {
    let (tree, file) = (sample(), tempfile::NamedTempFile::new().unwrap());
    // The attribute makes the extended header of the long name too large for BusyBox.
    let long = format!("{0}/{0}/{0}", "n".repeat(250));
    shell(
        &tree,
        &format!(
            "mkdir -p {long}; : >$(printf %098d 1); : >$(printf %099d 1); echo 1 >{long}/f; ln {long}/f z"
        ),
    );
    lsetxattr(tree.path().join(long).join("f"), "user.big", &[1; 3500], XattrFlags::empty()).unwrap();
    let archive = packed_with(&tree, Holes::FillWithZeros);
    fs::write(&file, &archive).unwrap();
    let list = "(find . -printf '%p %y %m %n %l\\n' ! -type l -printf '%p %U %G\\n' -type f -exec cksum {} +) | LC_ALL=C sort";
    for tar in ["busybox tar", "tar"] {
        let copy = tempdir().unwrap();
        shell(&copy, &format!("{tar} -xf {}", file.path().display()));
        assert_eq!(
            String::from_utf8_lossy(&shell(&copy, list)),
            String::from_utf8_lossy(&shell(&tree, list)),
            "{tar}"
        );
    }
    assert_eq!(sum(&unpacked(&archive, &same).unwrap()), sum(&tree));
}

/// The two nodes of a move compare it, and may run different releases.
#[test]
fn checksum_of_a_known_tree_is_stable() {
    let tree = tempdir().unwrap();
    shell(
        &tree,
        "echo 1 >a; ln a b; : >c; truncate -s 1M d; echo 2 >>d; ln -s a e; chmod 700 . a c d; touch -hd @1 . *",
    );
    assert_eq!(sum(&tree), Checksum { entries: 6, bytes: 1_048_580, crc: 2243092304 });
}
