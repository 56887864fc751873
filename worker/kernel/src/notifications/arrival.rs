//! Waits until a container engine has moved the inner end of a port into a container.

use super::inbox::READ_BYTES;
use super::receive::{EventSocket, Notification};
use crate::KernelError;
use crate::netlink::query::links;
use crate::netlink::read::Link;
use crate::netlink::socket::NetlinkSocket;
use swarm_overlay::PortName;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// Watches one namespace for one interface. The namespace exists at least as long as this does.
pub struct InterfaceArrival {
    events: AsyncFd<EventSocket>,
    requests: NetlinkSocket,
    port: PortName,
    former_name: String,
    /// The interface's new name, once it has arrived.
    name: Option<String>,
}

impl InterfaceArrival {
    /// Begins to watch the calling thread's namespace. `former_name` is the name that the interface had before it was moved. Must be called
    /// within a tokio runtime.
    pub fn watch(port: PortName, former_name: String) -> Result<Self, KernelError> {
        // Subscribe before reading, so that no change is missed in between.
        let (events, requests) = (EventSocket::for_links()?.into_async()?, NetlinkSocket::route()?);
        let mut arrival = Self { events, requests, port, former_name, name: None };
        arrival.read_all_links()?;
        Ok(arrival)
    }

    /// Returns the interface's name once the engine has moved it, renamed it and set it up.
    pub async fn wait_for_name(mut self) -> Result<String, KernelError> {
        let failed = |e| KernelError::io("wait for an interface", e);
        let mut buffer = vec![0; READ_BYTES];
        loop {
            if let Some(name) = self.name {
                return Ok(name);
            }
            let received =
                self.events.async_io(Interest::READABLE, |events| Ok(events.receive(&mut buffer)?));
            for notification in received.await.map_err(failed)? {
                match notification {
                    Notification::Link { link, gone: false } => self.note(*link),
                    Notification::Lost => self.read_all_links()?,
                    _ => {}
                }
            }
        }
    }

    fn read_all_links(&mut self) -> Result<(), KernelError> {
        links(&mut self.requests)?.into_iter().for_each(|link| self.note(link));
        Ok(())
    }

    fn note(&mut self, link: Link) {
        if link.alias == self.port.ifalias() && link.name != self.former_name && link.up {
            self.name = Some(link.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::process::Command;
    use swarm_netns::NetNs;

    #[tokio::test]
    async fn interface_has_arrived_once_it_is_renamed_and_up() {
        let (ns, port) =
            (NetNs::unnamed().unwrap(), PortName::of_endpoint(swarm_model::Id::from_random([7; 16])));
        let ip = |args: &[&str]| {
            assert!(ns.run(|| Command::new("ip").args(args).status()).unwrap().unwrap().success())
        };
        let watch = async || {
            ns.run_async(move || InterfaceArrival::watch(port, "sd-1".into())).await.unwrap().unwrap()
        };
        let early = watch().await;
        ip(&["link", "add", "sd-1", "type", "veth", "peer", "name", "other"]);
        ip(&["link", "set", "other", "up"]);
        ip(&["link", "set", "sd-1", "up", "alias", &port.ifalias()]);
        assert_eq!(watch().await.name, None, "it still has its former name");
        ip(&["link", "set", "sd-1", "down"]);
        ip(&["link", "set", "sd-1", "name", "eth0"]);
        assert_eq!(watch().await.name, None, "it is not up yet");
        ip(&["link", "set", "eth0", "up"]);
        let notified = tokio::time::timeout(std::time::Duration::from_secs(60), early.wait_for_name());
        assert_eq!(notified.await.unwrap().unwrap(), "eth0");
        assert_eq!(watch().await.wait_for_name().await.unwrap(), "eth0", "a later watch finds it too");
    }
}
