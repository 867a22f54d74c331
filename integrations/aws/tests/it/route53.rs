//! Route 53's API over the resources of Cloud Map: shapes, paging, changes and errors.

use aws::route53::Route53;
use aws::{Settings, Signatures};
use catalog::cloud_map::{Change, service_id};
use catalog::{Acl, Outcome};
use harness::http::{Reply, TestServer, socket, start_on};
use model::cloud_map::{
    DnsConfig, HealthConfig, Namespace, NamespaceKind, Probe, ProbeProtocol, RecordType, Routing,
    Service, Vpc,
};
use model::{Tenant, Text};
use rutter_core::{CatalogReader, NameServers};
use rutter_http::Listener;
use std::assert_matches;
use std::sync::Arc;

struct Api(TestServer);

fn start(settings: Settings) -> Api {
    let dialects = vec![Arc::new(Route53::new(Some(settings.shared()))) as _];
    Api(start_on(vec![Listener::new(socket(), dialects)], Acl::Off, |_| {}))
}

/// The contents of all elements of a name.
fn all<'x>(xml: &'x str, name: &str) -> Vec<&'x str> {
    let open = format!("<{name}>");
    let close = format!("</{name}>");
    xml.split(&open).skip(1).map(|rest| rest.split(&close).next().expect("a part")).collect()
}

fn zone_id(namespace: &Namespace) -> &str {
    &namespace.zone.as_ref().expect("a zone").id
}

fn vpc_request(operation: &str, vpc: &str) -> String {
    let vpc = format!("<VPC><VPCRegion>us-east-1</VPCRegion><VPCId>{vpc}</VPCId></VPC>");
    format!("<{operation}Request>{vpc}<Comment>&lt;&amp;&gt;</Comment></{operation}Request>")
}

impl Api {
    fn change(&self, change: Change) {
        let outcome = self.0.catalog.write(vec![change.into()]).outcome;
        assert_matches!(outcome, Outcome::Done(_));
    }

    /// Creates a namespace, which is private if it has a VPC. Its ids sort as `number` does.
    fn namespace(&self, number: u8, name: &str, vpc: Option<&str>) -> Namespace {
        let kind = if vpc.is_some() { NamespaceKind::Private } else { NamespaceKind::Public };
        let random = std::array::from_fn(|at| if at == 0 || at == 31 { number } else { 0 });
        let mut namespace = Namespace::new(kind, name, "us-east-1", random);
        let vpc = vpc.map(|id| Vpc { id: id.into(), region: "us-east-1".into() });
        namespace.zone.as_mut().expect("a zone").vpcs.extend(vpc);
        self.change(Change::CreateNamespace(Box::new(namespace.clone())));
        namespace
    }

    fn service(
        &self,
        namespace: &Namespace,
        name: &str,
        routing: Routing,
        kinds: &[RecordType],
        health: HealthConfig,
    ) -> Service {
        let service = Service {
            id: service_id(namespace, name),
            namespace: namespace.id.clone(),
            name: name.into(),
            consul_name: name.into(),
            dns: Some(DnsConfig {
                routing,
                records: kinds.iter().map(|kind| (*kind, 60)).collect(),
            }),
            health,
            ..Service::default()
        };
        self.change(Change::CreateService(Box::new(service.clone())));
        service
    }

    /// Registers an instance with attributes such as `INSTANCE_PORT=80`.
    fn register(&self, namespace: &Namespace, service: &Service, id: &str, attributes: &str) {
        let pairs = attributes.split(' ').filter_map(|pair| pair.split_once('='));
        let attributes = pairs.map(|(key, value)| (format!("AWS_{key}").into(), Text::new(value)));
        self.change(Change::Register(Box::new(service.instance(
            namespace,
            id,
            attributes.collect(),
        ))));
    }

    async fn send(&self, method: &str, path: &str, body: &str) -> Reply {
        let reply = self.0.ask(method, &format!("/2013-04-01/{path}"), "", body).await;
        assert_eq!(reply.header("Content-Type"), Some("text/xml"), "{path}");
        assert!(reply.body.starts_with("<?xml version=\"1.0\"?>\n<"), "{}", reply.body);
        assert_eq!(reply.header("x-amzn-RequestId").map(str::len), Some(36), "{path}");
        reply
    }

