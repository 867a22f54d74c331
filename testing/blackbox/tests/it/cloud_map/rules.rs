//! The rules for namespaces, services and attributes that the service model does not have, with the texts of AWS.

use anyhow::{Result, ensure};
use blackbox::aws::{CloudMap, records, text};
use blackbox::wait::{SOON, until};
use serde_json::{Value, json};

use super::{at, both, custom, start};

fn probed(kind: &str) -> Value {
    json!({ "HealthCheckConfig": { "Type": kind } })
}

fn weighted(types: &[&str]) -> Value {
    let mut service = records(types);
    service["DnsConfig"]["RoutingPolicy"] = "WEIGHTED".into();
    service
}

#[test]
fn a_service_that_aws_rejects_is_rejected_with_its_text() -> Result<()> {
    let (_server, mut api) = start("")?;
    let http = api.namespace("Http", "api")?;
    let public = api.namespace("PublicDns", "a.example")?;
    api.service(&public, "taken", json!({}))?;
    api.service(&http, "taken", json!({}))?;
    api.service(&http, "TAKEN", json!({}))?;
    let with_path = json!({ "HealthCheckConfig": { "Type": "TCP", "ResourcePath": "/" } });
    let in_other = json!({ "DnsConfig": { "NamespaceId": http, "DnsRecords": [] } });
    for (namespace, more, expected) in [
        (&*public, json!({ "NamespaceId": null }), "InvalidInput: NamespaceId is required"),
        (&public, in_other, "NamespaceId and DnsConfig.NamespaceId are different"),
        ("ns-none", json!({}), "NamespaceNotFound: No namespace exists with id ns-none"),
        (&http, records(&["A"]), "a type of HTTP, you can't include a DnsConfig element."),
        (
            &public,
            both(records(&["A"]), json!({ "Type": "HTTP" })),
            "type HTTP can't have a DnsConfig",
        ),
        (&public, with_path, "TCP health checks must not have a resource path specified."),
        (
            &public,
            weighted(&["CNAME", "A"]),
            "DnsRecord Type CNAME cannot be combined with other types",
        ),
        (
            &public,
            records(&["CNAME"]),
            "WEIGHTED routing policy must be used with DNS Record Type CNAME",
        ),
        (
            &public,
            both(weighted(&["CNAME"]), probed("TCP")),
            "Health checks are not supported for CNAME",
        ),
        (&public, both(weighted(&["CNAME"]), json!({ "Name": "." })), "not permitted at the apex"),
        (&public, records(&["A", "A"]), "DnsRecords must not have a type twice"),
        (&public, records(&[]), "DnsRecords must have at least one record"),
        (&public, json!({ "Name": "TAKEN" }), "ServiceAlreadyExists"),
    ] {
        let input = both(json!({ "Name": "web", "NamespaceId": namespace }), more);
        api.fails("CreateService", input, expected)?;
    }
    let listed = api.call("ListServices", json!({}))?;
    ensure!(listed["Services"].as_array().map(Vec::len) == Some(3), "{listed}");
    Ok(())
}

/// Registers the instance `i`. `expected` is a part of the error; empty if there is none.
fn check(api: &mut CloudMap, service: &str, attributes: Value, expected: &str) -> Result<()> {
    let input = json!({ "ServiceId": service, "InstanceId": "i", "Attributes": attributes });
    match expected {
        "" => api.call("RegisterInstance", input).map(drop),
        _ => api.fails("RegisterInstance", input, expected).map(drop),
    }
}

#[test]
fn attributes_must_fit_the_records_and_the_check_of_their_service() -> Result<()> {
    let (_server, mut api) = start("allow_private_targets = false")?;
    let public = api.namespace("PublicDns", "a.example")?;
    let mut of = |name, more| api.service(&public, name, more);
    let a = of("a", weighted(&["A"]))?;
    let dual = of("b", records(&["A", "AAAA"]))?;
    let srv = of("c", records(&["SRV"]))?;
    let cname = of("d", weighted(&["CNAME"]))?;
    let checked = of("e", probed("HTTP"))?;
    let alias = json!({ "AWS_ALIAS_DNS_NAME": "lb.example" });
    let only_ip = json!({ "AWS_INSTANCE_IPV4": "10.0.0.1" });
    let ec2 = json!({ "AWS_EC2_INSTANCE_ID": "i-1" });
    for (service, attributes, expected) in [
        (&a, json!({}), "Required attribute(s) AWS_INSTANCE_IPV4 are missing."),
        (&a, at("10.0.0", 80), "AWS_INSTANCE_IPV4 must be an IPv4 address"),
        (&dual, json!({ "AWS_INSTANCE_IPV6": "FD00:0::1" }), ""),
        (&dual, json!({}), "At least one of AWS_INSTANCE_IPV4 AWS_INSTANCE_IPV6 is required."),
        (&srv, only_ip.clone(), "Required attribute(s) AWS_INSTANCE_PORT are missing."),
        (&srv, json!({ "AWS_INSTANCE_PORT": "80" }), "At least one of AWS_INSTANCE_IPV4"),
        (&srv, at("10.0.0.1", 0), "A valid port number must be supplied."),
        (&cname, at("10.0.0.1", 80), "Required attribute(s) AWS_INSTANCE_CNAME are missing."),
        (&cname, json!({ "AWS_INSTANCE_CNAME": "db.example." }), ""),
        (&checked, only_ip.clone(), "A port must be supplied in order to register"),
        (&checked, at("127.0.0.1", 80), "IPv4 address 127.0.0.1 is forbidden for healthChecks"),
        (&a, alias.clone(), ""),
        (&dual, alias.clone(), "can be registered only in services with WEIGHTED routing policy"),
        (&a, both(alias, only_ip), "AWS_ALIAS_DNS_NAME is not supported with [AWS_INSTANCE_IPV4]."),
        (&a, ec2, "provided in namespace type DNS_PUBLIC. It is only supported in HTTP namespace"),
    ] {
        check(&mut api, service, attributes, expected)?;
    }
    let input = json!({ "ServiceId": srv, "InstanceId": "a..b", "Attributes": at("10.0.0.1", 80) });
    api.fails("RegisterInstance", input, "a..b.c.a.example, is no valid DNS name").map(drop)
}

