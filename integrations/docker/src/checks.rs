//! The checks of a container's instance: the one that its attributes define, and the state that Docker reports.
//!
//! A check whose attributes are invalid is critical, so that an instance is not served unchecked by mistake.

use super::Rules;
use super::attributes::Attribute;
use super::container::State;
use super::instances::Service;
use model::{Check, CheckDefinition, CheckDetails, InstanceId, Nanos, Status, Text};
use std::collections::BTreeSet;

/// Registrator's default for `check_interval`.
const INTERVAL: Nanos = Nanos::seconds(10);

/// The attributes that select the kind of a check, each with Consul's name of the kind. The first one that is set counts.
const KINDS: [(&str, &str); 7] = [
    ("check_http", "http"),
    ("check_https", "http"),
    ("check_cmd", "docker"),
    ("check_script", "script"),
    ("check_ttl", "ttl"),
    ("check_tcp", "tcp"),
    ("check_grpc", "grpc"),
];

/// The other attributes of a check.
const OPTIONS: [&str; 9] = [
    "check_interval",
    "check_timeout",
    "check_initial_status",
    "check_http_method",
    "check_https_method",
    "check_tls_skip_verify",
    "check_grpc_use_tls",
    "check_deregister_after",
    "check_name",
];

/// The checks of the instance with this id.
pub fn of(
    service: &Service<'_>,
    id: &InstanceId,
    rules: &Rules,
    errors: &mut BTreeSet<String>,
) -> Vec<Check> {
    let defined = defined(service, rules).unwrap_or_else(|error| {
        errors.insert(error.clone());
        Some(Check { name: "Invalid check".into(), output: error.into(), ..Check::default() })
    });
    let checks = [("service", defined), ("docker", reported(&service.container.state))];
    let named = |(prefix, check): (&str, Option<Check>)| {
        Some(Check { id: format!("{prefix}:{id}").as_str().into(), ..check? })
    };
    checks.into_iter().filter_map(named).collect()
}

/// The check for a container that is paused or has a `HEALTHCHECK`.
fn reported(state: &State) -> Option<Check> {
    let health =
        state.health.as_ref().filter(|health| !matches!(health.status.as_str(), "" | "none"));
    let (status, output) = match health {
        _ if state.paused => (Status::Critical, "paused".to_owned()),
        Some(health) if health.status == "healthy" => (Status::Passing, health.status.clone()),
        Some(health) => match health.log.last().map(|run| run.output.trim()) {
            None | Some("") => (Status::Critical, health.status.clone()),
            Some(output) => (Status::Critical, format!("{}: {output}", health.status)),
        },
        None => return None,
    };
    Some(Check { name: "Docker status".into(), status, output: output.into(), ..Check::default() })
}

/// The check that the attributes define, if any.
fn defined(service: &Service<'_>, rules: &Rules) -> Result<Option<Check>, String> {
    let get = |name: &str| service.attributes.get(name);
    let is_known =
        |name: &str| OPTIONS.contains(&name) || KINDS.iter().any(|(known, _)| *known == name);
    let mut all = service.attributes.iter();
    if let Some((_, unknown)) = all.find(|(name, _)| name.starts_with("check_") && !is_known(name))
    {
        return Err(unknown.error("checks have no such attribute"));
    }

    let selected = KINDS.into_iter().find_map(|(name, kind)| {
        let is_switch = matches!(kind, "tcp" | "grpc");
        Some((name, kind, get(name).filter(|attribute| !is_switch || attribute.is_on())?))
    });
    let Some((name, kind, attribute)) = selected else { return Ok(None) };

    let interval = get("check_interval").map(duration);
    let timeout = get("check_timeout").map(duration);
    let definition = CheckDefinition {
        interval: interval.transpose()?.unwrap_or(INTERVAL),
        timeout: timeout.transpose()?.unwrap_or_default(),
        tls_skip_verify: get("check_tls_skip_verify").is_some_and(Attribute::is_on),
        ..target(name, attribute, service, rules)?
    };

    let status = match get("check_initial_status").map(|given| (given, Status::parse(given.value)))
    {
        Some((given, Status::Other(_))) => {
            return Err(given.error("use passing, warning or critical"));
        }
        Some((_, status)) => status,
        None => Status::Critical,
    };

    let shown = |nanos: Nanos| {
        nanos.positive().map_or(Text::EMPTY, |_| gocompat::duration::format(nanos.0).into())
    };
    let interval = shown(definition.interval);
    let timeout = shown(definition.timeout);

    Ok(Some(Check {
        name: get("check_name").map_or("Service check", |name| name.value).into(),
        status,
        details: CheckDetails { kind: kind.into(), interval, timeout, ..CheckDetails::default() }
            .into(),
        definition: Some(Box::new(definition)),
        ..Check::default()
    }))
}

/// What a check of the kind that this attribute selects connects to or runs.
fn target(
    name: &str,
    attribute: &Attribute<'_>,
    service: &Service<'_>,
    rules: &Rules,
) -> Result<CheckDefinition, String> {
    let endpoint = service.endpoint;
    let get = |name: &str| service.attributes.get(name);
    let shell = |line: &str| vec!["/bin/sh".into(), "-c".into(), Text::new(line)];
    let mut run = CheckDefinition::default();
    match name {
        "check_http" | "check_https" if !attribute.value.starts_with('/') => {
            return Err(attribute.error("the path must begin with `/`"));
        }
        "check_http" | "check_https" => {
            let scheme = name.trim_start_matches("check_");
            run.http = format!("{scheme}://{endpoint}{}", attribute.value).into();
            run.method = get(&format!("{name}_method")).map_or("", |method| method.value).into();
        }
        "check_cmd" if !rules.is_daemon_of_checks => {
            return Err(
                attribute.error("checks use the daemon of DOCKER_HOST; set that instead of `host`")
            );
        }
        "check_cmd" => {
            run.docker_container_id = service.container.id.as_str().into();
            run.script_args = shell(attribute.value);
        }
        "check_script" if !rules.runs_host_scripts => {
            return Err(
                attribute.error("use SERVICE_CHECK_CMD, or set `host_scripts` in the source")
            );
        }
        "check_script" => {
            let line = attribute.value.replace("$SERVICE_IP", &endpoint.ip().to_string());
            run.script_args = shell(&line.replace("$SERVICE_PORT", &endpoint.port().to_string()));
        }
        "check_tcp" => run.tcp = endpoint.to_string().into(),
        "check_grpc" => {
            run.grpc = endpoint.to_string().into();
            run.grpc_use_tls = get("check_grpc_use_tls").is_some_and(Attribute::is_on);
        }
        _ => {
            return Err(
                attribute.error("only services that are registered with the agent accept reports")
            );
        }
    }
    Ok(run)
}

fn duration(attribute: &Attribute<'_>) -> Result<Nanos, String> {
    let nanos = gocompat::duration::parse(attribute.value).ok().filter(|nanos| *nanos > 0);
    nanos.map(Nanos).ok_or_else(|| attribute.error("use a duration such as 10s"))
}
