//! The rules that depend on the state: names, tokens, running operations, quotas, revisions and custom health.

use crate::cloud_map::{
    Change, CloudMapError, Directory, OPERATION_WINDOW, Quota, Quotas, Request, Revision,
    TOKEN_WINDOW, Tagged,
};
use crate::tables::rig::{HELD, Rig};
use crate::{Command, Outcome, Rejection, Reply};
use model::cloud_map::HealthStatus::{Healthy, Unhealthy, Unknown};
use model::cloud_map::NamespaceKind::{Http, Private, Public};
use model::cloud_map::{
    HealthConfig, HealthStatus, Namespace, NamespaceKind, OperationKind, Service, Vpc, attribute,
};
use model::{Index, Instance, Phase, Tenant, Text, TextMap};

/// The id in the reply, or nothing; or the rejection.
fn submit(rig: &mut Rig, request: impl Into<Request>) -> Result<Text, CloudMapError> {
    match rig.run([request.into().into()]) {
        Outcome::Done(replies) => match &replies[..] {
            [Reply::Id(id)] => Ok(id.clone()),
            _ => Ok(Text::EMPTY),
        },
        Outcome::Refused(Rejection::CloudMap(rejection)) => Err(rejection),
        Outcome::Refused(other) => panic!("{other}"),
    }
}

fn directory(rig: &Rig) -> Directory<'_> {
    rig.view.cloud_map(Tenant::DEFAULT).expect(HELD)
}

fn vpc(id: &str) -> Vpc {
    Vpc { id: id.into(), region: "r1".into() }
}

/// The creation of a namespace with ids made from `seed`. A private one is in `vpc-1`.
fn create(kind: NamespaceKind, name: &str, seed: u8) -> Change {
    let mut namespace = Namespace::new(kind, name, "r1", [seed; 32]);
    if let (Private, Some(zone)) = (kind, &mut namespace.zone) {
        zone.vpcs.push(vpc("vpc-1"));
    }
    Change::CreateNamespace(Box::new(namespace))
}

fn id_of(seed: u8) -> Text {
    Namespace::new(Http, "", "", [seed; 32]).id
}

fn new_service(name: &str, health: HealthConfig) -> Change {
    let consul_name = name.into();
    let name = name.into();
    let service = Service { namespace: id_of(1), name, consul_name, health, ..Service::default() };
    Change::CreateService(Box::new(service))
}

/// A rig with the namespace 1 and a service in it, whose id is returned.
fn with_service(health: HealthConfig) -> (Rig, Text) {
    let mut rig = Rig::new();
    submit(&mut rig, create(Public, "example.com", 1)).expect("created");
    let id = submit(&mut rig, new_service("web", health)).expect("created");
    (rig, id)
}

fn instance(rig: &Rig, service: &str, id: &str, attributes: &[(&str, &str)]) -> Box<Instance> {
    let service = directory(rig).service(service).expect("it exists");
    let namespace = directory(rig).namespace(&service.namespace).expect("it exists");
    let attributes: TextMap = attributes.iter().map(|&(k, v)| (k.into(), v.into())).collect();
    Box::new(service.instance(namespace, id, attributes))
}

#[track_caller]
fn register(rig: &mut Rig, service: &str, id: &str, attributes: &[(&str, &str)]) -> Text {
    let change = Change::Register(instance(rig, service, id, attributes));
    submit(rig, change).expect("registered")
}

fn health(rig: &Rig, service: &str, id: &str) -> HealthStatus {
    let all = directory(rig);
    all.health(all.service(service).expect("it exists"), all.instance(service, id).expect("listed"))
}

fn with_token(change: Change, token: &str, digest: u64) -> Request {
    Request { token: token.into(), digest, ..change.into() }
}

fn delayed(change: Change, delay_ms: u64) -> Request {
    Request { delay_ms, ..change.into() }
}