#[test]
fn attributes_have_limits_and_reserved_keys() -> Result<()> {
    let (_server, mut api) = start("ec2_instances { i-1 = \"10.0.0.7\" }")?;
    let http = api.namespace("Http", "api")?;
    let plain = api.service(&http, "plain", json!({}))?;
    let numbered = |count: usize, value: &str| {
        (0..count).map(|n| (format!("k{n:02}"), value)).collect::<Value>()
    };
    let ec2 = |id| json!({ "AWS_EC2_INSTANCE_ID": id });
    for (attributes, expected) in [
        (json!({}), ""),
        (json!({ "aws_x": "" }), "Invalid attribute: [aws_x]. [aws_] prefix is reserved"),
        (json!({ "AWS_INIT_HEALTH_STATUS": "up" }), "must be HEALTHY or UNHEALTHY"),
        (both(numbered(30, ""), at("10.0.0.1", 80)), ""),
        (numbered(31, ""), "The current limit is 30"),
        (numbered(5, &"x".repeat(997)), ""),
        (
            numbered(5, &"x".repeat(998)),
            "Maximum allowed size of all attributes is 5000 characters.",
        ),
        (both(ec2("i-1"), json!({ "k": "v" })), "AWS_EC2_INSTANCE_ID is not supported with [k]."),
        (ec2("i-2"), "The address of EC2 instance i-2 is not known"),
        (ec2("i-1"), ""),
    ] {
        check(&mut api, &plain, attributes, expected)?;
    }
    let last = api.call("GetInstance", json!({ "ServiceId": plain, "InstanceId": "i" }))?;
    let expected = json!({ "AWS_EC2_INSTANCE_ID": "i-1", "AWS_INSTANCE_IPV4": "10.0.0.7" });
    ensure!(last["Instance"]["Attributes"] == expected, "{last}");
    Ok(())
}

#[test]
fn an_update_changes_ttls_and_removes_what_it_omits() -> Result<()> {
    let (_server, mut api) = start("")?;
    let public = api.namespace("PublicDns", "a.example")?;
    let web = api.service(&public, "web", both(weighted(&["A"]), probed("HTTP")))?;
    let own = api.service(&public, "own", both(records(&["A"]), custom()))?;
    let update = |id: &str, service| json!({ "Id": id, "Service": service });
    api.fails("UpdateService", update(&web, records(&["SRV"])), "only their TTLs")?;
    api.fails(
        "UpdateService",
        update(&web, probed("TCP")),
        "The Type of a HealthCheckConfig can't",
    )?;
    api.fails("UpdateService", update(&own, probed("TCP")), "but not both")?;
    let shorter =
        json!({ "Description": "d", "DnsConfig": { "DnsRecords": [{ "Type": "A", "TTL": 5 }] } });
    for id in [&web, &own] {
        let operation = api.operation("UpdateService", update(id, shorter.clone()))?;
        ensure!(operation["Targets"] == json!({ "SERVICE": id }), "{operation}");
        let service = api.call("GetService", json!({ "Id": id }))?["Service"].take();
        let dns = &service["DnsConfig"];
        ensure!(dns["DnsRecords"][0]["TTL"] == 5 && service["Description"] == "d", "{service}");
        ensure!((dns["RoutingPolicy"] == "WEIGHTED") == (*id == web), "{service}");
        ensure!(service["HealthCheckConfig"].is_null(), "{service}");
        ensure!(service["HealthCheckCustomConfig"].is_object() == (*id == own), "{service}");
    }
    let http = api.namespace("Http", "api")?;
    let plain = api.service(&http, "plain", json!({}))?;
    api.fails("UpdateService", update(&plain, json!({})), "type of HTTP can't be updated")?;
    let other_type = json!({ "Id": http, "Namespace": { "Description": "d" } });
    api.fails("UpdatePublicDnsNamespace", other_type, "has the type HTTP, not DNS_PUBLIC").map(drop)
}

