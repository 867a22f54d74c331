//! Route 53's API with the real `aws` command. `docs/protocols/route53.md` lists these tests.

use anyhow::{Result, ensure};
use blackbox::aws::{
    ACCESS_KEY, Clients, CloudMap, SECRET, endpoint, records, text, with_cloud_map,
};
use blackbox::expect::contains;
use blackbox::server::{Launch, Server};
use blackbox::tools::require;
use serde_json::{Value, json};

/// A server with a namespace that has the service `web`.
struct Scene {
    server: Server,
    map: CloudMap,
    clients: Clients,
    namespace: String,
    service: String,
    zone: String,
}

impl Scene {
    /// The service has `instances` instances, from 10.0.0.1 on.
    fn start(kind: &str, name: &str, instances: u32) -> Result<Scene> {
        let server = with_cloud_map(Launch::dev(), "").start()?;
        let clients = Clients::of(endpoint(&server)?);
        require(&["dig"]);
        let mut map = CloudMap::of(&server)?;
        let namespace = map.namespace(kind, name)?;
        let service = map.service(&namespace, "web", records(&["A"]))?;
        for n in 1..=instances {
            let address = format!("10.0.{}.{}", n / 256, n % 256);
            map.register(&service, &format!("task-{n}"), json!({ "AWS_INSTANCE_IPV4": address }))?;
        }
        let found = map.call("GetNamespace", json!({ "Id": namespace }))?;
        let zone = text(&found["Namespace"]["Properties"]["DnsProperties"]["HostedZoneId"])?;
        Ok(Scene { server, map, clients, namespace, service, zone })
    }

    fn route53(&self, words: &str) -> Result<Value> {
        self.clients.aws(&format!("route53 {words}"))
    }

    fn record_sets(&self, more: &str) -> Result<Value> {
        self.route53(&format!("list-resource-record-sets --hosted-zone-id {} {more}", self.zone))
    }

    /// The body of a response to an unsigned request for a path below the zone.
    fn plain(&self, below: &str) -> Result<String> {
        let path = format!("/2013-04-01/hostedzone/{}{below}", self.zone);
        Ok(self.server.client().get(&path)?.text())
    }

    fn arn(&self) -> String {
        format!("arn:aws:servicediscovery:us-east-1:123456789012:namespace/{}", self.namespace)
    }
}

/// The record sets of a list as `NAME TYPE [IDENTIFIER]`.
fn keys(listed: &Value) -> Vec<String> {
    let key = |set: &Value| {
        let parts =
            ["Name", "Type", "SetIdentifier"].into_iter().filter_map(|key| set[key].as_str());
        parts.collect::<Vec<_>>().join(" ")
    };
    listed["ResourceRecordSets"].as_array().into_iter().flatten().map(key).collect()
}

