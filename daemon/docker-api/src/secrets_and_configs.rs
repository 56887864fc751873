//! Secrets and configs as Docker shows them.

use crate::body::{at, set};
use crate::error::ApiError;
use crate::filter::Filters;
use crate::services::document;
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde_json::{Value, json};
use swarm_model::{SecretOrConfigKind, rfc3339};
use swarm_proto::v1 as pb;

pub const FILTERS: [&str; 4] = ["id", "name", "names", "label"];

pub fn file(kind: SecretOrConfigKind, file: &pb::ServiceFile) -> Value {
    let mut spec = document(&file.document);
    if kind == SecretOrConfigKind::Config {
        set(&mut spec, "Data", BASE64_STANDARD.encode(&file.data));
    }
    json!({
        "ID": file.id,
        "Version": { "Index": file.revision },
        "CreatedAt": rfc3339(file.created_ms),
        "UpdatedAt": rfc3339(file.updated_ms),
        "Spec": spec,
    })
}

pub fn is_listed(shown: &Value, filters: &Filters) -> bool {
    let text = |path: &str| at(shown, path).as_str().unwrap_or_default();
    filters.allows("id", |value| text("/ID").starts_with(value))
        && filters.allows("name", |value| text("/Spec/Name").starts_with(value))
        && filters.allows("names", |value| text("/Spec/Name") == value)
        && filters.allows_labels("label", at(shown, "/Spec/Labels"))
}

/// Splits a spec into the document without data, and the data.
pub fn split(mut spec: Value) -> Result<(String, Vec<u8>), ApiError> {
    let data = spec.as_object_mut().and_then(|fields| fields.remove("Data")).unwrap_or_default();
    let data = BASE64_STANDARD.decode(data.as_str().unwrap_or_default());
    let data = data.map_err(|_| ApiError::bad_request("Data is not valid base64"))?;
    Ok((spec.to_string(), data))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored() -> pb::ServiceFile {
        pb::ServiceFile {
            id: "t0ddon2wptmiu89677detnlj3".into(),
            name: "app_tls".into(),
            document: json!({ "Name": "app_tls", "Labels": { "a": "b" } }).to_string(),
            data: b"text".into(),
            revision: 7,
            ..Default::default()
        }
    }

    #[test]
    fn only_configs_show_their_data() {
        let config = file(SecretOrConfigKind::Config, &stored());
        assert_eq!((&config["Spec"]["Data"], &config["Version"]["Index"]), (&json!("dGV4dA=="), &json!(7)));
        let secret = file(SecretOrConfigKind::Secret, &stored());
        assert_eq!(secret["Spec"], json!({ "Name": "app_tls", "Labels": { "a": "b" } }));
    }

    #[test]
    fn filters_select_files() {
        let shown = file(SecretOrConfigKind::Secret, &stored());
        for (filters, expected) in [
            (r#"{"name":["app"]}"#, true),
            (r#"{"names":["app"]}"#, false),
            (r#"{"names":["other","app_tls"]}"#, true),
            (r#"{"id":["t0dd"],"label":["a=b"]}"#, true),
            (r#"{"label":["a=c"]}"#, false),
        ] {
            assert_eq!(is_listed(&shown, &Filters::parse(filters, &FILTERS).unwrap()), expected, "{filters}");
        }
    }
}
