//! `update`: changes settings of the cluster.

use super::{encryption, http_settings, notifications, unlock_key};
use crate::args::swarm::{OnOff, SchedulingArg, UpdateArgs};
use crate::client::{Client, Target, call, request_id};
use crate::error::CliError;
use crate::render::words::binary_size;
use crate::stdio::{print, print_warnings, say};
use crate::verbs::{backups, image, level};
use swarm_model::{
    HttpSettingsChange, IMAGES_LEVEL, RESCHEDULE_LEVEL, ROUTES_LEVEL, SettingsChange, TUNNELS_LEVEL,
};
use swarm_proto::v1;

/// A smaller limit, except 0, probably lacks its unit.
const MIN_IMAGE_STORAGE_BYTES: u64 = 1 << 20;

pub async fn run(target: &Target, args: UpdateArgs) -> Result<(), CliError> {
    if args.image_storage.is_some_and(|bytes| (1..MIN_IMAGE_STORAGE_BYTES).contains(&bytes)) {
        return Err(CliError::Usage("`--image-storage` must be 0 or at least 1MiB".into())
            .with_help("add a unit, as in 20GiB"));
    }
    let wanted = SettingsChange { http: http_settings::change(&args)?, ..settings_change(&args) };
    // Only a manager knows the pools that the new ones must not overlap, and the port that a new one must differ from.
    let http = HttpSettingsChange { http_port: None, https_port: None, ..wanted.http.clone() };
    super::check(&SettingsChange {
        added_addr_pools: Vec::new(),
        http,
        encryption_port: None,
        ..wanted.clone()
    })?;
    let of_backups = backups::settings::change(&args)?;
    let of_notifications = notifications::change(&args).await?;
    let client = Client::connect(target).await?;
    if let Some(change) = of_notifications {
        notifications::apply(&client, change).await?;
    }
    if let Some(change) = of_backups {
        backups::settings::apply(target, change).await?;
    }
    let settings = update_settings(&client, wanted).await?;
    match args.autolock {
        Some(true) => {
            unlock_key::lock(&client, |key| format!("{}\n", unlock_key::instructions(key))).await?;
        }
        Some(false) => disable_autolock(&client).await?,
        None => {}
    }
    if let Some(wanted) = args.encryption {
        encryption::wait(&client, wanted.is_on(), settings.encryption_or_default().step).await?;
    }
    print("Swarm updated.\n")
}

/// Also warns about unreachable managers. Their files stay encrypted with the current key, which no manager can show afterwards.
async fn disable_autolock(client: &Client) -> Result<(), CliError> {
    let request =
        v1::SetLockRequest { lock: v1::Lock::Off.into(), request_id: request_id()?, key: String::new() };
    call(client.control().set_lock(request)).await?;
    let nodes = client.nodes().await?;
    let unreachable: Vec<String> =
        nodes.into_iter().filter(is_unreachable_manager).map(|node| node.hostname).collect();
    if !unreachable.is_empty() {
        say(&format!(
            "warning: managers that are down stay locked, and need the current unlock key to start; keep it for {}",
            unreachable.join(", ")
        ));
    }
    Ok(())
}

fn is_unreachable_manager(node: &v1::Node) -> bool {
    node.manager.as_ref().is_some_and(|manager| manager.reachability() == v1::Reachability::Unreachable)
}

/// All settings except those for HTTP, and autolock, which has its own request.
fn settings_change(args: &UpdateArgs) -> SettingsChange {
    SettingsChange {
        cert_expiry_ms: args.cert_expiry,
        cert_grace_ms: args.cert_grace,
        heartbeat_ms: args.dispatcher_heartbeat,
        reschedule_after_ms: args.reschedule_after,
        key_rotation_ms: args.key_rotation,
        snapshot_interval: args.snapshot_interval,
        max_snapshots: args.max_snapshots,
        task_history: args.task_history_limit,
        is_scheduling_paused: args.scheduling.map(|scheduling| scheduling == SchedulingArg::Pause),
        image_storage_bytes: args.image_storage,
        image_retention_ms: args.image_retention,
        encrypts: args.encryption.map(OnOff::is_on),
        encryption_port: args.encryption_port,
        added_addr_pools: args.added_addr_pools.clone(),
        ..SettingsChange::default()
    }
}

/// Changes the settings, if any was given, and returns the new ones.
async fn update_settings(client: &Client, wanted: SettingsChange) -> Result<v1::ClusterSettings, CliError> {
    if wanted == SettingsChange::default() {
        return Ok(v1::ClusterSettings::default());
    }
    if wanted.changes_encryption() {
        level::require(client, TUNNELS_LEVEL, "encryption").await?;
    }
    if wanted.reschedule_after_ms.is_some() {
        level::require(client, RESCHEDULE_LEVEL, "--reschedule-after").await?;
    }
    let http = (!wanted.http.is_empty()).then(|| v1::HttpSettingsChange::from(&wanted.http));
    if http.is_some() {
        level::require(client, ROUTES_LEVEL, "changing the settings of HTTP routes").await?;
    }
    if wanted.needs_images_level() {
        level::require(client, IMAGES_LEVEL, "changing the settings of images").await?;
    }
    if let Some(limit) = wanted.image_storage_bytes
        && let Ok(listed) = image::list(client).await
        && limit < listed.used_bytes
    {
        let used = binary_size(listed.used_bytes);
        say(&format!(
            "warning: images already use {used}, which exceeds the new limit, so uploads of new layers will fail"
        ));
    }
    let pools: Vec<String> = wanted.added_addr_pools.iter().map(ToString::to_string).collect();
    let request = v1::UpdateClusterRequest {
        added_addr_pools: pools.clone(),
        cert_expiry_ms: wanted.cert_expiry_ms,
        cert_grace_ms: wanted.cert_grace_ms,
        heartbeat_ms: wanted.heartbeat_ms,
        reschedule_after_ms: wanted.reschedule_after_ms,
        key_rotation_ms: wanted.key_rotation_ms,
        snapshot_interval: wanted.snapshot_interval,
        max_snapshots: wanted.max_snapshots,
        task_history: wanted.task_history,
        is_scheduling_paused: wanted.is_scheduling_paused,
        http,
        image_storage_bytes: wanted.image_storage_bytes,
        image_retention_ms: wanted.image_retention_ms,
        encrypts: wanted.encrypts,
        encryption_port: wanted.encryption_port.map(u32::from),
        request_id: request_id()?,
        ..Default::default()
    };
    let v1::UpdateClusterResponse { cluster, warnings } =
        call(client.control().update_cluster(request)).await?;
    print_warnings(&warnings);
    let settings = cluster.and_then(|cluster| cluster.settings).unwrap_or_default();
    // An older manager ignores these fields.
    let ignored = if wanted.is_scheduling_paused == Some(true) && !settings.is_scheduling_paused {
        "pause scheduling"
    } else if pools.iter().any(|pool| !settings.default_addr_pools.contains(pool)) {
        "add an address pool"
    } else if wanted.task_history.is_some() && settings.task_history.is_none() {
        "set the task history limit"
    } else {
        return Ok(settings);
    };
    Err(CliError::Failed(format!("cannot {ignored}: the manager runs an older release"))
        .with_help("upgrade all managers"))
}
