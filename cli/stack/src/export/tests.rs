//! Exports services and reads them again.

use super::*;
use crate::tests::{FULL, load, one};

/// The lists that the API would return for a stack that was read from a file.
fn running(text: &str) -> Running {
    let stack = one(text);
    let labels = json!({ STACK_LABEL: "shop" });
    let network = |network: &crate::stack::StackNetwork| {
        let is_internal = network.spec.as_ref().is_some_and(|spec| spec.internal);
        let options = json!({ "com.docker.network.driver.overlay.vxlanid_list": "4097" });
        json!({ "Id": format!("id-{}", network.name), "Name": network.name, "Labels": labels, "Internal": is_internal, "Options": options })
    };
    let service = |service: &crate::StackService| {
        let mut spec = service.spec.clone();
        spec.networks_mut().for_each(|network| network.target.insert_str(0, "id-"));
        spec
    };
    Running {
        services: stack.services.iter().map(service).collect(),
        networks: stack.networks.iter().map(network).collect(),
        configs: [json!({ "Spec": { "Name": "shop_motd", "Data": "aGk=" } })].into(),
    }
}

#[test]
fn exported_file_describes_the_same_service() {
    let exported = export(&running(FULL));
    let [shop] = exported.as_slice() else { panic!("{exported:?}") };
    assert_eq!(shop.stack, "shop");
    assert_eq!(
        shop.notes,
        ["secret \"shop_s1\" cannot be exported; create it with `swarmctl secret create shop_s1 FILE`"]
    );
    let again = load(&[("shop.yml", &shop.text)]).unwrap();
    let (before, after) = (&one(FULL).services[0].spec.to_json(), &again.services[0].spec.to_json());
    let container = |document: &Json| document["TaskTemplate"]["ContainerSpec"].as_object().unwrap().clone();
    for (key, value) in container(before) {
        assert_eq!(container(after).get(&key), Some(&value), "{key}\n{}", shop.text);
    }
    assert_eq!(after, before, "{}", shop.text);
    assert!(again.networks.iter().any(|network| network.spec.as_ref().is_some_and(|spec| spec.internal)));
    assert_eq!(again.notes, []);
}

#[test]
fn route_labels_are_exported_as_x_ports_with_their_secret() {
    let file = "services: {web: {image: 'nginx:1', deploy: {labels: {swarm.route.www: 'b.test:80/http'}}, \
                x-ports: [{host: a.test, target: 80, certificate: tls, basic_auth: tls}]}}\nsecrets: {tls: {file: ./s1}}";
    let shop = export(&running(file)).remove(0);
    assert!(shop.text.contains("x-ports") && !shop.text.contains("swarm.route"), "{}", shop.text);
    assert_eq!(shop.notes.len(), 1, "only the secret needs a note: {:?}", shop.notes);
    let routes = |text: &str| crate::route_labels::take_from(&mut one(text).services.remove(0).spec.labels);
    assert_eq!(routes(&shop.text), routes(file));
}

#[test]
fn macvlan_network_is_external_and_keeps_its_config_only_network() {
    let mut running = running("services: {web: {image: 'nginx:1'}}");
    running.networks[0]["Driver"] = json!("macvlan");
    running.networks[0]["ConfigFrom"] = json!({ "Network": "lan-config" });
    let exported = export(&running).remove(0);
    assert!(exported.notes[0].contains("-d macvlan --config-from lan-config shop_default`"), "{exported:?}");
    assert!(exported.text.contains("external: true"), "{}", exported.text);
}

#[test]
fn configs_become_files_and_other_objects_are_named() {
    let mut running = running(
        "services: {web: {image: 'nginx:1', configs: [motd], environment: {PRICE: '5$$'}}}\nconfigs: {motd: {file: ./s1}}",
    );
    running.services[0].task.container.image = "nginx:1@sha256:00".into();
    running.networks[0]["Labels"] = json!({});
    let alone = json!({ "Name": "db", "TaskTemplate": { "ContainerSpec": { "Image": "db:1" } } });
    running.services.push(ServiceSpec::read(&alone).unwrap());
    let exported = export(&running);
    let [others, shop] = exported.as_slice() else { panic!("{exported:?}") };
    assert_eq!(
        others.notes,
        ["service \"db\" is renamed to \"others_db\"; other services still reach it as \"db\""]
    );
    assert_eq!(
        shop.notes,
        [
            "network \"shop_default\" does not belong to a single stack; create it with `swarmctl network create shop_default`"
        ]
    );
    assert_eq!(shop.files, [("shop_motd.config".to_owned(), "aGk=".to_owned())]);
    let expected = r#"version: "3.13"
services:
  web:
    image: "nginx:1"
    configs:
      - source: motd
        target: motd
    deploy:
      replicas: 1
    environment:
      - "PRICE=5$$"
    networks:
      default: {}
configs:
  motd:
    file: "./shop_motd.config"
    name: shop_motd
networks:
  default:
    external: true
    name: shop_default
"#;
    assert_eq!(shop.text, expected);
}

