//! `rejoin`: tells this node a manager's new address after all addresses have changed.

use crate::args::swarm::RejoinArgs;
use crate::client::{Client, Target, call_as_typed};
use crate::error::CliError;
use crate::stdio::{print, print_warnings, say};
use swarm_proto::v1;

pub async fn run(target: &Target, args: RejoinArgs) -> Result<(), CliError> {
    let client = Client::connect(target).await?;
    let request = v1::RejoinRequest {
        advertise_addr: args.advertise_addr.unwrap_or_default(),
        listen_addr: args.listen_addr.unwrap_or_default(),
        data_path_addr: args.data_path_addr.unwrap_or_default(),
        data_path_advertise_addr: args.data_path_advertise_addr.unwrap_or_default(),
        remote_addrs: args.managers,
    };
    let found = call_as_typed(client.membership()?.rejoin(request)).await?;
    let manager = if found.hostname.is_empty() { &found.manager } else { &found.hostname };
    print(&format!(
        "Manager {manager} is reachable at {}; other nodes reach this node at {}.\n",
        found.addr, found.advertise_addr
    ))?;
    print_warnings(&found.warnings);
    if !found.quorum {
        say(
            "note: the managers have no quorum yet; run `swarmctl rejoin` on the other managers too, with the address of a reachable manager",
        );
    }
    Ok(())
}
