//! Parses a check in a transaction.
//!
//! It differs from the catalog's, because Consul uses the type of its client here: that has fewer members (no
//! `Interval` besides the `Definition`), supports fewer kinds of checks, and does not derive `Type` from the
//! definition.

use crate::checks::{DefinedIn, run_member};
use crate::json::{FieldPath, each_member, nanos};
use crate::register::check_member;
use gocompat::json::Json;
use model::{Check, CheckDefinition, Status};
use rutter_http::problem::Problem;

/// The members of a check, and its `ModifyIndex`.
pub fn read(path: &FieldPath, given: &[(String, Json)]) -> Result<(Check, u64), Problem> {
    let mut check = Check { status: Status::Critical, ..Check::default() };
    let mut modified = 0;
    each_member(given, true, &mut |key, value| {
        match key {
            "definition" => check.definition = definition(path, value)?,
            "modifyindex" => path.unsigned("ModifyIndex", value, &mut modified)?,
            "namespace" | "partition" => {}
            _ => return check_member(&mut check, key, value, path),
        }
        Ok(true)
    })?;
    Ok((check, modified))
}

/// The supported members of a definition. Others are ignored.
const RUN: [&str; 18] = [
    "http",
    "header",
    "method",
    "body",
    "tlsservername",
    "tlsskipverify",
    "tcp",
    "tcpusetls",
    "udp",
    "grpc",
    "grpcusetls",
    "osservice",
    "interval",
    "timeout",
    "deregistercriticalserviceafter",
    // Consul does not have these here, but external checks apply them.
    "successbeforepassing",
    "failuresbeforewarning",
    "failuresbeforecritical",
];

fn definition(path: &FieldPath, json: &Json) -> Result<Option<Box<CheckDefinition>>, Problem> {
    let Some(given) = path.object("Definition", json, "api.HealthCheckDefinition")? else {
        return Ok(None);
    };
    let inside = path.inside("Definition", "HealthCheckDefinition");
    let mut run = CheckDefinition::default();
    each_member(given, false, &mut |key, value| {
        Ok(RUN.contains(&key)
            && run_member(&mut run, key, value, DefinedIn::CheckRequest, &inside)?)
    })?;
    // An older form of the same members, which takes precedence.
    each_member(given, false, &mut |key, value| {
        match key {
            "intervalduration" => nanos(value, &mut run.interval)?,
            "timeoutduration" => nanos(value, &mut run.timeout)?,
            "deregistercriticalserviceafterduration" => {
                nanos(value, &mut run.deregister_critical_service_after)?;
            }
            _ => {}
        }
        Ok(true)
    })?;
    Ok((run != CheckDefinition::default()).then(|| Box::new(run)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Nanos, Text};

    fn read(body: &str) -> Check {
        let json = gocompat::json::parse(body.as_bytes()).unwrap();
        let Json::Object(members) = json else { panic!("{body}: an object") };
        super::read(&FieldPath::root("HealthCheck"), &members).unwrap().0
    }

    #[test]
    fn a_definition_is_read_as_consuls_client_writes_it() {
        let run = |definition: &str| read(&format!(r#"{{"Definition":{definition}}}"#)).definition;
        assert_eq!(run("null"), None);
        assert_eq!(run(r#"{"TTL":"10s","H2PING":"a:1","odd":1,"tls_skip_verify":true}"#), None);
        let udp = CheckDefinition {
            udp: Text::new("a:1"),
            interval: Nanos::seconds(3),
            timeout: Nanos::seconds(1),
            deregister_critical_service_after: Nanos::seconds(60),
            ..CheckDefinition::default()
        };
        let written = r#"{"IntervalDuration":3000000000,"Interval":"2s","Timeout":"1s","UDP":"a:1",
            "TimeoutDuration":null,"DeregisterCriticalServiceAfterDuration":"1m"}"#;
        assert_eq!(run(written), Some(Box::new(udp)));
    }

    #[test]
    fn the_type_is_not_derived_from_the_definition() {
        assert_eq!(read(r#"{"Definition":{"HTTP":"http://x"}}"#).kind, "");
        assert_eq!(read(r#"{"Type":"odd","Definition":{"HTTP":"http://x"}}"#).kind, "odd");
    }
}
