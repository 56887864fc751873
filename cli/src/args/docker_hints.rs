//! Tips for Docker users: when a Docker command or flag does not exist here, the error says what to use instead. clap's guess of a
//! similar spelling is only for typos, so no word of Docker's client gets one.

use super::Cli;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::{CommandFactory, Error};

/// The commands under which the tip applies, the unknown words that trigger it, and its text.
type Hint = (&'static [&'static str], &'static [&'static str], &'static str);

/// The empty command stands for `swarmctl` without a subcommand.
const TOP: &[&str] = &[""];
const TOP_OR_SERVICE: &[&str] = &["", "service", "stack"];
const TOP_OR_NODE: &[&str] = &["", "node"];

#[rustfmt::skip]
const COMMAND_HINTS: &[Hint] = &[
    // Services and stacks
    (TOP, &["deploy", "up", "compose"], DEPLOY),
    (&["service"], &["deploy", "up"], DEPLOY),
    (&["stack"], &["create", "update"], DEPLOY),
    (TOP, &["down"], "use `swarmctl stack rm STACK`"),
    (TOP, &["logs", "log"], "use `swarmctl service logs SERVICE` or `swarmctl stack logs STACK`"),
    (&["", "stack"], &["scale"], "use `swarmctl service scale SERVICE=NUMBER`"),
    (&[""], &["rollback"], "use `swarmctl stack rollback STACK` or `swarmctl service rollback SERVICE`"),
    (TOP, &["services"], "use `swarmctl service ls` or `swarmctl stack services STACK`"),
    (&["", "service"], &["task", "tasks"], "use `swarmctl service ps SERVICE`"),
    (&["", "stack"], &["restart"], "use `swarmctl service restart SERVICE`"),
    (&["job"], &["logs", "ps", "inspect", "rm"], "a job is a service: use `swarmctl service logs`, `service ps`, `service inspect` or `service rm`"),
    (TOP_OR_SERVICE, &["start"], "to start a stopped service, use `swarmctl service scale SERVICE=NUMBER`"),
    (TOP_OR_SERVICE, &["stop", "kill"], "to stop a service, use `swarmctl service scale SERVICE=0`"),
    (&["service", "stack"], &["attach"], EXEC),
    (&["stack"], &["exec"], EXEC),
    (&["stack"], &["inspect"], "use `swarmctl stack services STACK` and `service inspect SERVICE`"),
    (&["secret", "config"], &["update"], "to change the content, edit the stack's file and deploy again, or create one with a new name"),
    (&["volume"], &["create"], "a volume is created when a task first mounts it, or by `swarmctl volume import`"),
    (&["volume"], &["prune"], "use `swarmctl volume ls --filter status=unused` and `volume rm NAME`"),
    // Nodes and networks
    (TOP, &["promote"], "use `swarmctl node promote NODE`"),
    (TOP, &["demote"], "use `swarmctl node demote NODE`"),
    (TOP_OR_NODE, &["drain"], "use `swarmctl node update --availability drain NODE`"),
    (TOP_OR_NODE, &["pause"], "to pause a node, use `swarmctl node update --availability pause NODE`"),
    (TOP_OR_NODE, &["unpause"], "to resume a node, use `swarmctl node update --availability active NODE`"),
    (TOP, &["connect"], "use `swarmctl network connect NETWORK SANDBOX`"),
    (TOP, &["disconnect"], "use `swarmctl network disconnect NETWORK SANDBOX`"),
    // Other Docker commands
    (TOP, &["docker"], "omit `docker`, as in `swarmctl service ls`"),
    (TOP, &["ls", "list"], "use `swarmctl service ls`, `stack ls`, `node ls` or `network ls`"),
    (TOP, &["inspect"], "name the kind of object, as in `swarmctl service inspect` or `node inspect`"),
    (TOP, &["create"], "use `swarmctl service create`, `stack deploy`, `network create`, `secret create` or `config create`"),
    (TOP, &["cp"], "use `swarmctl service exec SERVICE -- cat FILE` for a file, or `volume export` and `volume import` for a volume"),
    (TOP, &["container", "rename", "wait"], "use `docker` on the container's node; `swarmctl service ps SERVICE` shows the node"),
    (TOP, &["login", "logout"], "for a registry, use `docker login`, and deploy with `--with-registry-auth`; for a cluster, use `swarmctl context create`"),
    (&["", "image"], &["load", "import"], "load the image into your Docker, and use `swarmctl image push IMAGE`"),
    (&["", "image"], &["save", "tag", "history"], "use `docker` where the image was built; `swarmctl image ls` lists the cluster's images"),
    (&["context"], &["export", "import"], "on the other machine, use `swarmctl context create` with an identity from `swarmctl user create`"),
    (&["volume"], &["update"], "volumes have no settings to update; `swarmctl volume move` moves one to another node"),
    (TOP, &["images"], "use `swarmctl image ls`"),
    (TOP, &["push"], "use `swarmctl image push IMAGE`"),
    (TOP, &["rmi"], "use `swarmctl image rm IMAGE`"),
    (&["", "image"], &["build"], "`swarmctl stack deploy` builds the services that have `build`; or use `docker build` and `swarmctl image push`"),
    (&["", "image"], &["pull"], "nodes pull a service's image when they need it"),
    (&["image"], &["prune"], "the cluster removes unused builds by itself; for a pushed image, use `swarmctl image rm IMAGE`"),
    (&["image"], &["inspect"], "use `swarmctl image ls --format json`"),
    (TOP, &["stats"], "use `swarmctl service stats`, or `swarmctl top` for a live view"),
    (TOP, &["port"], "use `swarmctl service ls` or `swarmctl network inspect ingress` to see published ports"),
    (TOP, &["system"], "use `swarmctl info`, `events` or `network prune`"),
    (&["", "stack", "service", "job", "image", "secret", "config", "volume", "network", "node", "user"], &["help"], "use `--help`"),
];
const EXEC: &str = "use `swarmctl service exec SERVICE -- CMD`";
const DEPLOY: &str = "use `swarmctl stack deploy -c FILE STACK`";

