//! Runs the tutorials in `docs/getting-started` on empty servers, and checks the output that they show.
//!
//! The pages are read at run time, and `page.rs` has their format. To update a page, copy from the transcript that a test prints.

mod internet;
mod page;
mod postgres;
mod reader;

use super::laptop::{SOURCE, allow_logins};
use anyhow::{Result, bail, ensure};
use page::Step;
use reader::Reader;
use std::fs;
use std::time::Duration;
use swarm_tests::backups::{Repository, S3_ACCESS_KEY, S3_SECRET_KEY};
use swarm_tests::docker::Engine;
use swarm_tests::pebble::Pebble;
use swarm_tests::webhook::Webhook;
use swarm_tests::{Setup, World, scenario};

const TUTORIAL: &str = "docs/getting-started/tutorial.md";
const OVERLAY_TUTORIAL: &str = "docs/getting-started/overlay-networks.md";
const CERTIFICATE_LIFETIME: Duration = Duration::from_secs(90 * 86_400);

mod alone {
    use super::*;

    #[test]
    fn tutorial_prints_what_its_page_shows() {
        scenario(Setup::servers(3), |w| {
            let laptop = allow_logins(w)?;
            let servers = &w.hosts()[..3];
            internet::add_public_addresses(w)?;
            let engine = Engine::start_on(laptop, w.dir())?;
            internet::import(&engine, &internet::PYTHON, "")?;
            internet::publish(w, &engine, servers, &internet::POSTGRES)?;
            let pebble = Pebble::start(w, CERTIFICATE_LIFETIME)?;
            servers.iter().try_for_each(|server| internet::replace_public_ca(server, &pebble))?;
            let webhook = Webhook::start(w)?;
            let mut reader = Reader::new(w, laptop)?;
            reader.root_certificate = pebble.root();
            reader.substitutions.extend([
                ("s3:s3.example.com/shop-backups", Repository::s3(w)?.location),
                ("WEBHOOK_URL", webhook.url.clone()),
                ("YOUR_KEY_ID", S3_ACCESS_KEY.into()),
                ("YOUR_SECRET_KEY", S3_SECRET_KEY.into()),
            ]);
            follow(TUTORIAL, reader, |action| act(w, &pebble, &webhook, action))
        });
    }

    #[test]
    fn overlay_tutorial_prints_what_its_page_shows() {
        scenario(Setup::servers(3), |w| {
            let laptop = allow_logins(w)?;
            let servers = &w.hosts()[..3];
            for server in servers {
                server.sh(&format!("hostname host{}", server.number))?.ok()?;
            }
            let engine = Engine::start_on(laptop, w.dir())?;
            internet::publish(w, &engine, servers, &internet::BUSYBOX)?;
            follow(OVERLAY_TUTORIAL, Reader::new(w, laptop)?, |action| bail!("unknown action {action:?}"))
        });
    }
}

#[test]
fn tutorial_shows_the_stack_file_of_the_example() {
    let stack = read("deploy/examples/shop/compose.yml").unwrap();
    assert!(read(TUTORIAL).unwrap().contains(&format!("```yaml\n{stack}```")));
}

fn read(path: &str) -> Result<String> {
    Ok(fs::read_to_string(format!("{SOURCE}/{path}"))?)
}

fn follow(path: &str, mut reader: Reader, act: impl Fn(&str) -> Result<()>) -> Result<()> {
    let steps = page::steps(&read(path)?);
    ensure!(!steps.is_empty(), "{path} has no commands");
    for step in steps {
        match step {
            Step::Command(command) => reader.follow(&command)?,
            Step::Action(action) => act(&action)?,
        }
    }
    reader.finish()
}

fn act(w: &World, pebble: &Pebble, webhook: &Webhook, action: &str) -> Result<()> {
    match action.split(' ').collect::<Vec<_>>().as_slice() {
        ["dns", name, addresses @ ..] => pebble.set_addresses(name, addresses),
        ["disconnect", host] => w.host(host.trim_start_matches("host").parse()?).disconnect(),
        ["told", words @ ..] => {
            webhook.await_message(&words.join(" ")).map(|post| eprintln!("{}", post.message))
        }
        _ => bail!("unknown action {action:?}"),
    }
}
