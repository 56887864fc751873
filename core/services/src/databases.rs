//! Recognizes the volume of a common database by the directory in which its usual image keeps the data.

use swarm_spec::image::repository;
use swarm_spec::{ContainerSpec, is_within};

const DATA_DIRECTORIES: [&str; 11] = [
    "/bitnami/mariadb",
    "/bitnami/mongodb",
    "/bitnami/mysql",
    "/bitnami/postgresql",
    "/bitnami/redis",
    "/data/db",
    "/usr/share/elasticsearch/data",
    "/var/lib/cassandra",
    "/var/lib/clickhouse",
    "/var/lib/mysql",
    "/var/lib/postgresql",
];
/// These use `/data`, like many programs that can share their files.
const IMAGES_WITH_DATA: [&str; 2] = ["redis", "valkey"];

pub fn holds_database(container: &ContainerSpec, volume: &str) -> bool {
    let mut mounts = container.mounts.iter().filter(|mount| mount.source == volume && !mount.read_only);
    mounts.any(|mount| is_data_directory(container, mount.target.trim_end_matches('/')))
}

pub fn is_database(container: &ContainerSpec) -> bool {
    let mut written = container.mounts.iter().filter(|mount| !mount.read_only);
    keeps_database_in_data(&container.image)
        || written.any(|mount| is_data_directory(container, &mount.target))
}

pub fn is_data_directory(container: &ContainerSpec, target: &str) -> bool {
    let mut configured = container.env.iter().filter_map(|entry| entry.strip_prefix("PGDATA="));
    DATA_DIRECTORIES.iter().any(|directory| is_within(target, directory))
        || configured.any(|directory| is_within(directory, target))
        || is_redis_directory(container, target)
}

pub fn is_redis_directory(container: &ContainerSpec, target: &str) -> bool {
    target == "/data" && keeps_database_in_data(&container.image)
}

fn keeps_database_in_data(image: &str) -> bool {
    repository(image).rsplit('/').next().is_some_and(|name| IMAGES_WITH_DATA.contains(&name))
}

#[cfg(test)]
#[test]
fn database_is_known_by_its_directory_its_setting_or_its_image() {
    use alloc::vec;

    for (image, env, target, is_database) in [
        ("db", "A=1", "/var/lib/postgresql/data/", true),
        ("db", "A=1", "/var/lib/mysql", true),
        ("db", "PGDATA=/srv/pg/17", "/srv/pg", true),
        ("example.com:5000/valkey/valkey:8@sha256:0", "A=1", "/data", true),
        ("db", "A=1", "/var/lib/mysql-files", false),
        ("db", "PGDATA=/srv/pg", "/srv/p", false),
        ("redis/insight", "A=1", "/data", false),
    ] {
        let mount = swarm_spec::Mount { source: "data".into(), target: target.into(), ..Default::default() };
        let container = ContainerSpec {
            image: image.into(),
            env: vec![env.into()],
            mounts: vec![mount],
            ..Default::default()
        };
        assert_eq!(holds_database(&container, "data"), is_database, "{image} {env} {target}");
        assert!(!holds_database(&container, "uploads"));
    }
}
