//! Reads the configuration of a client.
//!
//! The `kube` library is stricter than kubectl, and panics at some values. So each file is first brought into the form
//! that the library expects.

use super::ApiError;
use crate::connection::Connection;
use futures_util::FutureExt;
use kube::Config;
use kube::config::{KubeConfigOptions, Kubeconfig};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

impl Connection {
    /// Builds the client's configuration from the connection's files, without running a plug-in for credentials.
    pub fn config(&self) -> Result<Config, ApiError> {
        match self {
            Connection::Pod => Config::incluster().map_err(|error| {
                ApiError::new(format!(
                    "rutter is not in a Pod with an account; set kubeconfig or url ({error})"
                ))
            }),
            Connection::Kubeconfig { path: Some(path), context } => {
                select(read(path)?, context.clone())
            }
            Connection::Kubeconfig { path: None, context } => {
                select(read_default_files()?, context.clone())
            }
            Connection::Direct { url, ca_file, token_file, identity } => {
                let mut user = json!({ "tokenFile": token_file });
                if let Some(identity) = identity {
                    user["client-certificate"] = json!(identity.cert_file);
                    user["client-key"] = json!(identity.key_file);
                }

                // The settings become a kubeconfig with a single context, so that they take the same path as a file.
                let file = json!({
                    "current-context": "it",
                    "clusters": [{ "name": "it", "cluster": { "server": url, "certificate-authority": ca_file } }],
                    "users": [{ "name": "it", "user": user }],
                    "contexts": [{ "name": "it", "context": { "cluster": "it", "user": "it" } }],
                });
                select(serde_json::from_value(file).map_err(|error| ApiError::of(&error))?, None)
            }
        }
    }
}

/// The configuration of one context, or else of the current one.
fn select(mut file: Kubeconfig, context: Option<String>) -> Result<Config, ApiError> {
    add_schemes(&mut file);

    let options = KubeConfigOptions { context, ..KubeConfigOptions::default() };
    let selected = Config::from_custom_kubeconfig(file, &options).now_or_never();
    let config = selected.expect("it awaits nothing").map_err(|error| ApiError::of(&error))?;

    match config.cluster_url.scheme_str() {
        Some("http" | "https") => Ok(config),
        _ => Err(ApiError::new("the server in the kubeconfig must be like https://HOST:PORT")),
    }
}

/// Completes each `server` that is only a host and a port.
fn add_schemes(file: &mut Kubeconfig) {
    for named in &mut file.clusters {
        let Some(cluster) = &mut named.cluster else { continue };
        let Some(server) = cluster.server.as_mut().filter(|server| !server.contains("://")) else {
            continue;
        };

        let has_tls = cluster.certificate_authority.is_some()
            || cluster.certificate_authority_data.is_some()
            || cluster.insecure_skip_tls_verify == Some(true);
        if has_tls {
            server.insert_str(0, "https://");
            continue;
        }

        // Nobody has asked for plain HTTP here, so no credential is sent over it.
        server.insert_str(0, "http://");
        let contexts = file.contexts.iter_mut().filter_map(|named| named.context.as_mut());
        for context in contexts.filter(|context| context.cluster == named.name) {
            context.user = None;
        }
    }
}

/// Merges the files that `KUBECONFIG` lists, of which some may be missing, or else reads `~/.kube/config`.
fn read_default_files() -> Result<Kubeconfig, ApiError> {
    let Some(list) = std::env::var_os("KUBECONFIG").filter(|list| !list.is_empty()) else {
        return read(&std::env::home_dir().unwrap_or_default().join(".kube/config"));
    };

    let paths: Vec<PathBuf> = std::env::split_paths(&list).filter(|path| path.exists()).collect();
    if paths.is_empty() {
        return Err(ApiError::new(format!(
            "no kubeconfig of KUBECONFIG={} exists",
            list.display()
        )));
    }

    let mut merged = Kubeconfig::default();
    for path in paths {
        merged = merged.merge(read(&path)?).map_err(|error| ApiError::of(&error))?;
    }
    Ok(merged)
}

fn read(path: &Path) -> Result<Kubeconfig, ApiError> {
    let failure = |why: &dyn std::fmt::Display| {
        ApiError::new(format!("kubeconfig {}: {why}", path.display()))
    };

    let bytes = std::fs::read(path).map_err(|error| failure(&error))?;
    let text = algorithms::text::decode(&bytes).map_err(|error| failure(&error))?;
    let directory = path.parent().unwrap_or(Path::new(""));

    // The library's parser comes first, because it knows the types and so reads `token: 0123` as a text.
    match Kubeconfig::from_yaml(&text) {
        Ok(file) => {
            normalise(json!(file), directory).ok_or_else(|| failure(&"an entry is incomplete"))
        }
        Err(error) => {
            let lenient = serde_saphyr::options! { duplicate_keys: serde_saphyr::DuplicateKeyPolicy::LastWins };
            let document = serde_saphyr::from_str_with_options(&text, lenient).ok();

            document
                .and_then(|document| normalise(document, directory))
                .ok_or_else(|| failure(&ApiError::of(&error)))
        }
    }
}

/// Cleans up a parsed kubeconfig and converts it to the library's type. Returns `None` if a value has the wrong type.
/// The error is dropped, because it would quote that value, which may be a secret.
fn normalise(mut document: Value, directory: &Path) -> Option<Kubeconfig> {
    normalise_values(&mut document, directory);

    // A context may be incomplete as long as it is not used.
    if let Some(Value::Array(contexts)) = document.get_mut("contexts") {
        for context in
            contexts.iter_mut().filter_map(|named| named.get_mut("context")?.as_object_mut())
        {
            context.entry("cluster").or_insert_with(|| json!(""));
        }
    }

    serde_json::from_value(document).ok()
}

/// Removes empty fields and normalises texts, at every depth.
fn normalise_values(value: &mut Value, directory: &Path) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|item| normalise_values(item, directory)),
        Value::Object(fields) => fields.retain(|key, value| {
            // Extensions and the values of environment variables go to a plug-in unchanged, and an empty name is valid.
            if matches!(key.as_str(), "extension" | "name" | "value") {
                return true;
            }

            // kubectl is written in Go, and so treats null and the empty string as an absent field.
            if value.is_null() || value == "" {
                return false;
            }

            match value {
                Value::String(text) => normalise_text(key, text, directory),
                nested => normalise_values(nested, directory),
            }
            true
        }),
        _ => {}
    }
}

/// Resolves a relative path against the kubeconfig's `directory`, and removes whitespace that kubectl ignores.
fn normalise_text(key: &str, text: &mut String, directory: &Path) {
    let beside_the_file = |path: &str| directory.join(path).to_string_lossy().into_owned();

    match key {
        "certificate-authority" | "client-certificate" | "client-key" | "tokenFile" => {
            *text = beside_the_file(text)
        }
        // A command without a slash is looked up in `PATH`.
        "command" if text.contains('/') => *text = beside_the_file(text),
        // A block of YAML ends with a line break, and base64 may be wrapped.
        "server" | "token" | "id-token" | "access-token" => *text = text.trim().to_owned(),
        "certificate-authority-data" | "client-certificate-data" | "client-key-data" => {
            text.retain(|sign| !sign.is_whitespace())
        }
        _ => {}
    }
}