#[test]
fn a_namespace_needs_a_domain_that_is_free_and_a_place_within_the_quota() -> Result<()> {
    let (_server, mut api) = start("max_namespaces = 2")?;
    for (name, expected) in [
        ("Consul.", "The server has other names in the zone consul"),
        ("service.consul", "The server has other names in the zone consul"),
        ("a..b", "a..b is no valid domain name"),
    ] {
        api.fails("CreatePrivateDnsNamespace", json!({ "Name": name, "Vpc": "v" }), expected)?;
    }
    let first = json!({ "Name": "api", "CreatorRequestId": "one" });
    let operation = api.operation("CreateHttpNamespace", first.clone())?;
    ensure!(
        api.operation("CreateHttpNamespace", first)? == operation,
        "a repetition is the same operation"
    );
    let other = json!({ "Name": "other", "CreatorRequestId": "one" });
    let used = api.fails("CreateHttpNamespace", other, "type CreateNamespace and id")?;
    ensure!(used["DuplicateOperationId"] == operation["Id"], "{used}");
    let taken =
        api.fails("CreateHttpNamespace", json!({ "Name": "api" }), "NamespaceAlreadyExists")?;
    ensure!(
        taken["NamespaceId"] == operation["Targets"]["NAMESPACE"]
            && taken["CreatorRequestId"] == "one"
    );
    api.namespace("PrivateDns", "myconsul")?;
    let over = "ResourceLimitExceeded: There can be at most 2 namespaces";
    api.fails("CreateHttpNamespace", json!({ "Name": "third" }), over).map(drop)
}

#[test]
fn a_second_private_namespace_of_a_name_in_a_vpc_fails() -> Result<()> {
    let (_server, mut api) = start("")?;
    api.namespace("PrivateDns", "tutorial")?;
    let failed =
        api.operation("CreatePrivateDnsNamespace", json!({ "Name": "tutorial", "Vpc": "vpc-1" }))?;
    ensure!(
        failed["Status"] == "FAIL" && failed["ErrorCode"] == "CANNOT_CREATE_HOSTED_ZONE",
        "{failed}"
    );
    ensure!(
        text(&failed["ErrorMessage"])?.contains("Error Code: ConflictingDomainExists"),
        "{failed}"
    );
    let elsewhere =
        api.operation("CreatePrivateDnsNamespace", json!({ "Name": "tutorial", "Vpc": "vpc-2" }))?;
    let second = api.call("GetNamespace", json!({ "Id": elsewhere["Targets"]["NAMESPACE"] }))?;
    ensure!(
        text(&second["Namespace"]["Properties"]["HttpProperties"]["HttpName"])?
            .starts_with("tutorial-")
    );
    let all = api.call("ListNamespaces", json!({}))?;
    ensure!(all["Namespaces"].as_array().map(Vec::len) == Some(2), "{all}");
    Ok(())
}

#[test]
fn a_delayed_operation_blocks_its_target_until_it_ends() -> Result<()> {
    let (_slow, mut api) = start("operation_delay_ms = 3600000\nhttp_status = \"trait\"")?;
    let namespace = api.namespace("Http", "api")?;
    let web = api.service(&namespace, "web", json!({}))?;
    let input = json!({ "ServiceId": web, "InstanceId": "a", "Attributes": {} });
    let running = api.operation("RegisterInstance", input.clone())?;
    ensure!(running["Status"] == "SUBMITTED", "{running}");
    let id = text(&running["Id"])?;
    let expected = format!(
        "DuplicateRequest: Another operation of type RegisterInstance and id {id} is in progress"
    );
    api.fails("DeregisterInstance", input.clone(), &expected)?;
    api.send("RegisterInstance", input.to_string().as_bytes())?.expect_status(409)?;

    let (_quick, mut api) = start("operation_delay_ms = 300")?;
    let id = api.call("CreateHttpNamespace", json!({ "Name": "api" }))?;
    let ended = until("the end of the operation", SOON, || {
        let operation = api.call("GetOperation", id.clone())?["Operation"].take();
        ensure!(operation["Status"] == "SUCCESS", "{operation}");
        Ok(operation)
    })?;
    let [created, updated] =
        ["CreateDate", "UpdateDate"].map(|name| ended[name].as_f64().unwrap_or_default());
    ensure!(((updated - created) * 1000.0).round() == 300.0, "{ended}");
    Ok(())
}

#[test]
fn one_creator_request_id_creates_several_services_each_once() -> Result<()> {
    let (_server, mut api) = start("")?;
    let namespace = api.namespace("Http", "api")?;
    for name in ["web", "db"] {
        let mut input =
            json!({ "NamespaceId": namespace, "Name": name, "CreatorRequestId": "controller" });
        let created = api.call("CreateService", input.clone())?;
        ensure!(created["Service"]["CreatorRequestId"] == "controller", "{created}");
        ensure!(api.call("CreateService", input.clone())? == created);
        input["Description"] = json!("another");
        ensure!(
            api.fails("CreateService", input, "ServiceAlreadyExists")?["CreatorRequestId"]
                == "controller"
        );
    }
    Ok(())
}
