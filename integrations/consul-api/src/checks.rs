//! Parses check definitions for the agent.
//!
//! `agent/check/register` and the `Check` of a service differ in the field for the id, in the accepted
//! aliases, and in the text for an interval that is not set.

use super::json::{FieldPath, members, nanos};
use gocompat::duration;
use gocompat::json::Json;
use model::{
    Check, CheckDefinition, CheckDetails, CheckId, InstanceId, Nanos, Status, Text, empty_tags,
};
use rutter_http::problem::Problem;
use std::collections::BTreeMap;

/// Where a definition comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DefinedIn {
    /// The body of `agent/check/register`.
    CheckRequest,
    /// A service definition.
    Service,
}

/// A check definition.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Definition {
    /// The id; empty if it is missing.
    pub id: Text,
    /// The name; empty if it is missing.
    pub name: Text,
    /// The initial status; empty if it is missing.
    pub status: Text,
    /// Notes for people.
    pub notes: Text,
    /// The instance that it checks; only in `agent/check/register`.
    pub instance: Text,
    /// How the check is run.
    pub run: CheckDefinition,
}

impl Definition {
    /// Parses a definition.
    pub fn read(
        json: &Json,
        defined_in: DefinedIn,
        path: &FieldPath,
    ) -> Result<Definition, Problem> {
        let mut definition = Definition::default();
        let mut sets_tls = false;
        members(json, go_type_name(defined_in), true, &mut |key, value| {
            sets_tls |= matches!(key, "h2pingusetls" | "h2ping_use_tls") && *value != Json::Null;
            definition.member(key, value, defined_in, path)
        })?;
        // TLS is the default only for this kind of check.
        definition.run.h2ping_use_tls |= !definition.run.h2ping.is_empty() && !sets_tls;
        Ok(definition)
    }

    fn member(
        &mut self,
        key: &str,
        value: &Json,
        defined_in: DefinedIn,
        path: &FieldPath,
    ) -> Result<bool, Problem> {
        let in_check_request = defined_in == DefinedIn::CheckRequest;
        match key {
            "id" if in_check_request => path.text("ID", value, &mut self.id)?,
            "checkid" if !in_check_request => path.text("CheckID", value, &mut self.id)?,
            "name" => path.text("Name", value, &mut self.name)?,
            "status" => path.text("Status", value, &mut self.status)?,
            "notes" => path.text("Notes", value, &mut self.notes)?,
            "serviceid" | "service_id" if in_check_request => {
                path.text("ServiceID", value, &mut self.instance)?;
            }
            "token" if in_check_request => path.text("Token", value, &mut Text::default())?,
            _ => return run_member(&mut self.run, key, value, defined_in, path),
        }
        Ok(true)
    }

    /// Whether all members are missing. Such a definition is ignored.
    pub fn is_empty(&self) -> bool {
        *self == Definition::default()
    }

    /// Validates a definition from `agent/check/register`, in Consul's order.
    pub fn validate_request(&self) -> Result<(), Problem> {
        if self.name.is_empty() {
            return Err(Problem::bad("Missing check name"));
        }
        if !self.has_known_status() {
            return Err(Problem::bad("Bad check status"));
        }
        self.validate()
    }

    /// The check from `agent/check/register`. Its id defaults to its name.
    pub fn into_check_of_request(self) -> Check {
        let name = self.name.clone();
        let id = if self.id.is_empty() { name.clone() } else { self.id.clone() };
        self.into_check(id, name, DefinedIn::CheckRequest)
    }

    /// Validates how the check is run.
    pub fn validate(&self) -> Result<(), Problem> {
        match self.validation_error() {
            Some(validation_error) => {
                Err(Problem::Bad(format!("Invalid check: {validation_error}")))
            }
            None => Ok(()),
        }
    }

