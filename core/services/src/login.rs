//! Keeps a registry login with its registry. An engine sends the login of a pull to whichever registry the image names.
//!
//! A login names its registry in `serveraddress`. Managers add that field if a client leaves it out, and nodes check it before each pull.

use alloc::string::{String, ToString};
use base64::Engine;
use base64::prelude::{BASE64_URL_SAFE, BASE64_URL_SAFE_NO_PAD};
use serde_json::{Map, Value};
use swarm_model::{ImageRef, RegistryLogin, Service, StoredSpec};
use swarm_spec::image::{digest, without_digest};
use swarm_spec::{Registry, TaskTemplate};

const SERVER: &str = "serveraddress";

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the login for registry {login} is not sent to {image}; use --with-registry-auth if that needs a login"
)]
pub struct OtherRegistry {
    login: Registry,
    image: Registry,
}

/// Fails if the login is for a different registry than the image.
pub fn check_login(login: &RegistryLogin, image: &str) -> Result<(), OtherRegistry> {
    let image = Registry::of_image(image);
    match named_registry(login) {
        Some(registry) if registry != image => Err(OtherRegistry { login: registry, image }),
        _ => Ok(()),
    }
}

/// Like [`check_login`], for any image of a task. A login that names no registry is for the image of the task's container.
pub fn check_task_login(
    login: &RegistryLogin,
    task: &TaskTemplate,
    image: &str,
) -> Result<(), OtherRegistry> {
    let login = named_registry(login).unwrap_or_else(|| Registry::of_image(&task.container.image));
    let image = Registry::of_image(image);
    if login == image { Ok(()) } else { Err(OtherRegistry { login, image }) }
}

/// The form in which a client's login for this image is stored.
pub(crate) fn bind_login(login: RegistryLogin, image: &str) -> Result<RegistryLogin, OtherRegistry> {
    check_login(&login, image)?;
    let Some(mut fields) = decode(&login) else { return Ok(login) };
    if server(&fields).is_some() {
        return Ok(login);
    }
    // An empty `serveraddress` may be there, in any spelling.
    fields.retain(|key, _| !key.eq_ignore_ascii_case(SERVER));
    fields.insert(SERVER.into(), Registry::of_image(image).to_string().into());
    Ok(RegistryLogin(BASE64_URL_SAFE.encode(Value::Object(fields).to_string())))
}

/// Chooses the login of an update that has none: the service's current or an earlier login for the image's registry, and no other.
/// Returns a warning if the service loses its login.
pub fn inherit_login(update: &mut StoredSpec, service: &Service) -> Option<String> {
    let kept = service.last_changed.iter().chain(&service.previous).map(|earlier| &*earlier.spec);
    let earlier = kept.chain(service.earlier.values().rev().map(|spec| &**spec));
    let dropped = inherit_from(update, &service.spec, earlier)?;
    // An image of the cluster needs no login.
    (!ImageRef::is_meant_by(&container_image(update))).then(|| dropped.to_string())
}

/// The service's login, if it is for the registry of `image`.
pub fn login_for<'s>(spec: &'s StoredSpec, image: &str) -> Option<&'s RegistryLogin> {
    if login_registry(spec)? == Registry::of_image(image) { spec.login.as_deref() } else { None }
}

/// The service's login and its image without a digest, if the image is known to come from a registry. Any other image may exist only on
/// the nodes, and Docker Hub responds to an unknown name as it does to a wrong login.
pub fn login_to_check(spec: &StoredSpec) -> Option<(&RegistryLogin, String)> {
    // Most services have no login, so their templates are not parsed.
    spec.login.as_ref()?;
    let image = TaskTemplate::parse(&spec.template).ok()?.container.image;
    let docker_hub = Registry::of_image("library/image");
    let is_from_registry = digest(&image).is_some() || Registry::of_image(&image) != docker_hub;
    let login = login_for(spec, &image).filter(|_| is_from_registry && !ImageRef::is_meant_by(&image))?;
    Some((login, without_digest(&image).to_string()))
}

/// The registry that the spec's login belongs to. A login that names none is for the spec's own image.
fn login_registry(spec: &StoredSpec) -> Option<Registry> {
    let login = spec.login.as_ref().filter(|login| !login.0.is_empty())?;
    Some(named_registry(login).unwrap_or_else(|| image_registry(spec)))
}

/// Returns the reason if the service loses its login.
fn inherit_from<'s>(
    update: &mut StoredSpec,
    current: &StoredSpec,
    earlier: impl Iterator<Item = &'s StoredSpec>,
) -> Option<OtherRegistry> {
    if update.login.is_some() {
        return None;
    }
    let image = image_registry(update);
    let current_registry = login_registry(current);
    if current_registry.as_ref() == Some(&image) {
        // An update without a login keeps the current one.
        return None;
    }
    let mut logins = earlier.filter_map(|spec| spec.login.as_ref());
    if let Some(login) = logins.find(|login| named_registry(login).as_ref() == Some(&image)) {
        update.login = Some(login.clone());
        return None;
    }
    let dropped = current_registry?;
    // An empty login removes the current one, whereas `None` would keep it.
    update.login = Some(RegistryLogin(String::new()).into());
    Some(OtherRegistry { login: dropped, image })
}