    /// The content of the root element of a successful response.
    async fn ok(&self, method: &str, path: &str, body: &str) -> String {
        let reply = self.send(method, path, body).await;
        assert_eq!(reply.status, 200, "{method} {path}: {}", reply.body);
        let root = "Response xmlns=\"https://route53.amazonaws.com/doc/2013-04-01/\">";
        let (_, content) = reply.body.split_once(root).expect("a root element");
        content.rsplit_once("</").expect("its end").0.to_owned()
    }

    async fn get(&self, path: &str) -> String {
        self.ok("GET", path, "").await
    }

    /// The status, the code and the message of an error.
    async fn error(&self, method: &str, path: &str, body: &str) -> String {
        let reply = self.send(method, path, body).await;
        assert_eq!(all(&reply.body, "RequestId"), Vec::from_iter(reply.header("x-amzn-RequestId")));
        let [code, message] = ["Code", "Message"].map(|name| all(&reply.body, name).concat());
        format!("{} {code} {message}", reply.status)
    }
}

#[tokio::test]
async fn a_namespace_is_a_zone_that_is_linked_to_cloud_map() {
    let api = start(Settings::default());
    let private = api.namespace(1, "Tutorial", Some("vpc-1"));
    let public = api.namespace(2, "shop.test", None);
    let http = Namespace::new(NamespaceKind::Http, "http", "us-east-1", [9; 32]);
    api.change(Change::CreateNamespace(Box::new(http)));
    let view = api.0.catalog.view();
    let stored = view.cloud_map(Tenant::DEFAULT).unwrap().namespace(&private.id).unwrap();
    let id = zone_id(&private);
    let reference = &stored.zone.as_ref().unwrap().caller_reference;
    let arn = format!("arn:aws:servicediscovery:us-east-1:123456789012:namespace/{}", private.id);
    let zone = format!(
        "<HostedZone><Id>/hostedzone/{id}</Id><Name>tutorial.</Name><CallerReference>{reference}</CallerReference>\
         <Config><Comment>Created by AWS Cloud Map namespace with ARN {arn}</Comment><PrivateZone>true</PrivateZone>\
         </Config><ResourceRecordSetCount>2</ResourceRecordSetCount><LinkedService><ServicePrincipal>\
         servicediscovery.amazonaws.com</ServicePrincipal><Description>{arn}</Description></LinkedService></HostedZone>"
    );
    assert_eq!(
        api.get("hostedzone?hostedzonetype=PrivateHostedZone").await,
        format!(
            "<HostedZones>{zone}</HostedZones><IsTruncated>false</IsTruncated><MaxItems>100</MaxItems>"
        )
    );
    let vpcs = "<VPCs><VPC><VPCRegion>us-east-1</VPCRegion><VPCId>vpc-1</VPCId></VPC></VPCs>";
    assert_eq!(api.get(&format!("hostedzone/%2Fhostedzone%2F{id}")).await, format!("{zone}{vpcs}"));
    let described = api.get(&format!("hostedzone/{}", zone_id(&public))).await;
    let servers = "<DelegationSet><NameServers><NameServer>ns1.shop.test</NameServer></NameServers></DelegationSet>";
    assert!(described.ends_with(&format!("</HostedZone>{servers}")), "{described}");
    assert_eq!(api.get("hostedzonecount").await, "<HostedZoneCount>2</HostedZoneCount>");
    assert_eq!(
        api.get(&format!("hostedzonelimit/{id}/MAX_VPCS_ASSOCIATED_BY_ZONE")).await,
        "<Limit><Type>MAX_VPCS_ASSOCIATED_BY_ZONE</Type><Value>300</Value></Limit><Count>1</Count>"
    );
}