fn service(name: &str, namespace: &str, container: &Json) -> ServiceSpec {
    let mut spec = json!({ "Name": name, "Labels": { STACK_LABEL: namespace }, "TaskTemplate": { "ContainerSpec": container } });
    spec["TaskTemplate"]["ContainerSpec"]["Image"] = "a:1".into();
    ServiceSpec::read(&spec).unwrap()
}

#[test]
fn file_names_stay_in_the_directory_and_never_collide() {
    let config_names = ["../c", "/c", "c"];
    let configs = config_names.map(|name| json!({ "ConfigName": name, "File": { "Name": name } }));
    let namespaces = ["../up", "/up", "up", "UP", "", "..", "a/b\0\n", &"x".repeat(300)];
    let running = Running {
        services: namespaces
            .map(|namespace| service("web", namespace, &json!({ "Configs": configs })))
            .into(),
        configs: config_names.map(|name| json!({ "Spec": { "Name": name, "Data": "aGk=" } })).into(),
        ..Running::default()
    };
    let exported = export(&running);
    let stacks: Vec<&str> = exported.iter().map(|one| one.stack.as_str()).collect();
    assert_eq!(stacks, ["unnamed", "unnamed-2", "up-3", "up-4", "UP", "a_b__", "up-2", &"x".repeat(64)]);
    let files: Vec<&str> =
        exported.iter().flat_map(|one| &one.files).map(|(name, _)| name.as_str()).collect();
    assert_eq!(files, ["c.config", "c-2.config", "c-3.config"]);
}

#[test]
fn services_with_the_same_key_are_all_exported() {
    let services = ["shop_web", "web", "shop_x-ray"].map(|name| service(name, "shop", &json!({})));
    let exported = export(&Running { services: services.into(), ..Running::default() });
    let again = load(&[("shop.yml", &exported[0].text)]).unwrap();
    assert_eq!(
        again.services.iter().map(|one| one.key.as_str()).collect::<Vec<_>>(),
        ["web", "web-2", "x-ray"]
    );
}

#[test]
fn fields_that_a_stack_file_cannot_express_are_named() {
    let container = json!({ "Env": ["A=1", "TAG"], "Privileges": { "Seccomp": { "Mode": "custom" } } });
    let exported =
        export(&Running { services: [service("shop_web", "shop", &container)].into(), ..Running::default() });
    let expected = "service \"shop_web\" has settings that a stack file cannot express: TaskTemplate.ContainerSpec.Env, \
                    TaskTemplate.ContainerSpec.Privileges.Seccomp.Mode";
    assert_eq!(exported[0].notes, [expected]);
    assert!(!exported[0].text.contains("TAG"), "it would get the value of the deploying user's variable");
}

#[test]
fn exported_port_keeps_its_address() {
    let text = "services: {db: {image: a, ports: ['[::1]:1:1', {target: 2, published: 2, host_ip: 127.0.0.1, mode: ingress}]}}";
    let again = load(&[("shop.yml", &export(&running(text))[0].text)]).unwrap();
    let ports = &again.services[0].spec.to_json()["EndpointSpec"]["Ports"];
    for (port, ip) in [(&ports[0], "::1"), (&ports[1], "127.0.0.1")] {
        assert_eq!((&port["HostIP"], &port["PublishMode"]), (&json!(ip), &json!("host")));
    }
}

#[test]
fn options_of_mounts_devices_and_memory_read_back_unchanged() {
    let text = "services: {db: {image: a, entrypoint: [], volumes: ['/a:/a:ro,rshared'], tmpfs: '/t:uid=5,mode=770,size=1m', \
                gpus: [{device_ids: ['1']}], mem_limit: 64m, memswap_limit: 96m, security_opt: ['label=type:t']}}";
    let spec = one(text).services.remove(0).spec;
    let exported = export(&Running { services: [spec.clone()].into(), ..Running::default() }).remove(0);
    assert_eq!(one(&exported.text).services[0].spec, spec);
    assert!(!exported.text.contains("create_host_path"), "Docker's client rejects this key");
}

#[test]
fn image_mount_reads_back_unchanged() {
    let text = "services: {web: {image: a, volumes: [{type: image, source: 'assets:1', target: /a, image: {subpath: www}}]}}";
    let spec = one(text).services.remove(0).spec;
    let mount = json!({ "Type": "image", "Source": "assets:1", "Target": "/a", "ImageOptions": { "Subpath": "www" } });
    assert_eq!(spec.task.container.mounts[0].to_json(), mount);
    let exported = export(&Running { services: [spec.clone()].into(), ..Running::default() }).remove(0);
    assert_eq!(one(&exported.text).services[0].spec, spec);
}

#[test]
fn subnet_that_was_requested_by_size_is_exported_by_size() {
    let text = "services: {web: {image: a}}\nnetworks: {default: {ipam: {config: [{subnet: 0.0.0.0/26}]}}}";
    let mut running = running(text);
    running.networks[0]["IPAM"] =
        json!({ "Config": [{ "Subnet": "10.0.1.0/26" }], "RequestedSubnets": ["0.0.0.0/26"] });
    assert_eq!(one(&export(&running)[0].text).networks[0].spec, one(text).networks[0].spec);
}
