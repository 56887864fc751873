//! Hints for users of Docker: when a command or flag of Docker does not exist here, the error names what to use instead.

use clap::Error;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Docker's commands, of one or two words, and what to type instead.
const COMMAND_HINTS: &[(&str, &str)] = &[
    ("docker", "leave out 'docker': swarmctl node ls, network ls, run"),
    ("swarm", "leave out 'swarm': swarmctl init, join, join-token, leave, unlock, update, ca"),
    ("promote", "swarmctl node promote NODE"),
    ("demote", "swarmctl node demote NODE"),
    ("drain", "swarmctl node update --availability drain NODE"),
    ("ls", "swarmctl node ls, network ls or ps"),
    ("inspect", "swarmctl node inspect NODE or network inspect NETWORK"),
    ("create", "swarmctl network create NAME"),
    ("connect", "swarmctl network connect NETWORK SANDBOX"),
    ("disconnect", "swarmctl network disconnect NETWORK SANDBOX"),
    ("stop", "swarmctl rm SANDBOX ends a sandbox"),
    ("kill", "swarmctl rm --force SANDBOX ends a sandbox"),
    ("start", "swarmctl run starts a new sandbox: one that has ended cannot be started again"),
    ("restart", RUN_AGAIN),
    ("rename", RUN_AGAIN),
    ("logs", LOGS),
    (
        "pause",
        "swarmctl node update --availability pause NODE: only a node can be paused, so that it takes no new endpoints",
    ),
    ("unpause", "swarmctl node update --availability active NODE"),
    ("wait", "swarmctl run without -d waits for its command, and exits with its code"),
    ("stats", "swarmctl top shows the traffic of nodes, networks and endpoints"),
    ("list", "swarmctl node ls, network ls or ps"),
    ("container", "leave out 'container': swarmctl run, ps, exec, rm"),
    ("compose", "use `docker compose` on each host, with the cluster's networks as 'external: true'"),
    ("service create", SERVICES),
    ("service inspect", SERVICES),
    ("task", SERVICES),
    ("image", IMAGES),
    ("images", IMAGES),
    ("pull", IMAGES),
    ("build", IMAGES),
    ("volume create", VOLUMES),
    ("volume inspect", VOLUMES),
    ("volume rm", VOLUMES),
    ("volume prune", VOLUMES),
    ("cp", FILES),
    ("system", "swarmctl info, events or network prune"),
    ("context", "swarmctl -H tcp://HOST:PORT --identity FILE, or SWARM_HOST and SWARM_IDENTITY"),
    (
        "port",
        "swarmctl ps shows what is published on this host, network inspect ingress what is on every node",
    ),
    ("version", "swarmctl --version, or swarmctl info for the daemon"),
    ("help", "swarmctl --help, or swarmctl VERB --help"),
];
const SERVICES: &str = "Docker's own client does this here: docker -H unix:///run/swarmd/docker.sock service create, update, inspect and so on";
const IMAGES: &str = "there are no images: swarmctl run starts a program of this host";
const VOLUMES: &str =
    "run `docker volume` on the node that holds the volume; swarmctl volume ls names that node";
const FILES: &str = "a command sees the files of its host, so nothing has to be copied or mounted";
const LOGS: &str =
    "what a sandbox prints is not kept: let its command write to a file. For services: swarmctl service logs";
const RUN_AGAIN: &str = "a sandbox is not changed or started again: swarmctl rm --force SANDBOX, then run";

/// Flags of `docker run`, `docker network create` and `docker swarm`, and what to type instead.
const FLAG_HINTS: &[(&str, &str)] = &[
    ("--rm", "leave it out: a sandbox ends with its command"),
    ("-i", TERMINAL),
    ("-t", TERMINAL),
    ("--interactive", TERMINAL),
    ("--tty", TERMINAL),
    ("--network-alias", "--alias NAME"),
    ("--mac-address", "--mac, with swarmctl attach"),
    ("--restart", "let systemd run swarmctl run: a sandbox ends with its command"),
    ("-v", IMAGE),
    ("--volume", IMAGE),
    ("--mount", IMAGE),
    ("--publish-all", "-p HOST:CONTAINER, once for each port"),
    ("--expose", "leave it out: sandboxes on one network reach all of each other's ports"),
    ("--link", "leave it out: sandboxes on one network find each other by name"),
    ("--env-file", "-e KEY=VALUE, once for each variable"),
    (
        "--scope",
        "leave it out: overlay networks belong to the cluster, bridge and macvlan networks to this host",
    ),
    ("--ingress", "leave it out: every cluster has the network ingress"),
    ("--ipam-driver", "leave it out: give --subnet, --gateway and --ip-range"),
    (
        "--task-history-limit",
        "docker swarm update --task-history-limit N, with DOCKER_HOST set to swarmd's socket",
    ),
    ("--external-ca", "swarmctl ca --rotate --ca-cert FILE --ca-key FILE takes a root CA of your own"),
];
const TERMINAL: &str = "leave it out: the command has your terminal, unless -d is given";
const IMAGE: &str = "leave it out: the command is a program of this host, and sees its files";

/// Adds a hint to an error about an unknown command or flag, in place of clap's suggestion of a similar spelling. `line` is the whole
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
    let line: Vec<String> = line.collect();
    let at = line.iter().position(|word| word == typed).unwrap_or_default();
    let word = |at: usize| line.get(at).map_or("", String::as_str);
    // Before the first word the index wraps around, which gives an empty word.
    let (before, next) = (word(at.wrapping_sub(1)), word(at + 1));
    let hint_for = |words: &str| hints.iter().find(|(known, _)| *known == words);
    let two_word_hint =
        hint_for(&format!("{before} {typed}")).or_else(|| hint_for(&format!("{typed} {next}")));
    if let Some((_, hint)) = two_word_hint.or_else(|| hint_for(typed)) {
        error.remove(suggestion);
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![(*hint).into()]));
    }
    error
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Cli;
    use clap::CommandFactory;

    fn said(words: &[&str]) -> String {
        let error = Cli::command().try_get_matches_from(words).unwrap_err();
        with_docker_hint(error, words.iter().map(ToString::to_string)).to_string()
    }

    #[test]
    fn docker_command_gets_a_hint() {
        let said = said(&["swarmctl", "promote", "n2"]);
        assert!(said.contains("node promote NODE") && !said.contains("'rm'"), "{said}");
    }

    #[test]
    fn docker_flags_get_a_hint() {
        for (flag, hint) in FLAG_HINTS {
            let said = said(&["swarmctl", "run", flag, "--", "true"]);
            assert!(said.contains(hint) && !said.contains("-- --"), "{flag}: {said}");
        }
        assert!(said(&["swarmctl", "run", "-it", "--", "true"]).contains(TERMINAL));
    }

    #[test]
    fn hints_exist_only_for_unknown_commands() {
        let verbs = Cli::command();
        for (known, hint) in COMMAND_HINTS {
            let words: Vec<&str> = ["swarmctl"].into_iter().chain(known.split(' ')).collect();
            let command = words[1..].iter().try_fold(&verbs, |command, word| command.find_subcommand(word));
            assert!(command.is_none(), "{known}");
            assert!(said(&words).contains(hint), "{known}");
        }
        assert!(said(&["swarmctl", "netwrk"]).contains("'network'"));
    }
}
