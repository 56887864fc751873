//! Generates `src/generated/` from `proto/swarm/v1/*.proto`. Run it with `make proto`. It uses protox, so
//! protoc need not be installed.

use std::error::Error;
use std::path::{Path, PathBuf};
use tonic_prost_build::FileDescriptorSet;

/// Messages that contain a secret. `src/secret.rs` implements `Debug` for them.
const SECRET_MESSAGES: [&str; 29] = [
    "IssueRequest",
    "JoinTokenResponse",
    "CreateJoinTokenResponse",
    "BackupRequest",
    "InitResponse",
    "JoinRequest",
    "RestoreBegin",
    "RestoreResponse",
    "UnlockKeyResponse",
    "UnlockRequest",
    "RotateRootRequest",
    "SetLockRequest",
    "GossipKey",
    "PairSecret",
    "CreateServiceRequest",
    "UpdateServiceRequest",
    "CreateFileRequest",
    "UpdateFileRequest",
    "ServiceFile",
    "FetchFileResponse",
    "ResolveImageRequest",
    "ResolveImage",
    "EngineVolume",
    "StreamTicket",
    "Exec",
    "SiteKey",
    "UserFile",
    "BackupRepository",
    "ConfigureBackups",
];

fn main() -> Result<(), Box<dyn Error>> {
    let proto = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let generated = proto.join("src/generated");
    let sources = proto.join("proto");
    let descriptors = protox::compile(protos(&sources.join("swarm/v1"))?, [&sources])?;
    std::fs::write(generated.join("methods.txt"), methods(&descriptors))?;
    let secret = SECRET_MESSAGES.map(|message| format!(".swarm.v1.{message}"));
    tonic_prost_build::configure()
        // With ordered maps, equal messages have equal bytes, and maps convert to the model's without a copy.
        .btree_map(".")
        .bytes(".swarm.v1.StreamFrame")
        .bytes(".swarm.v1.BlobChunk")
        .codec_path("crate::SmallBufferCodec")
        .skip_debug(secret)
        .out_dir(generated)
        .compile_fds(descriptors)?;
    Ok(())
}

/// Sorted by name, so that the result does not depend on the file system.
fn protos(directory: &Path) -> Result<Vec<PathBuf>, std::io::Error> {
    let mut files: Vec<PathBuf> = std::fs::read_dir(directory)?
        .map(|entry| Ok(entry?.path()))
        .collect::<Result<_, std::io::Error>>()?;
    files.retain(|file| file.extension().is_some_and(|extension| extension == "proto"));
    files.sort();
    Ok(files)
}

/// One line `Service/Method` for each method.
fn methods(descriptors: &FileDescriptorSet) -> String {
    let services = descriptors.file.iter().flat_map(|file| &file.service);
    services
        .flat_map(|service| {
            service.method.iter().map(move |method| format!("{}/{}\n", service.name(), method.name()))
        })
        .collect()
}
