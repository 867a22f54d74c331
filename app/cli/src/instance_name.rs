//! The names that select instances: `SERVICE@NODE`, `ID@NODE`, and a service's DNS name.
//!
//! A service may have any name, so a name that is registered always means that service.

use crate::failure::CommandFailure;
use crate::output::{escaped, items, text};
use client::{Client, ClientError, Query, path};
use model::Folded;

/// What `SERVICE@NODE` or `ID@NODE` selects.
pub struct OnNode {
    /// The name of the service.
    pub service: String,
    /// The name of the node.
    pub node: String,
    /// The id, if the name was that of one instance.
    pub id: Option<String>,
}

/// What a name stands for.
pub enum Meaning {
    /// The service with exactly this name.
    Service,
    /// Instances on one node.
    OnNode(OnNode),
    /// Nothing yet: neither the whole name nor the node in it is registered.
    UnknownNode,
}

/// Finds out what a name stands for. A name without `@` costs no request.
pub async fn resolve(client: &Client, query: &Query, name: &str) -> Result<Meaning, ClientError> {
    let Some((subject, node)) = name.rsplit_once('@') else { return Ok(Meaning::Service) };
    if subject.is_empty() || node.is_empty() || is_service(client, query, name).await? {
        return Ok(Meaning::Service);
    }

    let found = client.get_json(&path("/v1/catalog/node/", node), query).await?;
    if found.is_null() {
        return Ok(Meaning::UnknownNode);
    }

    // As in `drain`, the name of a service comes before the id of an instance.
    let instances =
        Vec::from_iter(found["Services"].as_object().into_iter().flat_map(|it| it.values()));
    let with = |key: &str| instances.iter().find(|it| Folded::same(text(&it[key]), subject));
    let (service, id) = match (with("Service"), with("ID")) {
        (None, Some(instance)) => {
            (text(&instance["Service"]), Some(text(&instance["ID"]).to_owned()))
        }
        _ => (subject, None),
    };

    Ok(Meaning::OnNode(OnNode { service: service.to_owned(), node: node.to_owned(), id }))
}

/// The id that a name has at the agent itself, for commands that change only their own agent.
///
/// An id that is registered there stays as it is, even with an `@`. Fails if the name selects another node.
pub async fn own_id(client: &Client, name: &str) -> Result<String, CommandFailure> {
    let Some((id, node)) = name.rsplit_once('@') else { return Ok(name.to_owned()) };

    // Whatever else keeps the agent from describing the instance, the command itself reports.
    let whole = client.get_json(&path("/v1/agent/service/", name), &Query::new()).await;
    if !matches!(whole, Err(ClientError::ErrorStatus { code: 404, .. })) {
        return Ok(name.to_owned());
    }

    let identity = client.identity().await;
    let [own_node, _] = identity.map_err(|error| format!("cannot query the agent: {error}"))?;
    if Folded::same(node, &own_node) {
        return Ok(id.to_owned());
    }

    let (name, own_node) = (escaped(name), escaped(&own_node));
    Err(format!(
        "{name} is not an instance of this agent, which runs on {own_node}; nothing changed. Run the command on that \
         instance's node, or take the instance out of use from here with `rutter drain {name}`"
    )
    .into())
}

/// Whether a name is the word `list` or `ls`, and no service of that name has instances.
pub async fn asks_for_list(client: &Client, name: &str) -> bool {
    if !crate::convention::is_list(name) {
        return false;
    }

    is_service(client, &Query::new(), name).await.is_ok_and(|exists| !exists)
}

/// Whether a service with exactly this name has instances.
pub async fn is_service(client: &Client, query: &Query, name: &str) -> Result<bool, ClientError> {
    let found = client.get_json(&path("/v1/catalog/service/", name), query).await?;

    Ok(!items(&found).is_empty())
}

/// The parts of `[TAG.]SERVICE.service[.DATACENTER].consul`.
#[derive(Debug, PartialEq, Eq)]
pub struct DnsName {
    /// The name of the service.
    pub service: String,
    /// The tag, which may contain dots.
    pub tag: Option<String>,
    /// The datacenter.
    pub datacenter: Option<String>,
}

impl DnsName {
    /// Reads a name in the default domain; `None` for any other name.
    pub fn parse(name: &str) -> Option<DnsName> {
        let labels = Vec::from_iter(name.strip_suffix('.').unwrap_or(name).split('.'));
        let (tag, service, datacenter) = match labels[..] {
            [ref tag @ .., service, "service", "consul"] => (tag, service, None),
            [ref tag @ .., service, "service", datacenter, "consul"] => {
                (tag, service, Some(datacenter))
            }
            _ => return None,
        };

        Some(DnsName {
            service: service.to_owned(),
            tag: if tag.is_empty() { None } else { Some(tag.join(".")) },
            datacenter: datacenter.map(str::to_owned),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dns_name_has_a_service_and_perhaps_a_tag_and_a_datacenter() {
        let name = |tag: Option<&str>, datacenter: Option<&str>| DnsName {
            service: "web".to_owned(),
            tag: tag.map(str::to_owned),
            datacenter: datacenter.map(str::to_owned),
        };

        assert_eq!(DnsName::parse("web.service.consul."), Some(name(None, None)));
        assert_eq!(
            DnsName::parse("v1.2.web.service.dc2.consul"),
            Some(name(Some("v1.2"), Some("dc2")))
        );
        assert_eq!(DnsName::parse("service.consul"), None);
        assert_eq!(DnsName::parse("api.v2"), None);
    }
}
