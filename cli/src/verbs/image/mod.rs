//! Commands about the images that the cluster stores. `stack deploy` uses the upload too.

mod cache;
mod docker;
mod export;
mod local;
mod parts;
pub mod platform;
mod progress;
mod push;
mod upload;

pub use docker::LocalDocker;
pub use export::{Export, unlinked_file};
pub use local::LocalImage;
pub use push::{Destination, claim, keep_alive, push, push_export};

use crate::args::image::{ImageCommand, ImageLsArgs, ImageRmArgs};
use crate::args::output::Format;
use crate::client::{Client, Target, allowing_stale, call, call_allowing_stale, request_id};
use crate::error::{CliError, list_help};
use crate::render::Printer;
use crate::render::image::{ImageRow, short_image};
use crate::render::words::binary_size;
use crate::stdio::{ErrorReport, print, say};
use crate::verbs::{filter, level};
use swarm_model::{IMAGES_LEVEL, ImageRef};
use swarm_proto::v1;

pub async fn dispatch(target: &Target, command: ImageCommand) -> Result<(), CliError> {
    match command {
        ImageCommand::Push(args) => push::run(&connect(target).await?, args).await,
        ImageCommand::Ls(args) => ls(target, args).await,
        ImageCommand::Rm(args) => rm(&connect(target).await?, args).await,
    }
}

async fn connect(target: &Target) -> Result<Client, CliError> {
    let client = Client::connect(target).await?;
    level::require(&client, IMAGES_LEVEL, "storing images").await?;
    Ok(client)
}

pub async fn list(client: &Client) -> Result<v1::ListImagesResponse, CliError> {
    call_allowing_stale(client.control().list_images(allowing_stale(v1::ListImagesRequest {}))).await
}

/// The full reference, if `image` has the short form that lists show, such as `shop/web@3fa2b1c4d5e6`. Docker rejects that form.
pub async fn expand_short(client: &Client, image: &str) -> Result<Option<String>, CliError> {
    if !swarm_spec::image::digest(image)
        .is_some_and(|digest| digest.bytes().all(|byte| byte.is_ascii_hexdigit()))
    {
        return Ok(None);
    }
    level::require(client, IMAGES_LEVEL, &format!("the short image reference \"{image}\"")).await?;
    let references =
        list(client).await?.images.into_iter().filter_map(|listed| listed.reference.parse::<ImageRef>().ok());
    let matches: Vec<ImageRef> = references.filter(|reference| reference.is_named_by(image)).collect();
    let error = match matches.as_slice() {
        [only] => return Ok(Some(only.to_string())),
        [] => CliError::NotFound(format!("image \"{image}\" not found in the cluster")),
        _ => CliError::Failed(format!("image \"{image}\" is ambiguous ({} matches)", matches.len())),
    };
    Err(error.with_help("`swarmctl image ls -q` prints the full references"))
}

async fn ls(target: &Target, args: ImageLsArgs) -> Result<(), CliError> {
    let printer = Printer::<ImageRow>::list(&args.output)?;
    let client = connect(target).await?;
    let listed = list(&client).await?;
    let v1::ListImagesResponse { images, managers, silent_managers, used_bytes, limit_bytes, .. } = listed;
    let now_ms = swarm_os::now_ms();
    let rows = images.into_iter().map(|image| ImageRow::new(image, managers, now_ms));
    let rows: Vec<_> = rows.filter(|row| filter::image(row, &args.output.filters)).collect();
    print(&printer.rows(&rows)?)?;
    if silent_managers > 0 {
        say(&format!(
            "warning: {silent_managers} of {managers} managers did not respond, so their copies are not counted"
        ));
    }
    if !args.output.quiet && matches!(args.output.format, None | Some(Format::Table)) {
        say(&format!("Images use {} of {}, compressed.", binary_size(used_bytes), binary_size(limit_bytes)));
    }
    Ok(())
}

async fn rm(client: &Client, args: ImageRmArgs) -> Result<(), CliError> {
    let mut report = ErrorReport::with_not_found_help(list_help::IMAGES);
    for image in &args.images {
        report.ok(remove(client, image).await);
        if report.should_stop() {
            break;
        }
    }
    report.finish()
}

async fn remove(client: &Client, image: &str) -> Result<(), CliError> {
    let request = v1::RemoveImageRequest { image: image.to_owned(), request_id: request_id()? };
    let removed = call(client.control().remove_image(request)).await?;
    print(&format!("Removed image {}.\n", short_image(&removed.reference)))
}