const RUN: &[&str] = &["run"];

#[rustfmt::skip]
const FLAG_HINTS: &[Hint] = &[
    (RUN, &["--rm"], "omit this flag; a sandbox stops when its command exits"),
    (RUN, &["-i", "-t", "--interactive", "--tty"], TERMINAL),
    (&["exec"], &["-i", "-t", "--interactive", "--tty"], "for a task, use `swarmctl service exec -it SERVICE -- CMD`; for a sandbox, omit this flag"),
    (&["run", "attach", "network connect"], &["--network-alias"], "use `--alias NAME`"),
    (&["run", "attach"], &["--mac-address"], "use `swarmctl sandbox attach --mac`"),
    (RUN, &["--restart"], "sandboxes are not restarted; start `swarmctl sandbox run` from a systemd unit, or deploy a service"),
    (RUN, &["-v", "--volume", "--mount"], "omit this flag; the command runs on the host's filesystem"),
    (RUN, &["--publish-all"], "use `-p HOST:CONTAINER` for each port"),
    (RUN, &["--expose"], "omit this flag; all ports are reachable within a network"),
    (RUN, &["--link"], "omit this flag; sandboxes on the same network resolve each other by name"),
    (&["run", "exec"], &["--env-file"], "use `-e KEY=VALUE` for each variable"),
    (&["network create"], &["--scope"], "omit this flag; overlay networks and those with `--config-from` span the cluster, and others are local"),
    (&["network create"], &["--config-only"], "run `docker network create --config-only` on each node"),
    (&["network create"], &["--ingress"], "omit this flag; every cluster already has an `ingress` network"),
    (&["network create"], &["--ipam-driver"], "use `--subnet`, `--gateway` and `--ip-range`"),
    (&["init"], &["--task-history-limit"], "run `swarmctl update --task-history-limit N` after `init`"),
    (&["init", "update", "ca"], &["--external-ca"], "to use your own root CA, run `swarmctl ca --rotate --ca-cert FILE --ca-key FILE`"),
    (&["update"], &["--image", "--replicas", "--force", "--env-add", "--env-rm"], "to update a service, use `swarmctl service update`"),
    (&["stack deploy", "stack config"], &["-f"], "use `-c FILE`"),
    (&["stack deploy"], &["-q", "--quiet"], "omit this flag; use `--detach`, or redirect standard output"),
    (&["stack rm"], &["-d", "--detach"], "omit this flag; the command always waits until the stack is gone"),
    (&["service create", "service update"], &["--isolation", "--credential-spec"], "this flag is for Windows containers, which are not supported"),
    (&["service create"], &["-v", "--volume"], "use `--mount type=volume,source=NAME,target=PATH`, or `type=bind` for a path of the node"),
    (&["service create"], &["--restart"], "use `--restart-condition any`, `on-failure` or `none`"),
    (&["service create"], &["--rm", "-i", "--interactive"], "for a one-off container, use `swarmctl service run SERVICE -- CMD`"),
    (&["service create"], &["-m", "--memory", "--cpus"], "use `--limit-memory` and `--limit-cpu`"),
    (&["service create"], &["--network-alias"], "use `--network name=NETWORK,alias=ALIAS`"),
    (&["service create", "service update"], &["--privileged", "--device", "--gpus"], "describe the service in a stack file, and use `swarmctl stack deploy`"),
    (&["service update"], &[
        "-p", "--publish", "-l", "--label", "--container-label", "--network", "--mount", "--secret", "--config", "--constraint", "--placement-pref",
        "--generic-resource", "--dns", "--dns-search", "--dns-option", "--group", "--sysctl", "--ulimit",
    ], "an update says whether to add or to remove, as in `--publish-add` and `--secret-rm`"),
    (&["service update"], &["--name", "--mode"], "a service's name and mode cannot change; remove it, and create a new one"),
    (&["service logs"], &["--no-task-ids"], "omit this flag; lines start with the task's name, and have no ID"),
    (&["secret create", "config create"], &["--template-driver"], "set `template_driver` in a stack file"),
    (&["image ls"], &["--digests"], "use `--no-trunc`"),
    (&["context create", "context update"], &["--docker"], "use `-H ssh://USER@HOST`, or `-H tcp://HOST --identity FILE`"),
    (&["service ps", "stack ps", "node ps", "service logs"], &["--no-resolve"], "omit this flag; `--format json` of `service ps` and `node ls` shows the IDs"),
];
const TERMINAL: &str = "omit this flag; a foreground command is always attached to your terminal";

