//! Tests flags and the configuration file, as operators write them.

use super::config::as_dns_name;
use super::file::{KEYS, parse};
use super::*;
use clap::CommandFactory;
use swarm_model::is_dns_name;
use swarm_worker::DockerConfig;

#[test]
fn system_name_becomes_a_dns_name_and_typed_name_must_be_one() {
    for (own, name) in [
        ("node-3.example.com", "node-3.example.com"),
        ("h_1", "h_1"),
        ("-my host!.lan.", "my-host.lan"),
        ("bür\u{1b}[7mo", "b-r--7mo"),
    ] {
        assert_eq!(as_dns_name(own), name);
        assert!(is_dns_name(name));
    }
    for typed in ["a b", "a\nb", "-a"] {
        let flag = format!("--hostname={typed}");
        let error = Args::parse_from(["swarmd", &flag]).resolve().unwrap_err();
        assert!(error.to_string().contains("DNS name"), "{error}");
    }
}

/// The lines `#key = value` of the packaged configuration file: key, value, and whether the value is only an example, because
/// the comment above it names the default.
fn packaged_settings() -> Vec<(&'static str, &'static str, bool)> {
    let paragraphs = include_str!("../../../deploy/package/swarmd.toml").split("\n\n");
    let settings = paragraphs.flat_map(|paragraph| {
        let is_example = paragraph.contains("Default: ");
        let lines = paragraph.lines().filter_map(|line| line.strip_prefix('#'));
        let lines = lines.filter(|line| line.starts_with(|c: char| c.is_ascii_lowercase()));
        lines.filter_map(move |line| line.split_once(" = ").map(|(key, value)| (key, value, is_example)))
    });
    settings.collect()
}

#[test]
fn packaged_file_has_every_flag_with_its_default() {
    let command = Args::command();
    let flags = command.get_arguments().filter(|arg| !arg.is_hide_set()).filter_map(clap::Arg::get_long);
    let flags: Vec<&str> = flags.filter(|flag| *flag != "config").collect();
    assert_eq!(flags, KEYS, "the configuration file does not accept every flag");
    let settings = packaged_settings();
    let keys: Vec<&str> = settings.iter().map(|(key, ..)| *key).collect();
    assert_eq!(keys, KEYS, "deploy/package/swarmd.toml does not show every setting");

    let (defaults, defaults_and_examples) = (false, true);
    let resolve = |with_examples: bool| {
        let shown = settings.iter().filter(|(_, _, is_example)| with_examples || !is_example);
        let mut args = parse(&shown.map(|(key, value, _)| format!("{key} = {value}\n")).collect::<String>())?;
        args.hostname.get_or_insert("h".into());
        args.resolve()
    };
    let default = Args::parse_from(["swarmd", "--hostname", "h"]).resolve().unwrap();
    assert_eq!(resolve(defaults).unwrap(), default);
    let example = resolve(defaults_and_examples).unwrap();
    assert!(example.hostname != "h" && example.metrics_addr.is_some() && example.host_pid.is_some());
}

#[test]
fn manual_and_help_have_every_setting_with_its_default() {
    let page = include_str!("../../../docs/reference/configuration.md");
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `")?.split_once("` | "));
    let rows: Vec<(&str, &str)> = rows.filter(|(key, _)| !key.starts_with('-')).collect();
    let keys: Vec<&str> = rows.iter().map(|(key, _)| *key).collect();
    assert_eq!(keys, KEYS, "docs/reference/configuration.md does not list every setting");
    assert!(page.contains("`--config FILE`"));

    let command = Args::command();
    for ((key, value, _), (_, row)) in
        packaged_settings().iter().zip(rows).filter(|((.., is_example), _)| !is_example)
    {
        let value = value.trim_matches('"');
        assert!(row.starts_with(&format!("`{value}` | ")), "{key} in docs/reference/configuration.md: {row}");
        let flag = command.get_arguments().find(|arg| arg.get_long() == Some(*key)).unwrap();
        let help = flag.get_help().unwrap().to_string();
        assert!(help.ends_with(&format!("[default: {value}]")), "--{key}: {help}");
    }
}

#[test]
fn settings_are_read_in_common_spellings() {
    let file = parse(
        "State_Dir = \"~/swarm\"\nrun-dir = \"\"\nlog-format = \"JSON\"\nlog-level = \" info \"\n\
         metrics-addr = \"http://localhost:7947/metrics\"\nhost-pid = \"1\"\n\
         docker-socket = \"unix:///run/docker.sock\"\nfast-path = \"off \"\ndocker-api-socket = \"/a/b.sock \"\n",
    )
    .unwrap();
    assert_eq!(file.state_dir, std::env::home_dir().map(|home| home.join("swarm")));
    assert_eq!((file.run_dir, file.log_format), (None, Some(LogFormat::Json)));
    assert_eq!((file.log_level.as_deref(), file.host_pid), (Some("info"), Some(1)));
    assert_eq!(file.metrics_addr, "127.0.0.1:7947".parse().ok());
    assert_eq!(file.docker_socket, Some("/run/docker.sock".into()));
    assert_eq!((file.fast_path, file.docker_api_socket), (Some(FastPath::Off), Some("/a/b.sock".into())));
}

