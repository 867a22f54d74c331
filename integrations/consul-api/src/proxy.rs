//! The `Proxy` block of a service, which is stored and returned, but not used.
//!
//! rutter runs no proxies. The members are returned in Consul's spelling, whatever the spelling in the
//! request. The content of a `Config` is not changed.

use super::json::FieldPath;
use super::types::NO_PROXY;
use gocompat::json::{Json, parse};
use model::Opaque;
use rutter_http::problem::Problem;
use std::sync::Arc;

/// A member in Consul's spelling, and the members below it; empty if those are defined by users.
struct Name(&'static str, &'static [Name]);

const MESH_GATEWAY: Name = Name("MeshGateway", &[Name("Mode", &[])]);

static PROXY: [Name; 14] = [
    Name(
        "AccessLogs",
        &[
            Name("DisableListenerLogs", &[]),
            Name("Enabled", &[]),
            Name("JSONFormat", &[]),
            Name("Path", &[]),
            Name("TextFormat", &[]),
            Name("Type", &[]),
        ],
    ),
    Name("Config", &[]),
    Name("DestinationServiceID", &[]),
    Name("DestinationServiceName", &[]),
    Name(
        "EnvoyExtensions",
        &[
            Name("Arguments", &[]),
            Name("ConsulVersion", &[]),
            Name("EnvoyVersion", &[]),
            Name("Name", &[]),
            Name("Required", &[]),
        ],
    ),
    Name(
        "Expose",
        &[
            Name("Checks", &[]),
            Name(
                "Paths",
                &[
                    Name("ListenerPort", &[]),
                    Name("LocalPathPort", &[]),
                    Name("Path", &[]),
                    Name("Protocol", &[]),
                ],
            ),
        ],
    ),
    Name("LocalServiceAddress", &[]),
    Name("LocalServicePort", &[]),
    Name("LocalServiceSocketPath", &[]),
    MESH_GATEWAY,
    Name("Mode", &[]),
    Name("MutualTLSMode", &[]),
    Name("TransparentProxy", &[Name("DialedDirectly", &[]), Name("OutboundListenerPort", &[])]),
    Name(
        "Upstreams",
        &[
            Name("Config", &[]),
            Name("Datacenter", &[]),
            Name("DestinationName", &[]),
            Name("DestinationNamespace", &[]),
            Name("DestinationPartition", &[]),
            Name("DestinationPeer", &[]),
            Name(DESTINATION_TYPE, &[]),
            Name("LocalBindAddress", &[]),
            Name("LocalBindPort", &[]),
            Name("LocalBindSocketMode", &[]),
            Name("LocalBindSocketPath", &[]),
            MESH_GATEWAY,
        ],
    ),
];

const DESTINATION_TYPE: &str = "DestinationType";

/// Parses a block; `None` if it is empty.
pub fn read(path: &FieldPath, json: &Json) -> Result<Option<Opaque>, Problem> {
    Ok(block(path, json)?.map(Block::into_opaque))
}

/// The same for the agent, which sets the default type of upstreams.
pub fn read_of_agent(path: &FieldPath, json: &Json) -> Result<Option<Opaque>, Problem> {
    let Some(mut block) = block(path, json)? else { return Ok(None) };
    for (_, upstreams) in block.0.iter_mut().filter(|(name, _)| name == "Upstreams") {
        let Json::Array(upstreams) = upstreams else { continue };
        for upstream in upstreams {
            let Json::Object(members) = upstream else { continue };
            let mut upstream = Block(std::mem::take(members));
            upstream.default(DESTINATION_TYPE, Json::String("service".to_owned()));
            *members = upstream.0;
        }
    }
    Ok(Some(block.into_opaque()))
}

fn block(path: &FieldPath, json: &Json) -> Result<Option<Block>, Problem> {
    let given = path.object("Proxy", json, "structs.ConnectProxyConfig")?.unwrap_or_default();
    let members = members(given, &PROXY);

    Ok((!members.is_empty()).then_some(Block(members)))
}

/// Renames members to Consul's spelling, including nested ones. As in Go, a member that is `null` is not set.
fn members(given: &[(String, Json)], names: &[Name]) -> Vec<(String, Json)> {
    let set = given.iter().filter(|(_, value)| *value != Json::Null);
    let renamed = set.map(|(key, value)| {
        let plain = key.replace('_', "");
        match names.iter().find(|Name(name, _)| name.eq_ignore_ascii_case(&plain)) {
            Some(Name(name, below)) => ((*name).to_owned(), named(value, below)),
            None => (key.clone(), value.clone()),
        }
    });
    renamed.collect()
}

fn named(value: &Json, names: &[Name]) -> Json {
    match value {
        _ if names.is_empty() => value.clone(),
        Json::Object(given) => Json::Object(members(given, names)),
        Json::Array(items) => Json::Array(items.iter().map(|item| named(item, names)).collect()),
        other => other.clone(),
    }
}