#[test]
fn a_second_namespace_of_a_name_is_rejected_fails_or_gets_another_http_name() {
    let taken = Err(CloudMapError::NamespaceExists(id_of(1), Text::EMPTY));
    for (first, second, name, expected) in [
        (Http, Http, "a.com", taken.clone()),
        (Http, Http, "A.com", Ok(Some("A.com"))),
        (Public, Public, "A.com", taken),
        (Public, Private, "a.com", Ok(Some("a.com-aibaeaqc"))),
        (Private, Private, "A.com", Ok(None)),
        (Private, Private, "b.a.com", Ok(Some("b.a.com"))),
    ] {
        let mut rig = Rig::new();
        submit(&mut rig, create(first, "a.com", 1)).expect("created");
        let found = submit(&mut rig, create(second, name, 2)).map(|operation| {
            let created = directory(&rig).namespace(&id_of(2));
            let operation = directory(&rig).operation(&operation).expect("recorded");
            assert_eq!(operation.conflict.is_some(), created.is_none());
            created.map(|namespace| namespace.http_name.as_str())
        });
        assert_eq!(found, expected, "{first:?} {second:?} {name}");
    }
}

#[test]
fn a_token_repeats_its_request_for_a_day_and_rejects_others() {
    let mut rig = Rig::new();
    let first = submit(&mut rig, with_token(create(Http, "a", 1), "t", 7)).expect("created");
    assert_eq!(submit(&mut rig, with_token(create(Http, "a", 2), "t", 7)), Ok(first.clone()));
    let used = CloudMapError::TokenUsed(OperationKind::CreateNamespace, first);
    assert_eq!(submit(&mut rig, with_token(create(Http, "b", 2), "t", 8)), Err(used));
    assert_eq!(directory(&rig).namespaces().count(), 1);
    rig.now += TOKEN_WINDOW;
    submit(&mut rig, with_token(create(Http, "b", 2), "t", 8)).expect("the token is free");
}

#[test]
fn a_service_is_created_once_for_its_token_and_keeps_its_id() {
    let mut rig = Rig::new();
    submit(&mut rig, create(Private, "local", 1)).expect("created");
    let mut send = |name, token, digest| {
        submit(&mut rig, with_token(new_service(name, HealthConfig::None), token, digest))
    };
    let id = send("web", "t", 1).expect("created");
    assert_eq!(send("web", "t", 1), Ok(id.clone()));
    assert_eq!(send("WEB", "u", 1), Err(CloudMapError::ServiceExists(id.clone(), "t".into())));
    assert_eq!(send("db", "t", 2), Err(CloudMapError::TokenUsedForService(id.clone())));
    submit(&mut rig, Change::DeleteService(id.clone())).expect("deleted");
    assert_eq!(submit(&mut rig, new_service("web", HealthConfig::None)), Ok(id));
}

#[test]
fn a_target_has_one_running_operation_and_each_has_its_own_id() {
    let (mut rig, web) = with_service(HealthConfig::None);
    let ids = [(); 3].map(|()| register(&mut rig, &web, "a", &[]));
    assert!(ids[0] < ids[1] && ids[1] < ids[2] && ids[0][..33] == ids[2][..33], "{ids:?}");
    rig.now += 10;
    let deregister = Change::Deregister(web.clone(), "a".into());
    let running = submit(&mut rig, delayed(deregister.clone(), 500)).expect("begun");
    let busy = CloudMapError::InProgress(OperationKind::DeregisterInstance, running);
    assert_eq!(submit(&mut rig, deregister.clone()), Err(busy));
    assert_eq!(
        submit(&mut rig, Change::DeleteService(web.clone())),
        Err(CloudMapError::HasInstances)
    );
    rig.now += 500;
    assert_eq!(submit(&mut rig, deregister), Err(CloudMapError::NoInstance("a".into())));
}