#[test]
fn wrong_setting_is_named_with_the_expected_value() {
    for (text, expected) in [
        ("metrics-addr = \":7947\"", "127.0.0.1:7947 for this host only, or 0.0.0.0:7947"),
        ("metrics-addr = 7947", "missing IP address"),
        ("election-timeout = 2000", "from 250ms to 5s with its unit"),
        ("election-timeout = \"249ms\"", "from 250ms to 5s"),
        ("election-timeout = \"5.001s\"", "from 250ms to 5s"),
        ("log-format = \"smoke\"", "text, json"),
        ("hostname = true", "`hostname` must be a quoted string"),
        ("state-dir = \"/a\"\nstate_dir = \"/b\"", "multiple times"),
        ("state-dir = /a", "line 1: strings must be quoted, as in `state-dir = \"/a\""),
        (
            "run-dir = \"/a\"\nlog-level = info # all",
            "line 2: strings must be quoted, as in `log-level = \"info\"",
        ),
        ("metrics-addr = 127.0.0.1:9323", "strings must be quoted"),
        ("metrics-addr = [::1]:9323", "strings must be quoted"),
        ("hostname = 01-node", "strings must be quoted"),
        ("state-dir = \"$HOME/state\"", "absolute path"),
        ("state-dir = \"/home/$USER/state\"", "absolute path"),
        ("docker-socket = \"tcp://127.0.0.1:2375\"", "unix://PATH"),
    ] {
        let said = parse(text).unwrap_err().to_string();
        assert!(said.contains(expected) && !said.contains("--help"), "{text}: {said}");
    }
}

#[test]
fn election_timeout_sets_the_timing_of_raft() {
    let flags = ["swarmd", "--hostname", "h", "--election-timeout", "1.5 s"];
    let timing = Args::parse_from(flags).resolve().unwrap().timing;
    assert_eq!((timing.election_min_ms, timing.election_max_ms), (1_500, 2_400));
}

#[test]
fn paths_in_flags_are_read_as_in_the_file() {
    let state_dir = |path| Args::try_parse_from(["swarmd", "--state-dir", path]).map(|args| args.state_dir);
    assert_eq!(state_dir("/srv/swarmd ").unwrap(), Some("/srv/swarmd".into()));
    assert!(state_dir("$HOME/state").unwrap_err().to_string().contains("shell variables"));
}

#[test]
fn docker_api_socket_is_never_the_engines() {
    let resolve =
        |flags: &[&str]| Args::parse_from(["swarmd", "--hostname", "h"].iter().chain(flags)).resolve();
    let socket = |flags: &[&str]| resolve(flags).unwrap().docker_api_socket;
    assert_eq!(socket(&["--run-dir", "/a"]), Some("/a/docker.sock".into()));
    assert_eq!(socket(&["--docker-api-socket", "none"]), None);
    for flags in [
        ["--docker-socket", "/run/swarmd/docker.sock"],
        ["--docker-api-socket", "/run/docker.sock"],
        ["--docker-api-socket", "/run/swarmd/swarmd.sock"],
        ["--docker-api-socket", "/run/swarmd/docker-plugin.sock"],
    ] {
        let said = resolve(&flags).unwrap_err().to_string();
        assert!(said.contains("docker-api-socket"), "{flags:?}: {said}");
    }
}

#[test]
fn flag_overrides_the_file_and_unknown_keys_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("swarmd.toml");
    std::fs::write(
        &path,
        "state-dir = \"/a\"\nrun-dir = \"/b\"\nhostname = \"h\"\nmetrics-addr = \"127.0.0.1:9\"\n",
    )
    .unwrap();
    let file = path.to_str().unwrap();
    let config = Args::parse_from(["swarmd", "--config", file, "--run-dir", "/c"]).resolve().unwrap();
    assert_eq!((config.state_dir, config.run_dir), ("/a".into(), "/c".into()));
    assert_eq!((config.hostname.as_str(), config.metrics_addr), ("h", "127.0.0.1:9".parse().ok()));

    let docker =
        |socket: &str| Args::parse_from(["swarmd", "--docker-socket", socket]).resolve().unwrap().docker;
    assert_eq!(docker("none"), None);
    let plugins = "/run/docker/plugins".into();
    assert_eq!(docker("/d.sock"), Some(DockerConfig { socket: "/d.sock".into(), plugins }));

    std::fs::write(&path, "statedir = \"/a\"\n").unwrap();
    let error = Args::parse_from(["swarmd", "--config", file]).resolve().unwrap_err();
    let said = format!("{error:#}");
    assert!(said.contains("statedir") && said.matches("run-dir").count() == 1, "{said}");
}

#[test]
fn standby_reads_the_file_but_skips_an_invalid_one() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("swarmd.toml");
    for (text, state_dir) in [("state-dir = \"/a\"", "/a"), ("statedir = \"/a\"", "/var/lib/swarmd")] {
        std::fs::write(&path, text).unwrap();
        let args = Args::parse_from(["swarmd", "--standby", "--config", path.to_str().unwrap()]);
        assert_eq!(args.resolve_for_standby().unwrap().state_dir, PathBuf::from(state_dir));
    }
}