/// A parsed block.
pub struct Block(Vec<(String, Json)>);

impl Block {
    /// The block of a service; empty if it has none.
    pub fn of(opaque: Option<&Opaque>) -> Block {
        match opaque.map(|opaque| parse(opaque.0.as_bytes())) {
            Some(Ok(Json::Object(members))) => Block(members),
            _ => Block(Vec::new()),
        }
    }

    /// A text member, unless it is empty.
    pub fn text(&self, name: &str) -> Option<&str> {
        match self.member(name)? {
            Json::String(text) if !text.is_empty() => Some(text),
            _ => None,
        }
    }

    /// A member.
    pub fn member(&self, name: &str) -> Option<&Json> {
        self.0.iter().rfind(|(key, _)| key == name).map(|(_, value)| value)
    }

    /// Sets a member if it is missing or has the zero value of its type.
    pub fn default(&mut self, name: &str, value: Json) {
        let is_set = match self.member(name) {
            None | Some(Json::Null) => false,
            Some(Json::String(text)) => !text.is_empty(),
            Some(Json::Number(text)) => !(text.starts_with('-') || text == "0"),
            Some(_) => true,
        };
        if !is_set {
            self.0.retain(|(key, _)| key != name);
            self.0.push((name.to_owned(), value));
        }
    }

    /// The block as it is stored, with the members that Consul always returns.
    pub fn into_opaque(mut self) -> Opaque {
        if let Ok(Json::Object(always)) = parse(NO_PROXY.as_bytes()) {
            for (name, value) in always {
                if self.member(&name).is_none() {
                    self.0.push((name, value));
                }
            }
        }
        Opaque(Arc::from(Json::Object(self.0).canonical()))
    }

    /// The block in the agent's endpoints, which omit an empty `Mode`.
    pub fn for_agent(mut self) -> Opaque {
        self.0.retain(|(key, value)| key != "Mode" || *value != Json::String(String::new()));
        Opaque(Arc::from(Json::Object(self.0).canonical()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(given: &str, kept: Option<&str>) {
        let json = parse(given.as_bytes()).unwrap();
        let read = read(&FieldPath::root(""), &json).unwrap();
        assert_eq!(read.as_ref().map(|opaque| &*opaque.0), kept, "{given}");
    }

    #[test]
    fn members_are_stored_in_consuls_spelling() {
        check("null", None);
        check("{}", None);
        check(r#"{"Mode":null,"Upstreams":null}"#, None);
        check(
            r#"{"destination_service_name":"web","config":{"a_b":1},"own_word":2}"#,
            Some(
                r#"{"Config":{"a_b":1},"DestinationServiceName":"web","Expose":{},"MeshGateway":{},"Mode":"","own_word":2}"#,
            ),
        );
        check(
            r#"{"MODE":"transparent","Expose":{"Checks":true}}"#,
            Some(r#"{"Expose":{"Checks":true},"MeshGateway":{},"Mode":"transparent"}"#),
        );
    }

    #[test]
    fn nested_members_are_stored_in_consuls_spelling() {
        let given = r#"{"upstreams":[{"destination_name":"db","local_bind_port":1,"config":{"a_b":1}},
            {"DestinationName":"q","DestinationType":"prepared_query","mesh_gateway":{"mode":"local"}}],
            "expose":{"paths":[{"listener_port":2,"own_word":3}]}}"#;
        let upstreams = |db_type: &str| {
            format!(
                r#"[{{"Config":{{"a_b":1}},"DestinationName":"db",{db_type}"LocalBindPort":1}},{{"DestinationName":"q","DestinationType":"prepared_query","MeshGateway":{{"Mode":"local"}}}}]"#
            )
        };
        let whole = |upstreams: String| {
            format!(
                r#"{{"Expose":{{"Paths":[{{"ListenerPort":2,"own_word":3}}]}},"MeshGateway":{{}},"Mode":"","Upstreams":{upstreams}}}"#
            )
        };
        check(given, Some(&whole(upstreams(""))));
        let json = parse(given.as_bytes()).unwrap();
        let agents = read_of_agent(&FieldPath::root(""), &json).unwrap().expect("it is not empty");
        assert_eq!(&*agents.0, whole(upstreams(r#""DestinationType":"service","#)));
    }

    #[test]
    fn an_empty_mode_is_omitted_by_the_agent() {
        let shown = |text: &str| Block::of(Some(&Opaque(Arc::from(text)))).for_agent().0;
        assert_eq!(&*shown(r#"{"Expose":{},"Mode":""}"#), r#"{"Expose":{}}"#);
        assert_eq!(&*shown(r#"{"Mode":"direct"}"#), r#"{"Mode":"direct"}"#);
    }
}
