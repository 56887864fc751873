use super::*;
use crate::sha256;
use serde_json::json;
use std::io::{Cursor, Write};
use tar::{Builder, EntryType, Header};

const LAYER: &[u8] = b"content";

fn append(builder: &mut Builder<Vec<u8>>, kind: EntryType, path: &str, content: &[u8]) {
    let mut header = Header::new_ustar();
    header.set_entry_type(kind);
    header.set_size(content.len() as u64);
    builder.append_data(&mut header, path, content).unwrap();
}

/// Completes an archive whose image has the same layer at each of the paths.
fn finish(mut builder: Builder<Vec<u8>>, paths: &[&str]) -> Vec<u8> {
    let rootfs = json!({"diff_ids": vec![sha256(LAYER); paths.len()]});
    let config = json!({"os": "linux", "architecture": "amd64", "rootfs": rootfs});
    let manifest = json!([{"Config": "c.json", "RepoTags": ["postgres:17"], "Layers": paths}]);
    append(&mut builder, EntryType::Regular, "c.json", config.to_string().as_bytes());
    append(&mut builder, EntryType::Regular, "manifest.json", manifest.to_string().as_bytes());
    builder.into_inner().unwrap()
}

fn with_layer(content: &[u8]) -> Builder<Vec<u8>> {
    let mut builder = Builder::new(Vec::new());
    append(&mut builder, EntryType::Regular, "a/layer.tar", content);
    builder
}

fn layer_of(archive: &[u8]) -> Result<SavedLayer, SavedError> {
    SavedImage::read(Cursor::new(archive)).map(|image| image.layers[&sha256(LAYER)])
}

#[test]
fn layers_are_plain_or_gzip_and_zstd_is_rejected() {
    let read = |content: &[u8]| layer_of(&finish(with_layer(content), &["a/layer.tar"]));
    assert_eq!(read(LAYER).unwrap(), SavedLayer { extent: Extent { offset: 512, size: 7 }, is_gzip: false });
    assert!(read(GZIP_MAGIC).unwrap().is_gzip);
    assert!(matches!(read(ZSTD_MAGIC), Err(SavedError::Zstd(_))));
}

#[test]
fn repeated_layer_is_found_through_its_symlink() {
    let (mut builder, mut header) = (with_layer(LAYER), Header::new_ustar());
    header.set_entry_type(EntryType::Symlink);
    header.set_size(0);
    builder.append_link(&mut header, "b/layer.tar", "../a/layer.tar").unwrap();
    assert_eq!(layer_of(&finish(builder, &["a/layer.tar", "b/layer.tar"])).unwrap().extent.offset, 512);
}

#[test]
fn size_in_an_extended_header_overrides_the_plain_one() {
    let (mut builder, mut header) = (Builder::new(Vec::new()), Header::new_ustar());
    append(&mut builder, EntryType::XHeader, "pax", b"10 size=7\n");
    header.set_size(0);
    builder.append_data(&mut header, "big", LAYER).unwrap();
    assert_eq!(layer_of(&finish(builder, &["big"])).unwrap().extent, Extent { offset: 1536, size: 7 });
}

#[test]
fn omitted_layer_is_noticed() {
    let archive = finish(with_layer(LAYER), &["a/layer.tar", "b/layer.tar"]);
    assert!(matches!(layer_of(&archive), Err(SavedError::MissingLayer(_))));
}

#[test]
fn archive_that_is_cut_anywhere_is_rejected() {
    let archive = finish(with_layer(LAYER), &["a/layer.tar"]);
    for length in 0..archive.len() - 512 {
        assert!(matches!(layer_of(&archive[..length]), Err(SavedError::Truncated)), "{length}");
    }
}

#[test]
fn sparse_copy_lacks_only_the_content_of_unneeded_layers() {
    let path = format!("blobs/sha256/{}", sha256(LAYER).hex());
    let mut builder = with_layer(&[7; 600]);
    append(&mut builder, EntryType::Regular, &path, LAYER);
    let mut archive = finish(builder, &[&path]);
    let mut sparse = SparseArchive::new(Cursor::new(Vec::new()), [sha256(LAYER), sha256(b"other")].into());
    archive.chunks(100).try_for_each(|chunk| sparse.write_all(chunk)).unwrap();
    let (copy, omitted) = sparse.finish();
    assert_eq!(omitted, [sha256(LAYER)].into());
    let offset = layer_of(&archive).unwrap().extent.offset as usize;
    archive[offset..][..LAYER.len()].fill(0);
    assert_eq!(copy.into_inner(), archive);
}

