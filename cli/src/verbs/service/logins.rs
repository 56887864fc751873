//! Reads registry logins from the Docker client's `config.json`, or from the credential helper that it names.

use crate::error::CliError;
use serde_json::{Value, json};
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use swarm_model::ImageRef;
use swarm_spec::Registry;

/// The name under which Docker's client stores the login for Docker Hub.
const DOCKER_HUB: &str = "https://index.docker.io/v1/";

/// Docker's configuration, with the logins in it.
pub struct Logins(Value);

impl Logins {
    pub fn read() -> Result<Self, CliError> {
        let config_dir = std::env::var_os("DOCKER_CONFIG").map(PathBuf::from);
        let config_dir =
            config_dir.or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(".docker")));
        let file = config_dir.unwrap_or_default().join("config.json");
        let failed = |error: &dyn ToString| {
            CliError::Failed(format!(
                "cannot read registry logins from {}: {}",
                file.display(),
                error.to_string()
            ))
        };
        let help = "`--with-registry-auth` sends the logins that `docker login` has stored";
        let text = std::fs::read_to_string(&file).map_err(|e| failed(&e).with_help(help))?;
        serde_json::from_str(&text).map(Self).map_err(|e| failed(&e))
    }

    /// The login for an image as in `X-Registry-Auth`; empty if there is none.
    pub fn of(&self, image: &str) -> Result<String, CliError> {
        if ImageRef::is_meant_by(image) {
            return Ok(String::new());
        }
        let registry = match Registry::named_in(image) {
            Some(named) if !Registry::of_image(image).is_docker_hub() => named,
            _ => DOCKER_HUB,
        };
        let own_helper = self.0.get("credHelpers").and_then(|helpers| helpers.get(registry));
        let default_helper = self.0.get("credsStore");
        match own_helper.or(default_helper).and_then(Value::as_str) {
            Some(store) if !store.is_empty() => login_from_helper(store, registry),
            _ => Ok(self.login_from_file(registry)),
        }
    }

    fn login_from_file(&self, registry: &str) -> String {
        let known = self.0.get("auths").and_then(Value::as_object).into_iter().flatten();
        let found = known.filter(|(name, _)| Registry::of_server(name) == Registry::of_server(registry));
        // Prefer the exact name, then the shortest: Docker's client also keeps tokens under longer URLs of Docker Hub.
        let Some((server, login)) = found.min_by_key(|(name, _)| (*name != registry, name.len())) else {
            return String::new();
        };
        let mut login = login.clone();
        if let Value::Object(fields) = &mut login {
            // `auth` is `USER:PASSWORD` in Base64, which nodes expect in two fields.
            if let Some(pair) = fields.get("auth").and_then(Value::as_str).and_then(decoded) {
                let (user, password) = pair.split_once(':').unwrap_or((&pair, ""));
                fields.remove("auth");
                fields.insert("username".into(), json!(user));
                fields.insert("password".into(), json!(password));
            }
            fields.insert("serveraddress".into(), json!(server));
        }
        encoded(login.to_string().as_bytes())
    }
}

/// Runs the credential helper, as the Docker client does.
fn login_from_helper(store: &str, registry: &str) -> Result<String, CliError> {
    let program = format!("docker-credential-{store}");
    let failed = |error: &dyn ToString| {
        CliError::Failed(format!(
            "cannot get the login for {registry} from {program}: {}",
            error.to_string().trim()
        ))
    };
    let spawned = Command::new(&program).arg("get").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let mut helper = spawned.map_err(|e| failed(&e))?;
    if let Some(mut input) = helper.stdin.take() {
        input.write_all(registry.as_bytes()).map_err(|e| failed(&e))?;
    }
    let output = helper.wait_with_output().map_err(|e| failed(&e))?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    if !output.status.success() {
        return if stdout.contains("credentials not found") {
            Ok(String::new())
        } else {
            Err(failed(&stdout))
        };
    }
    let found: Value = serde_json::from_str(&stdout).map_err(|e| failed(&e))?;
    let [user, secret] = ["Username", "Secret"].map(|key| found.get(key).cloned().unwrap_or_default());
    // A special user name marks a token that is exchanged at the registry.
    let login = match user.as_str() {
        Some("<token>") => json!({ "identitytoken": secret, "serveraddress": registry }),
        _ => json!({ "username": user, "password": secret, "serveraddress": registry }),
    };
    Ok(encoded(login.to_string().as_bytes()))
}

fn decoded(text: &str) -> Option<String> {
    use base64::Engine;
    String::from_utf8(base64::prelude::BASE64_STANDARD.decode(text).ok()?).ok()
}

fn encoded(data: &[u8]) -> String {
    use base64::Engine;
    base64::prelude::BASE64_URL_SAFE.encode(data)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn login_of_the_images_registry_is_found() {
        let auth =
            |pair: &str| json!({ "auth": base64::Engine::encode(&base64::prelude::BASE64_STANDARD, pair) });
        let logins = Logins(
            json!({ "auths": { DOCKER_HUB: auth("me:x:y"), "registry.example:5000": auth("team:z") } }),
        );
        let shown = |image: &str| {
            let data =
                base64::Engine::decode(&base64::prelude::BASE64_URL_SAFE, logins.of(image).unwrap()).unwrap();
            let login: Value = serde_json::from_slice(&data).unwrap_or_default();
            login["username"].as_str().map(|user| format!("{user}:{}", login["password"].as_str().unwrap()))
        };
        assert_eq!(shown("nginx:1").as_deref(), Some("me:x:y"));
        assert_eq!(shown("library/nginx").as_deref(), Some("me:x:y"));
        assert_eq!(shown("registry.example:5000/app").as_deref(), Some("team:z"));
        assert_eq!(shown("docker.io/team/app").as_deref(), Some("me:x:y"));
        assert_eq!(shown("registry.example:5001/app"), None);
        assert_eq!(shown("other.example/app"), None);
    }
}