#[test]
fn resources_are_deleted_from_the_bottom_and_leave_no_node() {
    let (mut rig, web) = with_service(HealthConfig::Custom);
    register(&mut rig, &web, "a", &[]);
    let service = Change::DeleteService(web.clone());
    let namespace = Change::DeleteNamespace(id_of(1));
    assert_eq!(submit(&mut rig, namespace.clone()), Err(CloudMapError::HasServices));
    assert_eq!(submit(&mut rig, service.clone()), Err(CloudMapError::HasInstances));
    submit(&mut rig, Change::Deregister(web.clone(), "a".into())).expect("deregistered");
    submit(&mut rig, service).expect("deleted");
    assert!(rig.node(&web).is_none());
    let operation = submit(&mut rig, delayed(namespace.clone(), 100)).expect("deleted");
    let change = directory(&rig).operation(&operation).and_then(|row| row.change.clone());
    let found = directory(&rig).change(&change.expect("a zone changed"));
    assert_eq!(found.map(|row| &row.id), Some(&operation));
    let busy = Err(CloudMapError::InProgress(OperationKind::DeleteNamespace, operation));
    assert_eq!(submit(&mut rig, namespace.clone()), busy);
    assert_eq!(submit(&mut rig, create(Http, "example.com", 2)), busy);
    rig.now += 200;
    assert_eq!(submit(&mut rig, namespace), Err(CloudMapError::NoNamespace(id_of(1))));
}

#[test]
fn the_revision_counts_registrations_by_any_writer_but_not_health() {
    let (mut rig, web) = with_service(HealthConfig::Custom);
    let check = |rig: &Rig, number, instances| {
        assert_eq!(directory(rig).revision(&web), Revision { number, instances });
    };
    register(&mut rig, &web, "a", &[]);
    register(&mut rig, &web, "a", &[]);
    check(&rig, 2, 1);
    let task = instance(&rig, &web, "task", &[]);
    for (phase, number, instances) in [
        (Phase::Staging, 2, 1),
        (Phase::Running, 3, 2),
        (Phase::Unhealthy, 3, 2),
        (Phase::Killing, 4, 1),
    ] {
        let mut task = task.clone();
        task.phase = phase;
        rig.reconciles("source/ecs/main", Command::PutInstance(task));
        check(&rig, number, instances);
    }
    rig.does(Command::RemoveNode(web.as_str().into()));
    check(&rig, 5, 0);
}

#[test]
fn instance_ids_that_differ_in_case_are_different_instances() {
    let (mut rig, web) = with_service(HealthConfig::None);
    for id in ["a", "A", "A"] {
        register(&mut rig, &web, id, &[("id", id)]);
    }
    let attribute = |rig: &Rig, id| {
        let found = directory(rig).instance(&web, id)?;
        found.meta.as_ref()?.get("id").cloned()
    };
    assert_eq!([attribute(&rig, "a"), attribute(&rig, "A")], [Some("a".into()), Some("A".into())]);
    submit(&mut rig, Change::Deregister(web.clone(), "a".into())).expect("deregistered");
    register(&mut rig, &web, "A", &[("id", "again")]);
    assert_eq!([attribute(&rig, "a"), attribute(&rig, "A")], [None, Some("again".into())]);
    assert_eq!(directory(&rig).revision(&web).instances, 1);
    assert_eq!(health(&rig, &web, "A"), Unknown);
}

#[test]
fn quotas_reject_only_new_resources() {
    let (mut rig, web) = with_service(HealthConfig::None);
    register(&mut rig, &web, "a", &[]);
    let one = Quotas { namespaces: 1, services: 1, service_instances: 1, namespace_instances: 0 };
    let in_namespace = Quotas { service_instances: 9, namespace_instances: 1, ..one };
    let [known, new] = ["a", "b"].map(|id| Change::Register(instance(&rig, &web, id, &[])));
    for (change, quotas, quota) in [
        (create(Http, "other", 2), one, Some(Quota::Namespaces)),
        (new_service("db", HealthConfig::None), one, Some(Quota::Services)),
        (new.clone(), one, Some(Quota::ServiceInstances)),
        (new, in_namespace, Some(Quota::NamespaceInstances)),
        (known, one, None),
    ] {
        let found = submit(&mut rig, Request { quotas, ..change.into() }).err();
        assert_eq!(found, quota.map(|quota| CloudMapError::OverQuota(quota, 1)));
    }
}