#[test]
#[ignore = "full tier: other programs"]
fn a_private_namespace_is_a_private_zone_with_the_records_that_dig_gets() -> Result<()> {
    let scene = Scene::start("PrivateDns", "tutorial", 2)?;
    let listed = scene.route53("list-hosted-zones")?;
    let zone = json!({
        "Id": format!("/hostedzone/{}", scene.zone),
        "Name": "tutorial.",
        "CallerReference": listed["HostedZones"][0]["CallerReference"],
        "Config": {
            "Comment": format!("Created by AWS Cloud Map namespace with ARN {}", scene.arn()),
            "PrivateZone": true,
        },
        "ResourceRecordSetCount": 4,
        "LinkedService": { "ServicePrincipal": "servicediscovery.amazonaws.com", "Description": scene.arn() },
    });
    assert_eq!(listed, json!({ "HostedZones": [zone] }));
    assert_eq!(
        scene.route53("list-hosted-zones-by-name --dns-name tutorial")?["HostedZones"][0],
        zone
    );
    let described = scene.route53(&format!("get-hosted-zone --id /hostedzone/{}", scene.zone))?;
    let vpcs = json!([{ "VPCRegion": "us-east-1", "VPCId": "vpc-1" }]);
    assert_eq!(described, json!({ "HostedZone": zone, "VPCs": vpcs }));
    let sets = scene.record_sets("")?;
    let expected =
        ["tutorial. NS", "tutorial. SOA", "web.tutorial. A task-1", "web.tutorial. A task-2"];
    assert_eq!(keys(&sets), expected);
    let first = json!({
        "Name": "web.tutorial.", "Type": "A", "SetIdentifier": "task-1", "MultiValueAnswer": true, "TTL": 60,
        "ResourceRecords": [{ "Value": "10.0.0.1" }],
    });
    assert_eq!(sets["ResourceRecordSets"][2], first);
    let question =
        format!("--hosted-zone-id {} --record-name web.tutorial --record-type A", scene.zone);
    let answer = scene.route53(&format!("test-dns-answer {question}"))?;
    let mut data: Vec<String> = serde_json::from_value(answer["RecordData"].clone())?;
    data.sort();
    assert_eq!(data, ["10.0.0.1", "10.0.0.2"]);
    assert_eq!(data, scene.server.dig("web.tutorial A")?.data());
    assert_eq!(
        [&answer["ResponseCode"], &answer["Protocol"], &answer["Nameserver"]],
        ["NOERROR", "UDP", "ns1.tutorial"]
    );
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_public_namespace_is_a_public_zone_with_name_servers_to_delegate_to() -> Result<()> {
    let name = "Phoenix-Test-Public-Service-Discovery.com";
    let scene = Scene::start("PublicDns", name, 2)?;
    let domain = name.to_lowercase();
    let zone = scene.route53("list-hosted-zones")?["HostedZones"][0].take();
    assert_eq!(
        (&zone["Name"], &zone["Config"]["PrivateZone"]),
        (&json!(format!("{domain}.")), &json!(false))
    );
    let described = scene.route53(&format!("get-hosted-zone --id {}", scene.zone))?;
    let servers = json!({ "NameServers": [format!("ns1.{domain}")] });
    assert_eq!(described, json!({ "HostedZone": zone, "DelegationSet": servers }));
    // A resolver that follows the delegation finds this server, and its own clients need none.
    assert_eq!(scene.server.dig(&format!("{name} NS"))?.data(), [format!("ns1.{domain}.")]);
    assert_eq!(
        scene.server.dig(&format!("ns1.{name} A"))?.data(),
        [scene.server.dns.ip().to_string()]
    );
    assert_eq!(scene.server.dig(&format!("web.{name} A"))?.data(), ["10.0.0.1", "10.0.0.2"]);
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_zone_is_changed_only_through_cloud_map() -> Result<()> {
    let scene = Scene::start("PrivateDns", "tutorial", 1)?;
    let before = scene.plain("")?;
    ensure!(before.contains("<ResourceRecordSetCount>3<"), "{before}");
    let set = json!({ "Name": "x.tutorial", "Type": "A", "TTL": 60, "ResourceRecords": [{ "Value": "1.2.3.4" }] });
    let batch = json!({ "Changes": [{ "Action": "CREATE", "ResourceRecordSet": set }] });
    let zone = &scene.zone;
    let arn = scene.arn();
    for (operation, words) in [
        (
            "ChangeResourceRecordSets",
            format!("change-resource-record-sets --hosted-zone-id {zone} --change-batch {batch}"),
        ),
        ("DeleteHostedZone", format!("delete-hosted-zone --id {zone}")),
    ] {
        let error = scene.clients.aws_fails(&format!("route53 {words}"))?;
        let expected = format!(
            "An error occurred (AccessDenied) when calling the {operation} operation: \
             The resource hostedzone/{zone} can only be managed through AWS Cloud Map ({arn})"
        );
        ensure!(error.contains(&expected), "{error}");
    }
    assert_eq!(scene.plain("")?, before);
    assert_eq!(scene.server.dig("x.tutorial A")?.status, "NXDOMAIN");
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn pages_have_each_record_once() -> Result<()> {
    let scene = Scene::start("PrivateDns", "tutorial", 348)?;
    let mut expected: Vec<String> =
        (1..=348).map(|n| format!("web.tutorial. A task-{n}")).collect();
    expected.extend(["tutorial. NS".to_owned(), "tutorial. SOA".to_owned()]);
    expected.sort();
    assert_eq!(keys(&scene.record_sets("--page-size 100")?), expected);
    let first = scene.record_sets("--no-paginate")?;
    let start = ["Name", "Type", "Identifier"].map(|key| {
        let value = first[format!("NextRecord{key}")].as_str().unwrap_or_default();
        format!("--start-record-{} {value}", key.to_lowercase())
    });
    let second = scene.record_sets(&format!("--no-paginate {}", start.join(" ")))?;
    assert_eq!([&first["IsTruncated"], &second["IsTruncated"]], [true, false]);
    assert_eq!([keys(&first), keys(&second)].concat(), expected);
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn records_come_and_go_with_instances_and_the_zone_with_its_namespace() -> Result<()> {
    let mut scene = Scene::start("PrivateDns", "tutorial", 1)?;
    let instance = |id: &str| json!({ "ServiceId": scene.service, "InstanceId": id });
    let mut second = instance("task-2");
    let leaving = [instance("task-1"), instance("task-2")];
    second["Attributes"] = json!({ "AWS_INSTANCE_IPV4": "10.0.0.2" });
    let registered = scene.map.operation("RegisterInstance", second)?;
    assert_eq!(scene.server.dig("web.tutorial A")?.data(), ["10.0.0.1", "10.0.0.2"]);
    assert_eq!(
        keys(&scene.record_sets("")?)[2..],
        ["web.tutorial. A task-1", "web.tutorial. A task-2"]
    );
    let change = text(&registered["Targets"]["ROUTE_53_CHANGE_ID"])?;
    assert_eq!(
        scene.route53(&format!("get-change --id {change}"))?["ChangeInfo"]["Status"],
        "INSYNC"
    );

    let [first, last] = leaving;
    scene.map.call("DeregisterInstance", first)?;
    assert_eq!(scene.server.dig("web.tutorial A")?.data(), ["10.0.0.2"]);
    let listed = scene.plain("/rrset")?;
    ensure!(!listed.contains("task-1") && listed.contains("task-2"), "{listed}");

    scene.map.call("DeregisterInstance", last)?;
    assert_eq!(scene.server.dig("web.tutorial A")?.status, "NXDOMAIN");
    scene.map.call("DeleteService", json!({ "Id": scene.service }))?;
    scene.map.call("DeleteNamespace", json!({ "Id": scene.namespace }))?;
    assert_eq!(scene.server.dig("tutorial SOA")?.status, "REFUSED");
    let error = scene.clients.aws_fails(&format!("route53 get-hosted-zone --id {}", scene.zone))?;
    contains(&error, &["(NoSuchHostedZone)"])
}

#[test]
#[ignore = "full tier: other programs"]
fn markup_in_tags_and_comments_is_returned_unchanged() -> Result<()> {
    let mut scene = Scene::start("PrivateDns", "tutorial", 0)?;
    let attributes = json!({ "AWS_INSTANCE_IPV4": "10.0.0.1" });
    let input =
        json!({ "ServiceId": scene.service, "InstanceId": "a&b", "Attributes": attributes });
    scene.map.fails("RegisterInstance", input, "InvalidInput")?;
    let zone = &scene.zone;
    let markup = "<a>&amp;\"'&</a>";
    let tags = json!([{ "Key": "<&>", "Value": markup }]);
    let resource = format!("--resource-type hostedzone --resource-id {zone}");
    scene.route53(&format!("change-tags-for-resource {resource} --add-tags {tags}"))?;
    assert_eq!(
        scene.route53(&format!("list-tags-for-resource {resource}"))?["ResourceTagSet"]["Tags"],
        tags
    );
    let vpc = "--vpc VPCRegion=us-east-1,VPCId=vpc-2";
    let words =
        format!("associate-vpc-with-hosted-zone --hosted-zone-id {zone} {vpc} --comment {markup}");
    assert_eq!(scene.route53(&words)?["ChangeInfo"]["Comment"], markup);
    Ok(())
}

#[test]
#[ignore = "full tier: other programs"]
fn a_signature_over_a_query_with_escapes_is_verified_for_any_region() -> Result<()> {
    let keys = format!("access_keys {{ {ACCESS_KEY} = {SECRET:?} }}");
    let server = with_cloud_map(Launch::dev(), &keys).start()?;
    let clients = Clients::of(endpoint(&server)?);
    let words = r"route53 list-hosted-zones-by-name --dns-name a\057b+c.test --region eu-west-1";
    assert_eq!(clients.aws(words)?["DNSName"], r"a\057b\053c.test.");
    let unsigned = server.client().get("/2013-04-01/hostedzone")?.expect_status(403)?.text();
    contains(&unsigned, &["<Code>MissingAuthenticationToken<"])
}
