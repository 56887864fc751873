//! The printed form of the images that the cluster stores.

use super::time::ago;
use super::words::{binary_size, some_of};
use super::{Row, View};
use serde::Serialize;
use swarm_model::{ImageRef, rfc3339};
use swarm_proto::v1;

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct ImageRow {
    pub reference: String,
    pub stack: String,
    platform: String,
    /// Uncompressed, in bytes.
    size: u64,
    /// Compressed, in bytes.
    stored_size: u64,
    pub kept: bool,
    pushed_at: String,
    pub services: Vec<String>,
    /// The releases that need it for a rollback.
    releases: Vec<ImageRelease>,
    copies: u32,
    managers: u32,
    #[serde(skip)]
    age_ms: u64,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct ImageRelease {
    stack: String,
    number: u32,
}

impl ImageRow {
    pub fn new(image: v1::ListedImage, managers: u32, now_ms: u64) -> Self {
        let release = |v1::ImageRelease { stack, number }| ImageRelease { stack, number };
        Self {
            reference: image.reference,
            stack: image.stack,
            platform: format!("{}/{}", image.os, image.architecture),
            size: image.size,
            stored_size: image.stored_size,
            kept: image.is_kept,
            pushed_at: rfc3339(image.pushed_ms),
            services: image.services,
            releases: image.releases.into_iter().map(release).collect(),
            copies: image.copies,
            managers,
            age_ms: now_ms.saturating_sub(image.pushed_ms),
        }
    }

    /// The services that use it, or else the releases that keep it.
    fn users(&self, no_trunc: bool) -> String {
        let list = |names: &[String]| if no_trunc { names.join(", ") } else { some_of(names) };
        let name = |release: &ImageRelease| format!("{} release {}", release.stack, release.number);
        let releases: Vec<String> = self.releases.iter().map(name).collect();
        match (self.services.is_empty(), releases.is_empty()) {
            (false, _) => list(&self.services),
            (true, false) => format!("({})", list(&releases)),
            (true, true) => "-".into(),
        }
    }
}

impl View for ImageRow {
    fn example() -> Self {
        Self { releases: vec![ImageRelease::default()], ..Self::default() }
    }
}

impl Row for ImageRow {
    const HEADERS: &'static [&'static str] = &["IMAGE", "SIZE", "SERVICES", "COPIES", "PUSHED", "KEPT"];

    fn cells(&self, no_trunc: bool) -> Vec<String> {
        vec![
            if no_trunc { self.reference.clone() } else { short_image(&self.reference) },
            binary_size(self.size),
            self.users(no_trunc),
            format!("{}/{}", self.copies, self.managers),
            ago(self.age_ms),
            if self.kept { "yes" } else { "no" }.into(),
        ]
    }

    fn id(&self, _: bool) -> &str {
        &self.reference
    }
}

/// Shortens an image of the cluster to `shop/web@3fa2b1c4d5e6`, which `image rm` accepts. Any other image stays as it is.
pub fn short_image(image: &str) -> String {
    match image.parse::<ImageRef>() {
        Ok(reference) => reference.short(),
        Err(_) => image.to_owned(),
    }
}

/// An image of the cluster has no tag, so it keeps its digest.
pub fn listed_image(image: &str) -> String {
    String::from(if ImageRef::is_meant_by(image) { image } else { swarm_spec::image::without_digest(image) })
}

#[cfg(test)]
#[test]
fn image_without_services_names_the_releases_that_keep_it() {
    let releases = vec![v1::ImageRelease { stack: "shop".into(), number: 3 }];
    let row = ImageRow::new(v1::ListedImage { releases, ..Default::default() }, 1, 0);
    assert_eq!(row.users(false), "(shop release 3)");
}