#[test]
fn a_custom_status_survives_a_registration_unless_that_has_one() {
    let (mut rig, web) = with_service(HealthConfig::Custom);
    for (initial, expected) in [
        (None, Healthy),
        (Some("UNHEALTHY"), Unhealthy),
        (None, Unhealthy),
        (Some("HEALTHY"), Healthy),
    ] {
        let attributes = initial.map(|status| (attribute::INITIAL_HEALTH, status));
        register(&mut rig, &web, "a", attributes.as_slice());
        assert_eq!(health(&rig, &web, "a"), expected, "{initial:?}");
    }
}

#[test]
fn a_delayed_status_is_not_restarted_by_the_same_and_cancelled_by_the_opposite() {
    let (mut rig, web) = with_service(HealthConfig::Custom);
    register(&mut rig, &web, "a", &[]);
    for (wait, report, expected) in [
        (0, Some(false), Healthy),
        (20, Some(false), Healthy),
        (10, None, Unhealthy),
        (0, Some(true), Unhealthy),
        (20, Some(false), Unhealthy),
        (60, None, Unhealthy),
    ] {
        rig.now += wait;
        if let Some(is_healthy) = report {
            let change =
                Change::SetHealth { service: web.clone(), instance: "a".into(), is_healthy };
            submit(&mut rig, delayed(change, 30)).expect("accepted");
        }
        submit(&mut rig, Change::SettleHealth).expect("applied");
        assert_eq!(health(&rig, &web, "a"), expected, "at {}", rig.now);
    }
    assert_eq!(directory(&rig).pending_health().count(), 0);
}

#[test]
fn a_private_zone_keeps_one_vpc_and_a_vpc_one_zone_of_a_name() {
    let mut rig = Rig::new();
    submit(&mut rig, create(Private, "local", 1)).expect("created");
    submit(&mut rig, create(Public, "a.com", 3)).expect("created");
    let add = |seed, id| Change::AssociateVpc(id_of(seed), vpc(id));
    let remove = |seed, id| Change::DisassociateVpc(id_of(seed), vpc(id));
    for (change, expected) in [
        (remove(1, "vpc-1"), Some(CloudMapError::LastVpc)),
        (remove(1, "vpc-2"), Some(CloudMapError::NoVpc)),
        (add(3, "vpc-2"), Some(CloudMapError::NotPrivate)),
        (add(1, "vpc-2"), None),
        (remove(1, "vpc-1"), None),
        (create(Private, "local", 2), None),
        (add(2, "vpc-2"), Some(CloudMapError::VpcHasZone(id_of(1)))),
    ] {
        assert_eq!(submit(&mut rig, change.clone()).err(), expected, "{change:?}");
    }
}

#[test]
fn tags_keep_their_order_and_too_many_change_nothing() {
    let (mut rig, web) = with_service(HealthConfig::None);
    let tag = |key: &str, value: &str| (Text::new(key), Text::new(value));
    let change =
        |set, remove| Change::ChangeTags { of: Tagged::Service, id: web.clone(), set, remove };
    submit(&mut rig, change(vec![tag("z", "1"), tag("m", "1"), tag("a", "1")], vec![]))
        .expect("set");
    submit(&mut rig, change(vec![tag("z", "2")], vec!["m".into(), "x".into()])).expect("set");
    let many = (0..49).map(|number| tag(&number.to_string(), "")).collect();
    assert_eq!(submit(&mut rig, change(many, vec![])), Err(CloudMapError::TooManyTags));
    assert_eq!(
        directory(&rig).service(&web).expect("it exists").tags,
        [tag("z", "2"), tag("a", "1")]
    );
}

#[test]
fn old_operations_are_dropped() {
    let (mut rig, web) = with_service(HealthConfig::None);
    rig.now += OPERATION_WINDOW;
    let newest = register(&mut rig, &web, "a", &[]);
    let kept: Vec<_> =
        directory(&rig).operations(Index(u64::MAX)).map(|row| row.id.clone()).collect();
    assert_eq!(kept, [newest]);
}
