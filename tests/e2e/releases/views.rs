//! Tests that the history, events and `doctor` agree on the result of a release.

mod slow {
    use crate::code;
    use crate::releases::{Shop, WEB, Web, ensure_contains, printed};
    use anyhow::Result;
    use swarm_health::commands;
    use swarm_tests::docker::IMAGE;
    use swarm_tests::fix::Fix;
    use swarm_tests::{Output, Setup, scenario};

    fn deploy(shop: &Shop<'_>, version: u32) -> Result<Output> {
        let rest = &format!("  mail: {{image: {IMAGE}, init: true, command: sleep 100{version}}}");
        shop.deploy(Web { version, rest, update: "failure_action: rollback", ..WEB }, "")
    }

    #[test]
    fn partly_updated_stack_is_reported_until_its_rollback() {
        scenario(Setup::hosts(1), |w| {
            let shop = Shop::form(w)?;
            deploy(&shop, 1)?.ok()?;
            shop.create("crash-2")?;
            deploy(&shop, 2)?.refused(&[code::FAILED])?;
            let history = printed(shop.ctl("stack history shop")?, 0)?;
            ensure_contains(&history, &["release 2 failed: service shop_web"])?;
            let events = shop.ctl("events --since 1h --until 0s --filter type=release")?.ok()?;
            ensure_contains(&events, &["succeed 1", "begin 2", "fail 2", "culprit=shop_web"])?;
            Fix::new("release-incomplete", commands::roll_stack_back("shop"))
                .clears_finding(shop.manager, shop.manager)
        });
    }
}
