//! Two sources list a task: lists of its service contain it once.

use crate::support::{TestServer, start};
use catalog::Command;
use model::{App, Check, DefinedApp, Instance, Mesos, MesosTask, Node, Owner, Status};
use serde_json::{Value, json};
use std::sync::Arc;

fn task(id: &str) -> Command {
    let facts = MesosTask { id: "web.t1".into(), ..MesosTask::default() };
    let mut instance =
        Instance { node: "n7".into(), id: id.into(), service: "web".into(), ..Instance::default() };
    instance.mesos = Some(Arc::new(Mesos::Task(Box::new(facts))));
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
    assert_eq!(why["Instances"].as_array().map(Vec::len), Some(1));
    assert_eq!(why["Instances"][0]["ID"], "marathon:t1");
    assert_eq!(why["Instances"][0]["Verdicts"][0]["Served"], true);
    assert_eq!(face.json("/v1/catalog/node/n7").await["Services"].as_object().unwrap().len(), 1);

    face.catalog.write(vec![check(Status::Critical)]);
    assert_eq!(face.json("/v1/health/service/web?passing").await.as_array().map(Vec::len), Some(0));
    let all = face.json("/v1/health/service/web").await;
    let failed = &all[0]["Checks"][0];
    assert_eq!(failed["Status"], "critical", "clients see why it is not passing");
    assert_eq!(failed["ServiceID"], all[0]["Service"]["ID"], "and which instance it belongs to");

    face.catalog.write(vec![Command::RemoveInstance("n7".into(), "marathon:t1".into())]);
    assert_eq!(listed(&face).await, ["mesos:t1"]);
}

#[tokio::test]
async fn clients_see_a_critical_check_until_marathon_confirms_a_task() {
    let face = start();
    let node = Node { name: "n7".into(), address: "10.0.0.7".into(), ..Node::default() };
    let [marathon, mesos] = ["marathon", "mesos"].map(|kind| Owner::source(kind, "main"));
    face.catalog.write(vec![Command::PutNode(node)]);
    face.catalog.write_as(mesos, vec![task("mesos:t1")]);
    let before = face.get("/v1/health/service/web?passing").await.index();

    let app = Arc::new(App { id: "/web".into(), ..App::default() });
    let app = DefinedApp { app, service: "web".into(), ..DefinedApp::default() };
    face.catalog.write_as(marathon.clone(), vec![Command::PutApp(Box::new(app))]);

    let path = format!("/v1/health/service/web?passing&index={before}&wait=60s");
    assert_eq!(face.json(&path).await, json!([]));

    let check = &face.json("/v1/health/service/web").await[0]["Checks"][0];
    assert_eq!(check["CheckID"], "mesos:t1:unconfirmed");
    assert_eq!(check["ServiceID"], "mesos:t1");
    assert_eq!(check["Status"], "critical");

    let counts = async || {
        let trend = face.json("/v1/rutter/trend?service=web").await;
        trend["Rows"].as_array().and_then(|rows| rows.last()).expect("a point")[2].clone()
    };
    assert_eq!(counts().await, json!([0, 0, 1]));

    face.catalog.write_as(marathon, vec![task("marathon:t1")]);
    assert_eq!(face.json(&path).await[0]["Service"]["ID"], "marathon:t1");
    assert_eq!(counts().await, json!([1, 0, 0]));
}