/// Tips for any other unknown argument of a command. They apply only if clap finds no flag with a similar spelling.
#[rustfmt::skip]
const FALLBACK_HINTS: &[(&[&str], &str)] = &[
    (&["ps"], "to list a service's tasks, use `swarmctl service ps SERVICE`"),
];
const DOCKER_WORDS: &str = include_str!("docker-cli.txt");
const NO_COMMAND: &str = "this Docker command has no equivalent here; `--help` lists the commands";
const NO_FLAG: &str = "this Docker flag is not supported here; `--help` lists the options";
const STACK_FILE: &str = "the only argument is the stack's name; pass each stack file with `-c FILE`";

/// Adds a tip to an error about an unknown command or flag, in place of clap's suggestion of a similar spelling. `line` is the whole
/// command line.
pub fn with_docker_hint(mut error: Error, line: impl Iterator<Item = String>) -> Error {
    let (kind, suggestion, hints) = match error.kind() {
        ErrorKind::InvalidSubcommand => {
            (ContextKind::InvalidSubcommand, ContextKind::SuggestedSubcommand, COMMAND_HINTS)
        }
        ErrorKind::UnknownArgument => (ContextKind::InvalidArg, ContextKind::SuggestedArg, FLAG_HINTS),
        _ => return error,
    };
    let Some(ContextValue::String(typed)) = error.get(kind) else { return error };
    let path = command_path(line.skip(1).take_while(|word| word != typed));
    let mut hint = hint_for_word(hints, &path, typed).or_else(|| unsupported(&path, typed));
    if hint.is_none() && error.get(suggestion).is_none() {
        hint = fallback_hint(&path, typed);
    }
    if let Some(hint) = hint {
        // The usage line repeats the guess.
        if error.remove(suggestion).is_some() && kind == ContextKind::InvalidArg {
            error.remove(ContextKind::Usage);
        }
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![hint.into()]));
    } else if kind == ContextKind::InvalidArg && error.get(suggestion).is_some() {
        // A mistyped flag is not meant as a value.
        error.remove(ContextKind::Suggested);
    }
    error
}

fn hint_for_word(hints: &[Hint], path: &str, word: &str) -> Option<&'static str> {
    let hint = hints.iter().find(|(commands, words, _)| commands.contains(&path) && words.contains(&word));
    hint.map(|(_, _, text)| *text)
}

/// Each command of Docker's client that exists here too, with Docker's subcommands and flags.
fn docker_words() -> impl Iterator<Item = (&'static str, &'static str)> {
    let commands = DOCKER_WORDS.lines().filter_map(|line| line.split_once(": "));
    commands.flat_map(|(path, words)| words.split(' ').map(move |word| (path, word)))
}