#[tokio::test]
async fn zones_are_paged_by_id_by_name_and_by_vpc() {
    let api = start(Settings::default());
    let names = ["b.test", "a.b.test", "z.org", "b.test", "a.test"];
    let create =
        |(number, name): (u8, &str)| api.namespace(number, name, (number > 1).then_some("vpc-1"));
    let zones: Vec<Namespace> = (1..).zip(names).map(create).collect();
    for (path, next, expected) in [
        ("hostedzone?", &[("NextMarker", "marker")][..], &[0, 1, 2, 3, 4][..]),
        (
            "hostedzonesbyname?",
            &[("NextDNSName", "dnsname"), ("NextHostedZoneId", "hostedzoneid")],
            &[2, 4, 0, 3, 1],
        ),
        (
            "hostedzonesbyvpc?vpcid=vpc-1&vpcregion=us-east-1&",
            &[("NextToken", "nexttoken")],
            &[2, 4, 3, 1],
        ),
    ] {
        let mut found = Vec::new();
        let mut position = String::new();
        for _ in expected {
            let page = api.get(&format!("{path}maxitems=1{position}")).await;
            let list =
                [all(&page, "HostedZones"), all(&page, "HostedZoneSummaries")].concat().concat();
            found.extend(zones.iter().position(|zone| list.contains(zone_id(zone))));
            let parts = next
                .iter()
                .flat_map(|(name, key)| Some(format!("&{key}={}", all(&page, name).pop()?)));
            position = parts.collect();
        }
        assert_eq!((&found[..], position.as_str()), (expected, ""), "{path}");
    }
    let from = api.get("hostedzonesbyname?dnsname=AA.test").await;
    assert_eq!(
        (all(&from, "Name"), all(&from, "DNSName")),
        (vec!["b.test.", "b.test.", "a.b.test."], vec!["aa.test."])
    );
    let elsewhere = api.get("hostedzonesbyvpc?vpcid=vpc-1&vpcregion=eu-west-1&maxitems=500").await;
    assert_eq!(elsewhere, "<HostedZoneSummaries></HostedZoneSummaries><MaxItems>100</MaxItems>");
}

#[tokio::test]
async fn each_instance_has_a_record_set_for_each_type() {
    let api = start(Settings::default());
    let zone = api.namespace(1, "t", Some("vpc-1"));
    let web = api.service(
        &zone,
        "Web",
        Routing::Multivalue,
        &[RecordType::Srv, RecordType::A],
        HealthConfig::None,
    );
    api.register(&zone, &web, "I/1", "INSTANCE_IPV4=10.0.0.1 INSTANCE_PORT=80");
    api.register(&zone, &web, "i/1", "INSTANCE_IPV4=10.0.0.2 INSTANCE_PORT=81");
    let lb = api.service(&zone, "lb", Routing::Weighted, &[RecordType::A], HealthConfig::None);
    api.register(&zone, &lb, "in", "ALIAS_DNS_NAME=web.t");
    api.register(&zone, &lb, "out", "ALIAS_DNS_NAME=elb.test");
    let db = api.service(&zone, "db", Routing::Weighted, &[RecordType::Cname], HealthConfig::None);
    api.register(&zone, &db, "one", "INSTANCE_CNAME=db.test");
    let id = zone_id(&zone);
    let serial = api.0.catalog.view().index().0;
    let listed = api.get(&format!("hostedzone/{id}/rrset")).await;
    let words = |set: &&str| {
        let texts = set.split('<').filter_map(|part| part.split_once('>'));
        let texts = texts.filter(|(_, text)| !text.is_empty());
        texts.map(|(name, text)| format!("{name}={text}")).collect::<Vec<_>>().join(" ")
    };
    let sets: Vec<String> = all(&listed, "ResourceRecordSet").iter().map(words).collect();
    let expected = format!(
        r"Name=t. Type=NS TTL=172800 Value=ns1.t.
Name=t. Type=SOA TTL=5 Value=ns1.t. hostmaster.t. {serial} 7200 900 1209600 5
Name=db.t. Type=CNAME SetIdentifier=one Weight=1 TTL=60 Value=db.test
Name=lb.t. Type=A SetIdentifier=in Weight=1 HostedZoneId={id} DNSName=web.t. EvaluateTargetHealth=true
Name=lb.t. Type=A SetIdentifier=out Weight=1 HostedZoneId=Z0000000000000 DNSName=elb.test. EvaluateTargetHealth=true
Name=web.t. Type=A SetIdentifier=I/1 MultiValueAnswer=true TTL=60 Value=10.0.0.1
Name=web.t. Type=A SetIdentifier=i/1 MultiValueAnswer=true TTL=60 Value=10.0.0.2
Name=web.t. Type=SRV SetIdentifier=I/1 MultiValueAnswer=true TTL=60 Value=1 1 80 i\0571.web.t.
Name=web.t. Type=SRV SetIdentifier=i/1 MultiValueAnswer=true TTL=60 Value=1 1 81 i\0571.web.t.
Name=i\0571.web.t. Type=A TTL=60 Value=10.0.0.1 Value=10.0.0.2"
    );
    assert_eq!(sets.join("\n"), expected);
    assert_eq!(all(&api.get(&format!("hostedzone/{id}")).await, "ResourceRecordSetCount"), ["10"]);
    let mut paged = Vec::new();
    let mut position = String::new();
    for _ in &sets {
        let page = api.get(&format!("hostedzone/{id}/rrset?maxitems=1{position}")).await;
        paged.extend(all(&page, "ResourceRecordSet").iter().map(words));
        let part = |key: &str| {
            let value = all(&page, &format!("NextRecord{key}")).pop()?.replace('\\', "%5C");
            Some(format!("&{}={value}", key.to_lowercase()))
        };
        position = ["Name", "Type", "Identifier"].into_iter().filter_map(part).collect();
        assert_eq!(all(&page, "IsTruncated"), [(!position.is_empty()).to_string()]);
    }
    assert_eq!((paged, position), (sets, String::new()));
}

