//! Arguments of `ui`.

use super::values::positive;
use clap::Args;

#[derive(Debug, Args)]
#[command(after_help = "Example: ssh -t -L 8080:127.0.0.1:8080 host1 swarmctl ui --port 8080")]
pub struct UiArgs {
    /// Port to listen on at 127.0.0.1, for example for SSH forwarding [default: any free port]
    #[arg(long, value_name = "N", value_parser = positive(u16::MAX))]
    pub port: Option<u16>,
}
