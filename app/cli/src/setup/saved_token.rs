//! Saves the credentials of the user who runs `init` or `join`.
//!
//! The node's record has the token that the node has started with. Its user may have replaced and deleted that token
//! since. So a saved token gives way only to a new token, or once the cluster has confirmed that it is the dead one.

use super::launch::local_api;
use super::state::State;
use crate::output;
use client::credentials::{self, Credentials, Store};
use client::{Client, ClientError, Query};
use config::Config;
use server::data_directory;
use std::net::SocketAddr;
use std::path::Path;

/// Saves the user's credentials. A node must start even without a home directory, so a failure is only a warning.
pub fn save(state: &State, config: &Config, data: &Path, is_new_token: bool) {
    let saved = of_node(state, config, data).and_then(|own| {
        // Under sudo, root and the caller may each have another token.
        let kept = if is_new_token { Vec::new() } else { other_tokens(&own) };
        if kept.is_empty() {
            return Ok(credentials::save(&own)?);
        }

        let stores = credentials::stores();
        for store in &stores {
            let saved = kept.iter().find(|it| it.store.file() == store.file());
            store.save(&saved.map_or(own.clone(), |it| it.with_addresses_of(&own)))?;
        }
        Ok(stores.last().map(Store::file).unwrap_or_default())
    });

    match saved {
        Ok(file) => output::print(&format!("Your credentials are saved in {}.", file.display())),
        Err(error) => output::eprint(&format!(
            "Warning: your credentials were not saved: {error:#}. Correct that, and rerun the command."
        )),
    }
}

/// The tokens with which the command may ask the node, the node's own first.
pub fn candidates(state: &State, config: &Config) -> Vec<String> {
    let own = config.data.as_deref().and_then(|data| of_node(state, config, data).ok());
    let saved = own.map(|own| other_tokens(&own)).unwrap_or_default();

    let saved = saved.into_iter().map(|it| it.credentials.token);
    [state.user_token.clone()].into_iter().chain(saved).collect()
}

/// Puts the node's own token, which the caller has seen working, in place of each saved token that is dead.
pub async fn replace_dead(state: &State, config: &Config, agent: SocketAddr) -> anyhow::Result<()> {
    let Some(data) = config.data.as_deref() else { return Ok(()) };
    let own = of_node(state, config, data)?;

    for saved in other_tokens(&own) {
        if is_dead(&client_with(agent, &saved.credentials.token)?).await {
            credentials::discard_token(&saved.credentials)?;
            saved.store.save(&own)?;
        }
    }
    Ok(())
}

/// A client of this node with a token.
pub fn client_with(agent: SocketAddr, token: &str) -> anyhow::Result<Client> {
    client_at(&agent.to_string(), Some(token.to_owned()))
}

/// A client that ignores the variables of the user's shell, which may name another agent or token.
pub fn client_at(address: &str, token: Option<String>) -> anyhow::Result<Client> {
    let client = Client::new(client::Settings {
        transport: client::Transport::parse(address, false)?,
        token,
        auth: None,
        namespace: None,
        partition: None,
        tls: client::Tls::default(),
    })?;
    Ok(client.without_notice())
}

/// Whether the cluster says that the client's token does not exist.
pub async fn is_dead(client: &Client) -> bool {
    let response = client.get_json("/v1/acl/token/self", &Query::new()).await;

    // Consul's API has the same status for a token that no leader can confirm.
    matches!(response, Err(error @ ClientError::ErrorStatus { code: 403, .. }) if error.to_string().contains("ACL not found"))
}

fn of_node(state: &State, config: &Config, data: &Path) -> anyhow::Result<Credentials> {
    Ok(Credentials {
        roots: data_directory::roots(data)?,
        token: state.user_token.clone(),
        is_operator: state.is_server,
        agent: local_api(config).map(|address| address.to_string()),
        data_dir: Some(data.to_owned()),
        ..Credentials::default()
    })
}

/// Saved credentials of the node's cluster with another token than the node's own.
struct OtherToken {
    store: Store,
    credentials: Credentials,
}

impl OtherToken {
    fn with_addresses_of(&self, own: &Credentials) -> Credentials {
        Credentials {
            token: self.credentials.token.clone(),
            is_operator: self.credentials.is_operator,
            ..own.clone()
        }
    }
}

fn other_tokens(own: &Credentials) -> Vec<OtherToken> {
    let mut others = Vec::new();

    for store in credentials::stores() {
        let saved =
            store.load().unwrap_or_default().into_iter().find(|it| it.cluster() == own.cluster());
        if let Some(credentials) = saved.filter(|it| !it.token.is_empty() && it.token != own.token)
        {
            others.push(OtherToken { store, credentials });
        }
    }
    others
}