fn image_registry(spec: &StoredSpec) -> Registry {
    Registry::of_image(&container_image(spec))
}

fn container_image(spec: &StoredSpec) -> String {
    TaskTemplate::parse(&spec.template).unwrap_or_default().container.image
}

fn named_registry(login: &RegistryLogin) -> Option<Registry> {
    server(&decode(login)?).map(Registry::of_server)
}

fn server(fields: &Map<String, Value>) -> Option<&str> {
    let named = fields.iter().filter(|(key, _)| key.eq_ignore_ascii_case(SERVER));
    named.filter_map(|(_, value)| value.as_str()).find(|address| !address.trim().is_empty())
}

/// Clients use both Base64 alphabets, with and without padding.
fn decode(login: &RegistryLogin) -> Option<Map<String, Value>> {
    let text = login.0.trim().trim_end_matches('=').replace('+', "-").replace('/', "_");
    serde_json::from_slice(&BASE64_URL_SAFE_NO_PAD.decode(text).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::tests::read;
    use alloc::format;
    use serde_json::json;

    fn login(server: &str) -> RegistryLogin {
        RegistryLogin(
            BASE64_URL_SAFE.encode(json!({ "password": "???>>>", "ServerAddress": server }).to_string()),
        )
    }

    fn spec(image: &str, login: Option<RegistryLogin>) -> StoredSpec {
        StoredSpec {
            login: login.map(Into::into),
            ..read(&json!({ "TaskTemplate": { "ContainerSpec": { "Image": image } } })).unwrap()
        }
    }

    /// The login after an update without one, and whether there is a warning.
    fn updated(current: &StoredSpec, earlier: &[StoredSpec], image: &str) -> (Option<RegistryLogin>, bool) {
        let mut update = spec(image, None);
        let warning = inherit_from(&mut update, current, earlier.iter());
        (
            update.login.or(current.login.clone()).as_deref().cloned().filter(|login| !login.0.is_empty()),
            warning.is_some(),
        )
    }

    #[test]
    fn update_keeps_a_login_only_within_its_registry() {
        for login in [login("a.example"), login(""), RegistryLogin("not Base64".into())] {
            let current = spec("a.example/app:1", Some(login.clone()));
            assert_eq!(updated(&current, &[], "a.example/other:2"), (Some(login), false));
            assert_eq!(updated(&current, &[], "b.example/app:1"), (None, true));
            assert_eq!(updated(&current, &[], "app"), (None, true));
        }
        assert_eq!(updated(&spec("app", None), &[], "b.example/app"), (None, false));
    }

    #[test]
    fn login_is_checked_only_with_an_image_from_its_registry() {
        let checked = |image: &str, server: &str| {
            login_to_check(&spec(image, Some(login(server)))).map(|(_, image)| image)
        };
        assert_eq!(checked("a.example/app:1", "a.example").as_deref(), Some("a.example/app:1"));
        assert_eq!(checked(&format!("team/app:1@sha256:{:064}", 0), "").as_deref(), Some("team/app:1"));
        assert_eq!(checked("built-here:1", ""), None);
        assert_eq!(checked("b.example/app:1", "a.example"), None);
    }

    #[test]
    fn update_back_to_a_registry_gets_its_earlier_login() {
        let [a, b] = ["a.example", "b.example"].map(|host| spec(&format!("{host}/app"), Some(login(host))));
        assert_eq!(updated(&b, &[a], "a.example/app"), (Some(login("a.example")), false));
    }

    #[test]
    fn login_is_not_sent_to_the_registry_of_a_mounted_image() {
        let task = TaskTemplate::parse(r#"{"ContainerSpec":{"Image":"a.example/app"}}"#).unwrap();
        for login in [login("a.example"), login("")] {
            let is_sent = |image: &str| check_task_login(&login, &task, image).is_ok();
            assert_eq!(["a.example/data", "b.example/data"].map(is_sent), [true, false]);
        }
    }

    #[test]
    fn stored_login_of_another_registry_is_not_used() {
        assert!(check_login(&login("a.example"), "b.example/app").is_err());
        assert!(check_login(&login("https://index.docker.io/v1/"), "docker.io/team/app").is_ok());
        let carried_over = spec("b.example/app:1", Some(login("a.example")));
        assert_eq!(updated(&carried_over, &[], "b.example/app:2"), (None, true));
    }

    #[test]
    fn login_without_a_server_is_bound_to_the_registry_of_its_image() {
        let bound = bind_login(login(""), "a.example/app").unwrap();
        assert_eq!(decode(&bound).unwrap()["password"], "???>>>");
        assert!(check_login(&bound, "a.example/other").is_ok() && check_login(&bound, "app").is_err());
        assert!(bind_login(login("a.example"), "b.example/app").is_err());
    }
}
