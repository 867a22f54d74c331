//! Converts the objects of access control and their changes to and from their messages.

mod invitations;

use super::error::Fault;
use super::wire::acl::{self as wire, Kind};
use super::wire::{optional_uuid, strings, text_list, uuid, uuid_bytes};
use crate::acl::Change;
use model::acl::{
    AgentRules, AuthMethod, BindingRule, Enabled, Enrolment, Exclusion, Identity, Key, Links,
    Object, Policy, Role, Secret, SecretDigest, Settings, Templated, Token,
};
use model::{Index, Nanos, Text, Timestamp};
use uuid::Uuid;

impl From<&Change> for wire::Change {
    fn from(change: &Change) -> Self {
        let of = |verb, object: &Object, secret: Option<&Secret>| wire::Change {
            verb,
            object: Some(object.into()),
            secret: secret.map(|secret| secret.0.to_string()),
            ..wire::Change::default()
        };
        match change {
            Change::Create(object, secret) => of(1, object, secret.as_ref()),
            Change::Update(object) => of(2, object, None),
            Change::UpdateUnchanged(object, index) => {
                wire::Change { unchanged: index.0, ..of(6, object, None) }
            }
            Change::Remove(key) => {
                wire::Change { verb: 3, key: key.0.to_string(), ..wire::Change::default() }
            }
            Change::Invitation(change) => {
                wire::Change { verb: 5, invitation: Some(change.into()), ..wire::Change::default() }
            }
            Change::Bootstrap { token, secret, reset } => wire::Change {
                unchanged: reset.0,
                ..of(4, &Object::Token(token.clone()), Some(secret))
            },
        }
    }
}

impl TryFrom<wire::Change> for Change {
    type Error = Fault;

    fn try_from(change: wire::Change) -> Result<Self, Fault> {
        let object = change.object.map(Object::try_from).transpose()?;
        Ok(match (change.verb, object, change.secret.map(|text| Secret(text.into()))) {
            (1, Some(object), secret) => Change::Create(object, secret),
            (2, Some(object), _) => Change::Update(object),
            (3, ..) => Change::Remove(Key(change.key.into())),
            (4, Some(Object::Token(token)), Some(secret)) => {
                Change::Bootstrap { token, secret, reset: Index(change.unchanged) }
            }
            (5, ..) => {
                let change = change.invitation.ok_or(Fault::Unknown("change of invitations"))?;
                Change::Invitation(change.try_into()?)
            }
            (6, Some(object), _) => Change::UpdateUnchanged(object, Index(change.unchanged)),
            _ => return Err(Fault::Unknown("change of ACLs")),
        })
    }
}

impl From<&Object> for wire::Object {
    fn from(object: &Object) -> Self {
        let none = &Text::EMPTY;
        let (id, name, description) = match object {
            Object::Token(it) => (Some(&it.accessor), none, &it.description),
            Object::Policy(it) => (Some(&it.id), &it.name, &it.description),
            Object::Role(it) => (Some(&it.id), &it.name, &it.description),
            Object::AuthMethod(it) => (None, &it.name, &it.description),
            Object::BindingRule(it) => (Some(&it.id), none, &it.description),
            Object::Bootstrapped
            | Object::AgentRules(_)
            | Object::Invitation(_)
            | Object::Admission(_) => (None, none, none),
            Object::Enrolment(it) => (None, &it.node, none),
            Object::Exclusion(it) => (None, &it.node, none),
            Object::Enabled(it) => (None, &it.datacenter, none),
        };
        let barred = match object {
            Object::Exclusion(it) => it.barred.iter().map(uuid_bytes).collect(),
            _ => Vec::new(),
        };

        wire::Object {
            barred,
            id: id.map(uuid_bytes).unwrap_or_default(),
            name: name.to_string(),
            description: description.to_string(),
            links: object.links().map(Into::into),
            kind: Some(kind_of(object)),
        }
    }
}

fn kind_of(object: &Object) -> Kind {
    match object {
        Object::Token(it) => Kind::Token(wire::Token {
            digest: it.digest.to_vec(),
            is_local: it.is_local,
            home: it.home.to_string(),
            auth_method: it.auth_method.to_string(),
            created: it.created.0,
            expires: it.expires.map(|time| time.0),
            creator: it.creator.as_ref().map(uuid_bytes),
        }),
        Object::Policy(it) => Kind::Policy(wire::Policy {
            rules: it.rules.to_string(),
            datacenters: strings(&it.datacenters),
        }),
        Object::Role(_) => Kind::Role(()),
        Object::AuthMethod(it) => Kind::AuthMethod(wire::AuthMethod {
            kind: it.kind.to_string(),
            display_name: it.display_name.to_string(),
            max_token_ttl_ns: it.max_token_ttl.0,
            token_locality: it.token_locality.to_string(),
            config: it.config.to_string(),
        }),
        Object::BindingRule(it) => Kind::BindingRule(wire::BindingRule {
            auth_method: it.auth_method.to_string(),
            selector: it.selector.to_string(),
            bind_type: it.bind_type.to_string(),
            bind_name: it.bind_name.to_string(),
            bind_variable: it.bind_variable.as_ref().map(Text::to_string),
        }),
        Object::Bootstrapped => Kind::Bootstrapped(()),
        &Object::AgentRules(AgentRules { need_tokens }) => {
            Kind::AgentRules(wire::AgentRules { need_tokens })
        }
        Object::Invitation(it) => Kind::Invitation(Box::new(it.as_ref().into())),
        Object::Admission(it) => Kind::Admission(Box::new(it.as_ref().into())),
        Object::Enrolment(it) => Kind::Enrolment(it.digest.to_vec()),
        Object::Exclusion(it) => Kind::Exclusion(it.lifted.map_or(0, |time| time.0)),
        Object::Enabled(Enabled { settings, .. }) => Kind::Enabled(wire::Enabled {
            default_allows: settings.default_allows,
            checks_key_lists: settings.checks_key_lists,
        }),
    }
}