    /// Consul's text for why the check cannot be run.
    pub fn validation_error(&self) -> Option<&'static str> {
        let run = &self.run;
        let by_interval = [&run.http, &run.tcp, &run.udp, &run.grpc, &run.h2ping, &run.os_service];
        let by_interval =
            by_interval.iter().any(|text| !text.is_empty()) || !run.script_args.is_empty();
        let alias = !run.alias_node.is_empty() || !run.alias_service.is_empty();
        if run.interval.0 > 0 && run.ttl.0 > 0 {
            return Some("Interval and TTL cannot both be specified");
        }
        if by_interval && run.interval.0 <= 0 {
            return Some(
                "Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks",
            );
        }
        if by_interval && alias {
            return Some("Interval cannot be set for Alias checks");
        }
        if alias && run.ttl.0 > 0 {
            return Some("TTL must be not be set for Alias checks");
        }
        if !by_interval && !alias && run.ttl.0 <= 0 {
            return Some("TTL must be > 0 for TTL checks");
        }
        if run.output_max_size < 0 {
            return Some("MaxOutputMaxSize must be positive");
        }
        if run.failures_before_warning > run.failures_before_critical {
            return Some("FailuresBeforeWarning can't be higher than FailuresBeforeCritical");
        }
        None
    }

    /// Rejects an invalid initial status of a service's check.
    pub fn validate_status(&self) -> Result<(), Problem> {
        match self.has_known_status() {
            true => Ok(()),
            false => Err(Problem::bad("Status for checks must 'passing', 'warning', 'critical'")),
        }
    }

    /// Whether the initial status is valid.
    fn has_known_status(&self) -> bool {
        matches!(self.status.as_str(), "" | "passing" | "warning" | "critical")
    }

    /// The check with this id and name.
    pub fn into_check(self, id: Text, name: Text, defined_in: DefinedIn) -> Check {
        let status = if self.status.is_empty() { "critical" } else { &self.status };
        let shown = |nanos: Nanos| match defined_in {
            DefinedIn::Service if nanos.0 == 0 => Text::default(),
            _ => Text::from(duration::format(nanos.0)),
        };
        Check {
            id: CheckId::new(id),
            name,
            status: Status::parse(status),
            instance: InstanceId::new(self.instance),
            service_tags: empty_tags(),
            details: CheckDetails {
                notes: self.notes,
                kind: Text::new(kind(&self.run)),
                interval: shown(self.run.interval),
                timeout: shown(self.run.timeout),
                ..CheckDetails::default()
            }
            .into(),
            definition: Some(Box::new(self.run)),
            ..Check::default()
        }
    }
}

/// Consul's name for the kind of a check; empty for an unknown one.
pub fn kind(run: &CheckDefinition) -> &'static str {
    let kinds = [
        (!run.grpc.is_empty(), "grpc"),
        (!run.http.is_empty(), "http"),
        (run.ttl.0 > 0, "ttl"),
        (!run.tcp.is_empty(), "tcp"),
        (!run.udp.is_empty(), "udp"),
        (!run.alias_node.is_empty() || !run.alias_service.is_empty(), "alias"),
        (!run.docker_container_id.is_empty(), "docker"),
        (!run.script_args.is_empty(), "script"),
        (!run.h2ping.is_empty(), "h2ping"),
        (!run.os_service.is_empty(), "os_service"),
    ];
    kinds.into_iter().find(|(is, _)| *is).map_or("", |(_, kind)| kind)
}

/// A member: its keys in lower case, Go's name for it, and the field that it is stored in.
type Member<T> = (&'static [&'static str], &'static str, fn(&mut CheckDefinition) -> &mut T);

const TEXTS: [Member<Text>; 13] = [
    (&["http"], "HTTP", |run| &mut run.http),
    (&["tlsservername", "tls_server_name"], "TLSServerName", |run| &mut run.tls_server_name),
    (&["method"], "Method", |run| &mut run.method),
    (&["body"], "Body", |run| &mut run.body),
    (&["tcp"], "TCP", |run| &mut run.tcp),
    (&["udp"], "UDP", |run| &mut run.udp),
    (&["h2ping"], "H2PING", |run| &mut run.h2ping),
    (&["osservice", "os_service"], "OSService", |run| &mut run.os_service),
    (&["dockercontainerid", "docker_container_id"], "DockerContainerID", |run| {
        &mut run.docker_container_id
    }),
    (&["shell"], "Shell", |run| &mut run.shell),
    (&["grpc"], "GRPC", |run| &mut run.grpc),
    (&["aliasnode", "alias_node"], "AliasNode", |run| &mut run.alias_node),
    (&["aliasservice", "alias_service"], "AliasService", |run| &mut run.alias_service),
];

