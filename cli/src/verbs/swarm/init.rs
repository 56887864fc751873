//! `init`: creates a cluster with this host as its first manager, or recovers one with `--force-new-cluster`.

use super::unlock_key::{self, instructions};
use super::{encryption, join_command};
use crate::args::swarm::{InitArgs, OnOff};
use crate::client::{Client, DEADLINE, RECOVERY_DEADLINE, Target, call_as_typed_within};
use crate::error::CliError;
use crate::stdio::{print, print_warnings};
use swarm_model::{ClusterSettings, Encryption, check_labels};
use swarm_proto::v1;

pub async fn run(target: &Target, args: InitArgs) -> Result<(), CliError> {
    let (recovering, autolock) = (args.force_new_cluster, args.autolock);
    let request = request(args)?;
    let encrypts = request.encrypts == Some(true);
    let client = Client::connect(target).await?;
    let deadline = if recovering { RECOVERY_DEADLINE } else { DEADLINE };
    let response = call_as_typed_within(deadline, client.membership()?.init(request)).await?;
    print_warnings(&response.warnings);
    print(&if recovering { recovery_message(&response) } else { init_message(&response) })?;
    if autolock {
        unlock_key::lock(&client, |key| format!("\n{}", instructions(key))).await?;
    }
    if encrypts {
        encryption::confirm(&client).await?;
    }
    Ok(())
}

fn recovery_message(response: &v1::InitResponse) -> String {
    format!(
        "Swarm recovered: current node ({}) is now its only manager, with all nodes, networks and tokens that it knew.\n\n\
         Former managers become workers when they reconnect. To make one a manager again, run `swarmctl node promote`.\n\
         To add a worker to this swarm, run the following command:\n\n{}",
        response.node,
        join_command(&response.join_token_worker, &response.advertise_addr),
    )
}

fn init_message(response: &v1::InitResponse) -> String {
    format!(
        "Swarm initialized: current node ({}) is now a manager.\n\n\
         To add a worker to this swarm, run the following command:\n\n{}\n\
         To add a manager to this swarm, run 'swarmctl join-token manager' and follow the instructions.\n",
        response.node,
        join_command(&response.join_token_worker, &response.advertise_addr),
    )
}

fn request(args: InitArgs) -> Result<v1::InitRequest, CliError> {
    check(&args)?;
    let addresses = args.addresses;
    Ok(v1::InitRequest {
        advertise_addr: addresses.advertise_addr.unwrap_or_default(),
        listen_addr: addresses.listen_addr.unwrap_or_default(),
        data_path_addr: addresses.data_path_addr.unwrap_or_default(),
        data_path_advertise_addr: addresses.data_path_advertise_addr.unwrap_or_default(),
        data_path_port: args.data_path_port.unwrap_or(0).into(),
        default_addr_pools: args.default_addr_pools.iter().map(ToString::to_string).collect(),
        subnet_prefix: args.default_addr_pool_mask_length.unwrap_or(0).into(),
        availability: v1::Availability::from(addresses.availability).into(),
        cert_expiry_ms: args.cert_expiry.unwrap_or(0),
        heartbeat_ms: args.dispatcher_heartbeat.unwrap_or(0),
        snapshot_interval: args.snapshot_interval.unwrap_or(0),
        max_snapshots: args.max_snapshots.unwrap_or(0),
        labels: addresses.labels.into_iter().collect(),
        encrypts: args.encryption.map(OnOff::is_on),
        encryption_port: args.encryption_port.unwrap_or(0).into(),
        force_new_cluster: args.force_new_cluster,
        // The lock is requested separately afterwards. If the unlock key came in the response to `init` and that response were lost, nobody
        // would know the key.
        autolock: false,
        ..Default::default()
    })
}

/// Checks the settings by the same rules as the daemon. This must happen here too, because the daemon cannot reject an explicit zero: in the
/// request, zero means "not set".
fn check(args: &InitArgs) -> Result<(), CliError> {
    let defaults = super::default_settings();
    let settings = ClusterSettings {
        default_addr_pools: match args.default_addr_pools.as_slice() {
            [] => defaults.default_addr_pools.clone(),
            given => given.to_vec(),
        },
        subnet_prefix: args.default_addr_pool_mask_length.unwrap_or(defaults.subnet_prefix),
        data_path_port: args.data_path_port.unwrap_or(defaults.data_path_port),
        cert_expiry_ms: args.cert_expiry.unwrap_or(defaults.cert_expiry_ms),
        heartbeat_ms: args.dispatcher_heartbeat.unwrap_or(defaults.heartbeat_ms),
        snapshot_interval: args.snapshot_interval.unwrap_or(defaults.snapshot_interval),
        max_snapshots: args.max_snapshots.unwrap_or(defaults.max_snapshots),
        encryption: Encryption {
            port: args.encryption_port.unwrap_or(Encryption::DEFAULT_PORT),
            ..defaults.encryption
        },
        ..defaults
    };
    settings.check_requested().map_err(|e| CliError::from_message(CliError::Usage, &e.to_string()))?;
    let labels = args.addresses.labels.iter().cloned().collect();
    check_labels(&labels).map_err(|e| CliError::from_message(CliError::Usage, &e.to_string()))
}