impl TryFrom<wire::Object> for Object {
    type Error = Fault;

    fn try_from(object: wire::Object) -> Result<Self, Fault> {
        let name = Text::from(object.name);
        let description = Text::from(object.description);
        let id = uuid(&object.id);
        let links = object.links.unwrap_or_default().try_into()?;
        Ok(match object.kind.ok_or(Fault::Unknown("object of ACLs"))? {
            Kind::Token(it) => Object::Token(Token {
                accessor: id?,
                digest: digest(it.digest)?,
                description,
                links,
                is_local: it.is_local,
                home: it.home.into(),
                auth_method: it.auth_method.into(),
                created: Timestamp(it.created),
                expires: it.expires.map(Timestamp),
                creator: optional_uuid(it.creator.as_ref())?,
            }),
            Kind::Policy(it) => Object::Policy(Policy {
                id: id?,
                name,
                description,
                rules: it.rules.into(),
                datacenters: text_list(it.datacenters),
            }),
            Kind::Role(()) => Object::Role(Role { id: id?, name, description, links }),
            Kind::AuthMethod(it) => Object::AuthMethod(AuthMethod {
                name,
                kind: it.kind.into(),
                display_name: it.display_name.into(),
                description,
                max_token_ttl: Nanos(it.max_token_ttl_ns),
                token_locality: it.token_locality.into(),
                config: it.config.into(),
            }),
            Kind::BindingRule(it) => Object::BindingRule(BindingRule {
                id: id?,
                description,
                auth_method: it.auth_method.into(),
                selector: it.selector.into(),
                bind_type: it.bind_type.into(),
                bind_name: it.bind_name.into(),
                bind_variable: it.bind_variable.map(Text::from),
            }),
            Kind::Bootstrapped(()) => Object::Bootstrapped,
            Kind::AgentRules(wire::AgentRules { need_tokens }) => {
                Object::AgentRules(AgentRules { need_tokens })
            }
            Kind::Invitation(it) => Object::Invitation(Box::new((*it).try_into()?)),
            Kind::Admission(it) => Object::Admission(Box::new((*it).try_into()?)),
            Kind::Enrolment(bytes) => {
                Object::Enrolment(Enrolment { node: name, digest: digest(bytes)? })
            }
            Kind::Exclusion(lifted) => Object::Exclusion(Exclusion {
                node: name,
                lifted: (lifted > 0).then_some(Timestamp(lifted)),
                barred: ids(&object.barred)?,
            }),
            Kind::Enabled(wire::Enabled { default_allows, checks_key_lists }) => {
                let settings = Settings { default_allows, checks_key_lists };
                Object::Enabled(Enabled { settings, datacenter: name })
            }
        })
    }
}

fn ids(all: &[Vec<u8>]) -> Result<Vec<Uuid>, Fault> {
    all.iter().map(|id| uuid(id)).collect()
}

fn digest(bytes: Vec<u8>) -> Result<SecretDigest, Fault> {
    let digest = bytes.try_into().map(SecretDigest::from_bytes);
    digest.map_err(|_| Fault::Damaged("a digest of the wrong length".to_owned()))
}

impl From<&Links> for wire::Links {
    fn from(links: &Links) -> Self {
        let link = |name: &Text, datacenters, template: &str| wire::Identity {
            name: name.to_string(),
            datacenters: strings(datacenters),
            template: template.to_owned(),
        };
        wire::Links {
            policies: links.policies.iter().map(uuid_bytes).collect(),
            roles: links.roles.iter().map(uuid_bytes).collect(),
            services: links.services.iter().map(|it| link(&it.name, &it.datacenters, "")).collect(),
            nodes: links.nodes.iter().map(|it| link(&it.name, &it.datacenters, "")).collect(),
            templated: (links.templated.iter())
                .map(|it| link(&it.name, &it.datacenters, &it.template))
                .collect(),
        }
    }
}

impl TryFrom<wire::Links> for Links {
    type Error = Fault;

    fn try_from(links: wire::Links) -> Result<Self, Fault> {
        let identity = |it: wire::Identity| Identity {
            name: it.name.into(),
            datacenters: text_list(it.datacenters),
        };
        let templated = |it: wire::Identity| Templated {
            template: it.template.into(),
            name: it.name.into(),
            datacenters: text_list(it.datacenters),
        };
        Ok(Links {
            policies: ids(&links.policies)?,
            roles: ids(&links.roles)?,
            services: links.services.into_iter().map(identity).collect(),
            nodes: links.nodes.into_iter().map(identity).collect(),
            templated: links.templated.into_iter().map(templated).collect(),
        })
    }
}