const BOOLEANS: [Member<bool>; 5] = [
    (&["tlsskipverify", "tls_skip_verify"], "TLSSkipVerify", |run| &mut run.tls_skip_verify),
    (&["disableredirects", "disable_redirects"], "DisableRedirects", |run| {
        &mut run.disable_redirects
    }),
    (&["tcpusetls", "tcp_use_tls"], "TCPUseTLS", |run| &mut run.tcp_use_tls),
    (&["h2pingusetls", "h2ping_use_tls"], "H2PingUseTLS", |run| &mut run.h2ping_use_tls),
    (&["grpcusetls", "grpc_use_tls"], "GRPCUseTLS", |run| &mut run.grpc_use_tls),
];

const DURATIONS: [Member<Nanos>; 4] = [
    (&["interval"], "Interval", |run| &mut run.interval),
    (&["timeout"], "Timeout", |run| &mut run.timeout),
    (&["ttl"], "TTL", |run| &mut run.ttl),
    (
        &["deregistercriticalserviceafter", "deregister_critical_service_after"],
        "DeregisterCriticalServiceAfter",
        |run| &mut run.deregister_critical_service_after,
    ),
];

/// The second key of each is accepted only in a service definition.
const NUMBERS: [Member<i64>; 4] = [
    (&["outputmaxsize", "output_max_size"], "OutputMaxSize", |run| &mut run.output_max_size),
    (&["successbeforepassing", "success_before_passing"], "SuccessBeforePassing", |run| {
        &mut run.success_before_passing
    }),
    (&["failuresbeforewarning", "failures_before_warning"], "FailuresBeforeWarning", |run| {
        &mut run.failures_before_warning
    }),
    (&["failuresbeforecritical", "failures_before_critical"], "FailuresBeforeCritical", |run| {
        &mut run.failures_before_critical
    }),
];

fn find<'t, T>(members: &'t [Member<T>], key: &str) -> Option<&'t Member<T>> {
    members.iter().find(|(keys, _, _)| keys.contains(&key))
}

/// Parses a member that defines how a check is run. Returns whether the key is known.
pub fn run_member(
    run: &mut CheckDefinition,
    key: &str,
    value: &Json,
    defined_in: DefinedIn,
    path: &FieldPath,
) -> Result<bool, Problem> {
    let with_service = defined_in == DefinedIn::Service;
    if let Some((_, name, out)) = find(&TEXTS, key) {
        path.text(name, value, out(run))?;
    } else if let Some((_, name, out)) = find(&BOOLEANS, key) {
        path.boolean(name, value, out(run))?;
    } else if let Some((_, _, out)) = find(&DURATIONS, key) {
        nanos(value, out(run))?;
    } else if let Some((keys, name, out)) = find(&NUMBERS, key) {
        if key != keys[0] && !with_service {
            return Ok(false);
        }
        path.number(name, value, out(run))?;
    } else {
        match key {
            "scriptargs" | "script_args" | "args" => {
                path.texts("ScriptArgs", value, &mut run.script_args)?;
            }
            "header" => header(path, value, &mut run.header)?,
            // Where a proxy would expose the check. No proxy does, so the values are ignored.
            "proxyhttp" if with_service => path.text("ProxyHTTP", value, &mut Text::default())?,
            "proxygrpc" if with_service => path.text("ProxyGRPC", value, &mut Text::default())?,
            _ => return Ok(false),
        }
    }
    Ok(true)
}

fn header(
    path: &FieldPath,
    value: &Json,
    out: &mut BTreeMap<Text, Vec<Text>>,
) -> Result<(), Problem> {
    let members = path.object("Header", value, "map[string][]string")?;
    for (name, values) in members.unwrap_or_default() {
        let mut texts = Vec::new();
        path.texts("Header", values, &mut texts)?;
        out.insert(Text::new(name), texts);
    }
    Ok(())
}