#[tokio::test]
async fn name_servers_are_those_of_the_settings_or_of_aws() {
    let names = vec!["a.dns.test".to_owned(), "b.dns.test".to_owned()];
    let name_servers =
        NameServers { names, mailbox: Some("ops.dns.test".to_owned()), primary: None };
    let api = start(Settings { name_servers, ..Settings::default() });
    let listed =
        api.get(&format!("hostedzone/{}/rrset", zone_id(&api.namespace(1, "t", Some("v"))))).await;
    assert_eq!(all(&listed, "Value")[..2], ["a.dns.test.", "b.dns.test."]);
    assert!(all(&listed, "Value")[2].starts_with("a.dns.test. ops.dns.test. "), "{listed}");

    let api = start(Settings { aws_compat: true, ..Settings::default() });
    let listed =
        api.get(&format!("hostedzone/{}/rrset", zone_id(&api.namespace(1, "t", Some("v"))))).await;
    let soa = "ns-1536.awsdns-00.co.uk. awsdns-hostmaster.amazon.com. 1 7200 900 1209600 86400";
    let servers = [
        "ns-1536.awsdns-00.co.uk.",
        "ns-0.awsdns-00.com.",
        "ns-1024.awsdns-00.org.",
        "ns-512.awsdns-00.net.",
    ];
    assert_eq!(
        (all(&listed, "Value"), all(&listed, "TTL")),
        ([&servers[..], &[soa]].concat(), vec!["172800", "900"])
    );
    let public =
        api.get(&format!("hostedzone/{}", zone_id(&api.namespace(2, "t.test", None)))).await;
    let domains =
        all(&public, "NameServer").into_iter().filter_map(|name| name.splitn(3, '.').nth(2));
    assert!(domains.eq(["com", "net", "org", "co.uk"]), "{public}");
}

#[tokio::test]
async fn instances_have_health_checks_that_only_cloud_map_changes() {
    let api = start(Settings::default());
    let zone = api.namespace(1, "t.test", None);
    let probe = Probe { protocol: ProbeProtocol::Http, path: "/up".into(), failure_threshold: 3 };
    let probed =
        api.service(&zone, "a", Routing::Multivalue, &[RecordType::A], HealthConfig::Probed(probe));
    let custom =
        api.service(&zone, "b", Routing::Multivalue, &[RecordType::A], HealthConfig::Custom);
    let plain = api.service(&zone, "c", Routing::Multivalue, &[RecordType::A], HealthConfig::None);
    for (service, id) in [(&probed, "1"), (&probed, "2"), (&custom, "3"), (&plain, "4")] {
        api.register(&zone, service, id, &format!("INSTANCE_IPV4=10.0.0.{id} INSTANCE_PORT=80"));
    }
    api.change(Change::SetHealth {
        service: custom.id.clone(),
        instance: "3".into(),
        is_healthy: false,
    });
    let records = api.get(&format!("hostedzone/{}/rrset", zone_id(&zone))).await;
    let mut ids = all(&records, "HealthCheckId");
    assert_eq!(api.get("healthcheckcount").await, "<HealthCheckCount>3</HealthCheckCount>");
    assert_eq!(
        all(&api.get(&format!("healthcheck/{}", ids[0])).await, "HealthCheckConfig"),
        [
            "<IPAddress>10.0.0.1</IPAddress><Port>80</Port><Type>HTTP</Type><ResourcePath>/up</ResourcePath>\
          <RequestInterval>30</RequestInterval><FailureThreshold>3</FailureThreshold>"
        ]
    );
    for (id, status) in [(ids[0], "Success: "), (ids[2], "Failure: ")] {
        let observed = api.get(&format!("healthcheck/{id}/status")).await;
        assert!(all(&observed, "Status")[0].starts_with(status), "{observed}");
    }
    let id = ids[2];
    let service = &custom.id;
    let refusal = format!(
        "403 AccessDenied The resource healthcheck/{id} can only be managed through AWS Cloud Map \
         (arn:aws:servicediscovery:us-east-1:123456789012:service/{service})"
    );
    for (method, path) in
        [("POST", "healthcheck"), ("DELETE", "healthcheck"), ("POST", "tags/healthcheck")]
    {
        assert_eq!(api.error(method, &format!("{path}/{id}"), "").await, refusal);
    }
    assert_eq!(all(&api.get(&format!("tags/healthcheck/{id}")).await, "Tags"), [""]);
    ids.sort_unstable();
    let first = api.get("healthcheck?maxitems=2").await;
    assert_eq!((all(&first, "Id"), all(&first, "NextMarker")), (ids[..2].to_vec(), vec![ids[2]]));
    let rest = api.get(&format!("healthcheck?marker={}", ids[2])).await;
    assert_eq!((all(&rest, "Id"), all(&rest, "IsTruncated")), (vec![ids[2]], vec!["false"]));
    api.change(Change::Deregister(custom.id.clone(), "3".into()));
    let gone = api.error("GET", &format!("healthcheck/{id}"), "").await;
    assert!(gone.starts_with("404 NoSuchHealthCheck "), "{gone}");
}

