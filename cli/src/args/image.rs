//! Arguments of `image …`.

use super::filter;
use super::output::ListOutput;
use super::values::reference;
use clap::{Args, Subcommand};

#[derive(Debug, Subcommand)]
pub enum ImageCommand {
    /// Upload an image from your Docker to the cluster, and print its reference
    Push(ImagePushArgs),
    /// List the images that the cluster stores
    #[command(visible_alias = "list")]
    Ls(ImageLsArgs),
    /// Remove one or more images that no service needs
    #[command(visible_alias = "remove")]
    Rm(ImageRmArgs),
}

#[derive(Debug, Args)]
#[command(
    after_help = "The image stays until you remove it. Use the printed reference as a service's image.\n\nExample: swarmctl service \
                  update --image \"$(swarmctl image push --stack shop web:1.5)\" shop_web"
)]
pub struct ImagePushArgs {
    /// Stack that owns the image [default: a deployer's stack, otherwise none]
    #[arg(long, value_name = "STACK", value_parser = reference)]
    pub stack: Option<String>,
    /// Name of the image in the cluster [default: the last part of its repository]
    #[arg(long, value_name = "NAME", value_parser = reference)]
    pub name: Option<String>,
    /// Name or ID of a local image, as shown by `docker image ls`
    #[arg(value_name = "IMAGE", value_parser = reference)]
    pub image: String,
}

#[derive(Debug, Args)]
#[command(mut_arg("filters", |arg| filter::IMAGES.define(arg)))]
#[command(mut_arg("quiet", |arg| arg.help("Only display references")))]
pub struct ImageLsArgs {
    #[command(flatten)]
    pub output: ListOutput,
}

#[derive(Debug, Args)]
pub struct ImageRmArgs {
    /// Image as shown by `image ls`, its reference, a prefix of its digest, or STACK/NAME
    #[arg(value_name = "IMAGE", required = true, value_parser = reference)]
    pub images: Vec<String>,
}
