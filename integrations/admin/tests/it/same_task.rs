//! Two sources list a task: lists of its service contain it once.

use crate::support::{TestServer, start};
use catalog::Command;
use model::{Check, Instance, Mesos, Node, Owner, Status};
use serde_json::Value;
use std::sync::Arc;

fn task(id: &str) -> Command {
    let mut instance =
        Instance { node: "n7".into(), id: id.into(), service: "web".into(), ..Instance::default() };
    instance.mesos = Some(Arc::new(Mesos::Task(Box::default())));
    Command::PutInstance(Box::new(instance))
}

fn check(status: Status) -> Command {
    Command::PutCheck(Box::new(Check {
        node: "n7".into(),
        id: "state".into(),
        instance: "mesos:t1".into(),
        status,
        ..Check::default()
    }))
}

/// The ids in the lists of the service, which must be the same in all.
async fn listed(face: &TestServer) -> Vec<String> {
    let health = face.json("/v1/health/service/web").await;
    let catalog = face.json("/v1/catalog/service/web").await;
    let overview = face.json("/v1/internal/ui/services").await;
    let ids = |rows: &Value, pointer: &str| -> Vec<String> {
        let rows = rows.as_array().expect("a list").iter();
        rows.map(|row| row.pointer(pointer).and_then(Value::as_str).expect(pointer).to_owned())
            .collect()
    };
    let found = ids(&health, "/Service/ID");
    assert_eq!(ids(&catalog, "/ServiceID"), found);
    let mut summaries = overview.as_array().expect("a list").iter();
    let web = summaries.find(|one| one["Name"] == "web").expect("it has instances");
    assert_eq!(web["InstanceCount"], found.len());
    found
}

#[tokio::test]
async fn a_task_of_two_sources_is_listed_once_and_explained() {
    let face = start();
    let node = Node { name: "n7".into(), address: "10.0.0.7".into(), ..Node::default() };
    face.catalog.write(vec![Command::PutNode(node)]);
    let [marathon, mesos] = ["marathon", "mesos"].map(|kind| Owner::source(kind, "main"));
    face.catalog.write_as(mesos, vec![task("mesos:t1"), check(Status::Passing)]);
    assert_eq!(listed(&face).await, ["mesos:t1"]);
    let before = face.get("/v1/health/service/web").await.index();
    face.catalog.write_as(marathon, vec![task("marathon:t1")]);
    let waited = face.get(&format!("/v1/health/service/web?index={before}&wait=60s")).await;
    assert!(waited.index() > before);
    assert_eq!(listed(&face).await, ["marathon:t1"]);
    assert_eq!(face.json("/v1/health/service/web?passing").await.as_array().map(Vec::len), Some(1));

    let why = face.json("/v1/rutter/why/web?as=http").await;
    let of = |id: &str| {
        let instances = why["Instances"].as_array().expect("a list").iter();
        instances.clone().find(|one| one["ID"] == id).expect("all rows are explained")
    };
    assert_eq!(of("marathon:t1")["Verdicts"][0]["Served"], true);
    let cause = &of("mesos:t1")["Verdicts"][0]["Causes"][0];
    assert_eq!(cause["Name"], "same_task");
    assert_eq!(cause["Text"], "source/marathon/main lists the same task: marathon:t1");

    face.catalog.write(vec![check(Status::Critical)]);
    assert_eq!(face.json("/v1/health/service/web?passing").await.as_array().map(Vec::len), Some(0));
    let all = face.json("/v1/health/service/web").await;
    let failed = &all[0]["Checks"][0];
    assert_eq!(failed["Status"], "critical", "clients see why it is not passing");
    assert_eq!(failed["ServiceID"], all[0]["Service"]["ID"], "and which instance it belongs to");

    face.catalog.write(vec![Command::RemoveInstance("n7".into(), "marathon:t1".into())]);
    assert_eq!(listed(&face).await, ["mesos:t1"]);
}
