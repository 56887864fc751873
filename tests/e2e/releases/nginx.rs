//! Runs the machine's nginx in a container.

use super::Shop;
use anyhow::Result;
use swarm_tests::docker::image;

/// Builds the image on the first host.
pub fn install(shop: &Shop<'_>) -> Result<()> {
    let directory = shop.world.dir().display();
    let script = format!(
        "set -e; mkdir {directory}/nginx; cd {directory}/nginx; tar -xf {}; \
         echo root:x:0:0::/: >etc/passwd; echo root:x:0: >etc/group; mkdir -p var/lib/nginx; \
         cp --parents /usr/sbin/nginx $(ldd /usr/sbin/nginx | grep -o '/[^ ]*') .; tar -cf ../nginx.tar .",
        image(shop.world.dir())?.display()
    );
    shop.manager.sh(&script)?.ok()?;
    shop.engines[0].docker(&format!("import {directory}/nginx.tar nginx:test"))?.ok().map(drop)
}

/// Writes a configuration with this `http` block. Returns the entries of a service that runs it from `/shared`.
pub fn service(shop: &Shop<'_>, name: &str, http: &str) -> Result<String> {
    let config =
        format!("daemon off; user root; pid /tmp/pid; events {{}} http {{ access_log /dev/stdout; {http} }}");
    std::fs::write(shop.path(&format!("{name}.conf")), config)?;
    Ok(format!("image: 'nginx:test', command: /usr/sbin/nginx -e stderr -c /shared/{name}.conf"))
}
