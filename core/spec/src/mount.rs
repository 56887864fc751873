//! Volumes, bind mounts, tmpfs mounts and image mounts.

use crate::field::keywords;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

crate::object! {
    Mount {
        kind: Option<MountType> = "Type",
        /// A volume, a path on the host or an image. Empty for an anonymous volume and for tmpfs.
        source: String = "Source",
        target: String = "Target",
        read_only: bool = "ReadOnly",
        consistency: String = "Consistency",
        bind: BindOptions = "BindOptions",
        volume: VolumeOptions = "VolumeOptions",
        image: ImageOptions = "ImageOptions",
        tmpfs: TmpfsOptions = "TmpfsOptions",
    }

    BindOptions {
        propagation: String = "Propagation",
        non_recursive: bool = "NonRecursive",
        create_mountpoint: bool = "CreateMountpoint",
        read_only_non_recursive: bool = "ReadOnlyNonRecursive",
        read_only_force_recursive: bool = "ReadOnlyForceRecursive",
    }

    VolumeOptions {
        no_copy: bool = "NoCopy",
        labels: BTreeMap<String, String> = "Labels",
        driver: Driver = "DriverConfig",
        subpath: String = "Subpath",
    }

    /// A volume driver or a log driver.
    Driver {
        /// Empty for the engine's default.
        name: String = "Name",
        options: BTreeMap<String, String> = "Options",
    }

    ImageOptions {
        subpath: String = "Subpath",
    }

    TmpfsOptions {
        size_bytes: u64 = "SizeBytes",
        mode: u32 = "Mode",
        /// Each option is `[FLAG]` or `[KEY, VALUE]`.
        options: Vec<Vec<String>> = "Options",
    }
}

keywords! {
    MountType {
        Bind = "bind",
        Volume = "volume",
        Tmpfs = "tmpfs",
        Image = "image",
        NamedPipe = "npipe",
        Cluster = "cluster",
    } expected "bind, volume, tmpfs or image"
}