/// Each file is `PATH>SYMLINK`, `PATH=ELF_MACHINE` or `PATH=TEXT`.
fn layer_with(files: &str) -> Vec<u8> {
    let mut builder = Builder::new(crate::compress(Vec::new()));
    for file in files.split(", ") {
        let (path, value) = file.split_once(['=', '>']).unwrap();
        let elf = |machine: u8| [b"\x7fELF".as_slice(), &[1; 14], &[machine, 0]].concat();
        let mut content = value.parse().map_or(value.into(), elf);
        let mut header = Header::new_ustar();
        if file.contains('>') {
            header.set_entry_type(EntryType::Symlink);
            header.set_link_name(value).unwrap();
            content.clear();
        }
        header.set_mode(0o755);
        header.set_size(content.len() as u64);
        builder.append_data(&mut header, path, content.as_slice()).unwrap();
    }
    builder.into_inner().unwrap().finish().unwrap()
}

/// The image is for amd64, and its own command is `app`. Also returns how many layers were read.
fn search(layers: &[&str], command: &[&str], earlier: &mut BTreeMap<Digest, Lookups>) -> (bool, usize) {
    let digests = Vec::from_iter(layers.iter().map(|files| sha256(files.as_bytes())));
    let config = json!({"architecture": "amd64", "config": {"Cmd": ["app"]}}).to_string();
    let launches =
        [Launch { command: command.iter().map(ToString::to_string).collect(), ..Launch::default() }];
    let mut files = Files::new(&digests, earlier);
    let mut reads = 0;
    while let Err(UnreadLayer(digest)) = files.foreign_program(config.as_bytes(), &launches) {
        let content = layer_with(layers[digests.iter().position(|other| *other == digest).unwrap()]);
        let layer = SavedLayer { extent: Extent { offset: 0, size: content.len() as u64 }, is_gzip: true };
        files.read_layer(digest, Cursor::new(content), layer).unwrap();
        reads += 1;
    }
    let found = files.foreign_program(config.as_bytes(), &launches).unwrap();
    earlier.extend(files.into_lookups());
    (found.is_some(), reads)
}

fn is_foreign(layers: &[&str], command: &[&str]) -> bool {
    search(layers, command, &mut BTreeMap::new()).0
}

#[test]
fn later_search_reads_only_new_layers_unless_it_looks_for_another_path() {
    let earlier = &mut BTreeMap::new();
    let base = "bin/app=183, bin/other=62";
    assert_eq!(search(&[base, "page=one"], &[], earlier), (true, 2));
    assert_eq!(search(&[base, "page=two"], &[], earlier), (true, 1));
    assert_eq!(search(&[base, "bin/app=62"], &[], earlier), (false, 1));
    assert_eq!(search(&[base, "page=two"], &["other"], earlier), (false, 2));
}

#[test]
fn foreign_program_is_found_through_links_interpreters_and_shells() {
    assert!(is_foreign(&["bin/app=62", "bin/app=183"], &[]));
    assert!(is_foreign(&["bin>opt/x, opt/x/app>../y, opt/y>/real", "real=183"], &[]));
    assert!(is_foreign(&["bin/env=62, bin/node=183", "bin/app=#!/bin/env node\n"], &[]));
    assert!(is_foreign(&["bin/sh=62, server=183"], &["sh", "-c", "exec ./server -v"]));
}

#[test]
fn unused_removed_and_32_bit_programs_pass() {
    assert!(!is_foreign(&["bin/app=3, bin/other=183"], &[]));
    assert!(!is_foreign(&["bin/app=183, bin/qemu=62"], &["qemu", "/bin/app"]));
    assert!(!is_foreign(&["bin/app>app"], &[]));
    for removal in ["usr/bin/.wh.app=", ".wh.usr=", "usr/.wh..wh..opq="] {
        assert!(!is_foreign(&["usr/bin/app=183, bin/app=62", removal], &[]), "{removal}");
    }
}

proptest::proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(64))]

    #[test]
    fn tangled_links_and_interpreters_cause_no_rejection(
        files in proptest::collection::vec(
            r"(bin|bin/app|bin/env|bin/\.wh\.app)(=62|=\x7fELF|=#!(/bin/env )?(app)?|>(/|\.\./)?(bin|app|env))",
            1..6,
        ),
    ) {
        let layers = Vec::from_iter(files.iter().map(String::as_str).chain(["other=183"]));
        proptest::prop_assert!(!is_foreign(&layers, &[]));
        proptest::prop_assert!(is_foreign(&layers, &["/other"]));
    }
}