fn unsupported(path: &str, word: &str) -> Option<&'static str> {
    let hint = if word.starts_with('-') { NO_FLAG } else { NO_COMMAND };
    docker_words().any(|known| known == (path, word)).then_some(hint)
}

fn fallback_hint(path: &str, word: &str) -> Option<&'static str> {
    if matches!(path, "stack deploy" | "stack config") && !word.starts_with('-') {
        return Some(STACK_FILE);
    }
    FALLBACK_HINTS.iter().find(|(commands, _)| commands.contains(&path)).map(|(_, text)| *text)
}

/// The subcommands among `words`, such as `service update`, with aliases resolved. A `sandbox` or `swarm` command has the path of its
/// top-level alias, so both get the same tips.
pub fn command_path(words: impl Iterator<Item = String>) -> String {
    let root = Cli::command();
    let mut command = &root;
    let mut names = Vec::new();
    for word in words {
        if let Some(subcommand) = command.find_subcommand(&word) {
            names.push(subcommand.get_name());
            command = subcommand;
        }
    }
    names.join(" ").trim_start_matches("sandbox ").trim_start_matches("swarm ").to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error_for(line: &str) -> String {
        let words = || ["swarmctl"].into_iter().chain(line.split_whitespace());
        let error = Cli::command().try_get_matches_from(words()).unwrap_err();
        with_docker_hint(error, words().map(String::from)).to_string()
    }

    #[test]
    fn hint_replaces_claps_suggestion() {
        let error = error_for("promote n2");
        assert!(error.contains("node promote NODE") && !error.contains("'rm'"), "{error}");
        let error = error_for("sandbox run -it -- true");
        assert!(error.contains(TERMINAL) && !error.contains("-- -i"), "{error}");
    }

    #[test]
    fn every_hint_is_reachable() {
        for (commands, words, hint) in COMMAND_HINTS.iter().chain(FLAG_HINTS) {
            for command in *commands {
                for word in *words {
                    let error = error_for(&format!("{command} {word}"));
                    assert!(error.contains(hint), "{command} {word}: {error}");
                }
            }
        }
    }

    #[test]
    fn service_commands_get_no_hint_about_sandboxes() {
        for (line, hint) in [
            ("ps web", "service ps"),
            ("logs web", "service logs"),
            ("-H unix:///x.sock stack restart web", "service restart"),
            ("stack exec web sh", "service exec"),
            ("swarm init --external-ca a", "ca --rotate"),
            ("stack deploy -f ok.yml shop", "-c FILE"),
            ("stack deploy ok.yml shop", "-c FILE"),
            ("stack up --rm shop", "unexpected argument"),
        ] {
            let error = error_for(line);
            assert!(error.contains(hint) && !error.contains("sandbox"), "{line}: {error}");
        }
    }

    #[test]
    fn every_word_of_docker_is_accepted_or_gets_a_tip_and_no_guess() {
        assert!(docker_words().count() > 400);
        let mut root = Cli::command();
        for (path, word) in docker_words() {
            let line = || ["swarmctl"].into_iter().chain(path.split_whitespace()).chain([word]);
            let Err(error) = root.try_get_matches_from_mut(line()) else { continue };
            if matches!(error.kind(), ErrorKind::InvalidSubcommand | ErrorKind::UnknownArgument) {
                let error = with_docker_hint(error, line().map(String::from)).to_string();
                let has_guess = error.contains("similar") || error.contains("as a value");
                assert!(error.contains("tip:") && !has_guess, "{path} {word}: {error}");
            }
        }
    }

    /// A remote user has no socket of a node.
    #[test]
    fn no_hint_names_a_socket_path() {
        let hints = COMMAND_HINTS.iter().chain(FLAG_HINTS).map(|(_, _, hint)| hint);
        for hint in hints.chain(FALLBACK_HINTS.iter().map(|(_, hint)| hint)) {
            assert!(!hint.contains(".sock") && !hint.contains("unix://"), "{hint}");
        }
    }

    #[test]
    fn typo_keeps_claps_suggestion() {
        assert!(!error_for("service create --nme a web").contains("as a value"));
        assert!(error_for("netwrk").contains("'network'"));
        assert!(error_for("service update --imag a web").contains("'--image'"));
    }
}