/// Go's name for the type, for the error if the body is not an object.
fn go_type_name(defined_in: DefinedIn) -> &'static str {
    match defined_in {
        DefinedIn::Service => "structs.CheckType",
        DefinedIn::CheckRequest => concat!(
            "struct { Interval interface {}; Timeout interface {}; TTL interface {}; ",
            "DeregisterCriticalServiceAfter interface {}; Args []string \"json:\\\"args\\\"\"; ",
            "ScriptArgsSnake []string \"json:\\\"script_args\\\"\"; ",
            "DeregisterCriticalServiceAfterSnake interface {} ",
            "\"json:\\\"deregister_critical_service_after\\\"\"; ",
            "DockerContainerIDSnake string \"json:\\\"docker_container_id\\\"\"; ",
            "TLSServerNameSnake string \"json:\\\"tls_server_name\\\"\"; ",
            "TLSSkipVerifySnake bool \"json:\\\"tls_skip_verify\\\"\"; ",
            "TCPUseTLSSnake bool \"json:\\\"tcp_use_tls\\\"\"; ",
            "GRPCUseTLSSnake bool \"json:\\\"grpc_use_tls\\\"\"; ",
            "ServiceIDSnake string \"json:\\\"service_id\\\"\"; ",
            "H2PingUseTLSSnake bool \"json:\\\"h2ping_use_tls\\\"\"; ",
            "DisableRedirectsSnake bool \"json:\\\"disable_redirects\\\"\"; *structs.Alias }"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(body: &str, defined_in: DefinedIn, expected: Result<&str, &str>) {
        let json = gocompat::json::parse(body.as_bytes()).unwrap();
        let path = FieldPath::alias();
        let read = Definition::read(&json, defined_in, &path);
        let read = read.and_then(|definition| definition.validate().map(|()| definition));
        let said = match &read {
            Ok(definition) => Ok(kind(&definition.run)),
            Err(Problem::Bad(text) | Problem::Decode(text)) => Err(text.as_str()),
            Err(other) => panic!("{other:?}"),
        };
        assert_eq!(said, expected, "{body}");
    }

    #[test]
    fn an_http2_ping_uses_tls_by_default() {
        for (body, tls) in [
            (r#"{"H2PING":"a:1"}"#, true),
            (r#"{"H2PING":"a:1","H2PingUseTLS":null}"#, true),
            (r#"{"H2PingUseTLS":false,"H2PING":"a:1"}"#, false),
            (r#"{"h2ping":"a:1","h2ping_use_tls":false}"#, false),
            (r#"{"TCP":"a:1"}"#, false),
        ] {
            let json = gocompat::json::parse(body.as_bytes()).unwrap();
            let path = FieldPath::alias();
            let read = Definition::read(&json, DefinedIn::CheckRequest, &path).unwrap();
            assert_eq!(read.run.h2ping_use_tls, tls, "{body}");
        }
    }

    #[test]
    fn a_definition_has_one_kind_and_valid_settings() {
        let in_check_request = DefinedIn::CheckRequest;
        let no_ttl = Err("Invalid check: TTL must be > 0 for TTL checks");
        let no_interval = Err(
            "Invalid check: Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService \
             checks",
        );
        check(r#"{"ttl":"10s"}"#, in_check_request, Ok("ttl"));
        check(r#"{"TTL":10}"#, in_check_request, Ok("ttl"));
        check(r#"{"HTTP":"http://x","TCP":"a:1","Interval":"10s"}"#, in_check_request, Ok("http"));
        check(r#"{"AliasService":"web","Interval":"10s"}"#, in_check_request, Ok("alias"));
        check(r#"{"Args":["true"],"Interval":"10s"}"#, in_check_request, Ok("script"));
        check("{}", in_check_request, no_ttl);
        check(r#"{"Interval":"10s"}"#, in_check_request, no_ttl);
        check(r#"{"TTL":"-1s"}"#, in_check_request, no_ttl);
        check(r#"{"HTTP":"http://x"}"#, in_check_request, no_interval);
        check(r#"{"TTL":"10s","HTTP":"http://x"}"#, in_check_request, no_interval);
        check(
            r#"{"TTL":"10s","Interval":"10s"}"#,
            in_check_request,
            Err("Invalid check: Interval and TTL cannot both be specified"),
        );
        check(
            r#"{"AliasService":"web","TTL":"10s"}"#,
            in_check_request,
            Err("Invalid check: TTL must be not be set for Alias checks"),
        );
        check(
            r#"{"AliasService":"web","TCP":"a:1","Interval":"10s"}"#,
            in_check_request,
            Err("Invalid check: Interval cannot be set for Alias checks"),
        );
        check(r#"{"CheckID":"a"}"#, in_check_request, Err("json: unknown field \"CheckID\""));
        check(r#"{"CheckID":"a","TTL":"1s"}"#, DefinedIn::Service, Ok("ttl"));
        check(
            r#"{"ttl":"1s","success_before_passing":2}"#,
            in_check_request,
            Err("json: unknown field \"success_before_passing\""),
        );
        check(r#"{"TTL":"10"}"#, in_check_request, Err("time: missing unit in duration \"10\""));
    }
}