#[tokio::test]
async fn vpcs_are_associated_and_disassociated() {
    let api = start(Settings::default());
    let [own, _, public] = [(1, Some("vpc-1")), (2, Some("vpc-2")), (3, None)]
        .map(|(number, vpc)| api.namespace(number, "t.test", vpc));
    let associate = ("associatevpc", "AssociateVPCWithHostedZone");
    let disassociate = ("disassociatevpc", "DisassociateVPCFromHostedZone");
    for (zone, (path, operation), vpc, expected) in [
        (&own, disassociate, "vpc-1", "400 LastVPCAssociation "),
        (&own, disassociate, "vpc-3", "404 VPCAssociationNotFound "),
        (&own, associate, "vpc-2", "400 ConflictingDomainExists "),
        (&own, associate, "", "400 InvalidVPCId The VPC ID is invalid."),
        (&public, associate, "vpc-3", "400 PublicZoneVPCAssociation "),
        (&own, associate, "vpc-3", "vpc-1 vpc-3"),
        (&own, disassociate, "vpc-1", "vpc-3"),
    ] {
        let zone = format!("hostedzone/{}", zone_id(zone));
        let body = vpc_request(operation, vpc);
        if !expected.starts_with("vpc") {
            let error = api.error("POST", &format!("{zone}/{path}"), &body).await;
            assert!(error.starts_with(expected), "{error}");
            continue;
        }
        let change = api.ok("POST", &format!("{zone}/{path}"), &body).await;
        assert_eq!(all(&api.get(&zone).await, "VPCId").join(" "), expected);
        assert_eq!(
            (all(&change, "Status"), all(&change, "Comment")),
            (vec!["INSYNC"], vec!["&lt;&amp;&gt;"])
        );
        let again = api.get(&all(&change, "Id")[0][1..]).await;
        assert_eq!(again, change.replace("<Comment>&lt;&amp;&gt;</Comment>", ""));
        assert_eq!(all(&again, "SubmittedAt")[0].len(), "2018-05-10T20:27:56.426Z".len());
    }
}

#[tokio::test]
async fn a_zone_has_tags_of_its_own() {
    let api = start(Settings::default());
    let zone = api.namespace(1, "t.test", None);
    let path = format!("tags/hostedzone/{}", zone_id(&zone));
    let request = |content: &str| {
        format!("<ChangeTagsForResourceRequest>{content}</ChangeTagsForResourceRequest>")
    };
    let add = |keys: std::ops::Range<u32>| {
        let tags: String =
            keys.map(|key| format!("<Tag><Key>k{key}</Key><Value>&lt;</Value></Tag>")).collect();
        request(&format!("<AddTags>{tags}</AddTags>"))
    };
    api.ok("POST", &path, &add(0..2)).await;
    api.ok("POST", &path, &request("<RemoveTagKeys><Key>k0</Key></RemoveTagKeys>")).await;
    let listed = api.get(&path).await;
    assert_eq!(all(&listed, "Tags"), ["<Tag><Key>k1</Key><Value>&lt;</Value></Tag>"]);
    let ids = format!("<ResourceIds><ResourceId>{}</ResourceId></ResourceIds>", zone_id(&zone));
    let several = format!("<ListTagsForResourcesRequest>{ids}</ListTagsForResourcesRequest>");
    assert_eq!(
        all(&api.ok("POST", "tags/hostedzone", &several).await, "ResourceTagSets"),
        [listed]
    );
    for tens in 0..5 {
        api.ok("POST", &path, &add(tens * 10..tens * 10 + 10)).await;
    }
    let no_key = request("<AddTags><Tag/></AddTags>");
    for body in
        [add(50..51), add(0..11), request(""), no_key, "<Other/>".to_owned(), "<".to_owned()]
    {
        let error = api.error("POST", &path, &body).await;
        assert!(error.starts_with("400 InvalidInput "), "{body}: {error}");
    }
    assert_eq!(all(&api.get(&path).await, "Key").len(), 50);
}

#[tokio::test]
async fn errors_have_the_codes_of_aws() {
    let api = start(Settings::default());
    let zone = api.namespace(1, "t.test", None);
    let managed = format!(
        "403 AccessDenied The resource hostedzone/{} can only be managed through AWS Cloud Map \
         (arn:aws:servicediscovery:us-east-1:123456789012:namespace/{})",
        zone_id(&zone),
        zone.id
    );
    let test = "GET testdnsanswer?hostedzoneid=ZONE&recordname=t.test";
    for (request, expected) in [
        ("POST hostedzone/ZONE/rrset/", managed.as_str()),
        ("POST hostedzone/ZONE", &managed),
        ("DELETE hostedzone/ZONE", &managed),
        ("POST hostedzone/Z1/rrset", "404 NoSuchHostedZone No hosted zone found with ID: Z1"),
        ("GET tags/hostedzone/Z1", "404 NoSuchHostedZone"),
        ("GET tags/other/ZONE", "400 InvalidInput"),
        ("GET change/C1", "404 NoSuchChange"),
        ("GET healthcheck/none", "404 NoSuchHealthCheck"),
        ("GET healthcheck?marker=none", "400 InvalidInput"),
        ("GET hostedzone?maxitems=0", "400 InvalidInput"),
        ("GET hostedzone?maxitems=ten", "400 InvalidInput"),
        ("GET hostedzone?hostedzonetype=Public", "400 InvalidInput"),
        ("GET hostedzone?delegationsetid=N1", "400 NoSuchDelegationSet"),
        ("GET hostedzone?marker=%zz", "400 InvalidInput"),
        ("GET hostedzonesbyname?dnsname=a..b", "400 InvalidDomainName"),
        ("GET hostedzonesbyname?hostedzoneid=ZONE", "400 InvalidInput"),
        ("GET hostedzonesbyvpc?vpcid=v", "400 InvalidInput"),
        ("GET hostedzonesbyvpc?vpcid=v&vpcregion=r&nexttoken=x", "400 InvalidPaginationToken"),
        ("GET hostedzonelimit/ZONE/MAX_VPCS_ASSOCIATED_BY_ZONE", "400 HostedZoneNotPrivate"),
        ("GET hostedzonelimit/ZONE/OTHER", "400 InvalidInput"),
        ("GET hostedzone/ZONE/rrset?type=A", "400 InvalidInput The input is not valid"),
        ("GET hostedzone/ZONE/rrset?name=a&identifier=b", "400 InvalidInput"),
        ("GET hostedzone/ZONE/rrset?name=a&type=B", "400 InvalidInput"),
        (
            "GET hostedzone/ZONE/rrset?name=a%20b",
            "400 InvalidInput FATAL problem: UnsupportedCharacter",
        ),
        (test, "400 InvalidInput The parameter recordtype"),
        (&format!("{test}&recordtype=A&resolverip=x"), "400 InvalidInput The parameter resolverip"),
        (
            &format!("{test}&recordtype=A&edns0clientsubnetmask=129"),
            "400 InvalidInput The parameter edns0",
        ),
        (&format!("{test}&recordtype=A"), "400 InvalidInput This agent does not serve DNS"),
        ("POST hostedzone", "400 UnsupportedOperation CreateHostedZone is not supported"),
        ("GET nothing", "404 UnknownOperationException"),
    ] {
        let (method, path) = request.split_once(' ').expect("two words");
        let path = path.replace("/ZONE", &format!("/{}", zone_id(&zone)));
        let error = api
            .error(method, &path.replace("=ZONE", &format!("={}", zone_id(&zone))), "not XML")
            .await;
        assert!(error.starts_with(expected), "{request}: {error}");
    }
    let strict = start(Settings { signatures: Signatures::Strict, ..Settings::default() });
    let unsigned = strict.error("GET", "hostedzone", "").await;
    assert_eq!(unsigned, "403 MissingAuthenticationToken Missing Authentication Token");
}
