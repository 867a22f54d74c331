//! From the catalog to exports.

use super::*;
use crate::sink::settings::KEYS;
use catalog::{Acl, Command};
use doubles::FakeCatalog;
use gocompat::settings::Settings;
use model::{Check, Instance, Node, Phase};

fn read(block: &str) -> (Config, Vec<String>) {
    Config::read(&Settings::read("sink", gocompat::hcl::parse(block).unwrap(), KEYS).unwrap())
}

fn put(service: &str, address: &str, port: i64) -> Command {
    let id = format!("{service}-{address}").as_str().into();
    Command::PutInstance(Box::new(Instance {
        node: "n1".into(),
        id,
        service: service.into(),
        address: address.into(),
        port,
        ..Instance::default()
    }))
}

#[test]
fn what_kubernetes_would_refuse_is_left_out_and_reported() {
    let catalog = FakeCatalog::new(Acl::Off);
    let pods = [Owner::source("kubernetes", "own")];
    let node =
        Command::PutNode(Node { name: "n1".into(), address: "10.0.0.1".into(), ..Node::default() });
    catalog.write(vec![
        node,
        put("Web", "", 80),
        put("Web", "127.0.0.1", 80),
        put("consul", "", 8300),
        put("a_b", "", 80),
    ]);
    catalog.write(vec![put("db", "db.example", 1), put("job", "", 0), put("7up", "fd00::1", 7)]);
    catalog
        .write_as(pods[0].clone(), vec![put("web", "10.9.0.1", 80), put("pods", "10.9.0.2", 80)]);
    let cases: [(&str, &str, usize); 6] = [
        ("", "db[] job[] web[10.0.0.1]", 5),
        ("prefix = \"C-\"", "c-7up[fd00::1] c-db[] c-job[] c-web[10.0.0.1]", 4),
        ("type = \"headless\" services = [\"JOB\", \"later\"]", "job[10.0.0.1] later[]", 0),
        ("type = \"ExternalName\"", "db[] job[] web[]", 2),
        ("filter = \"Service.Port == 80\"", "web[10.0.0.1]", 2),
        ("services = [\"consul\"]", "consul[10.0.0.1]", 0),
    ];
    for (block, expected, diagnostics) in cases {
        let mut selection = Selection::default();
        selection.update(
            &catalog.access().reader.view(),
            &Rules { config: &read(block).0, datacenter: "dc1", skipped: &pods },
        );
        let show = |(name, it): (&String, &Arc<Export>)| {
            format!("{name}{:?}", Vec::from_iter(it.endpoints.values().flat_map(BTreeMap::keys)))
        };
        let shown = Vec::from_iter(selection.exports.iter().map(show)).join(" ");
        assert_eq!(
            (shown.as_str(), selection.diagnostics().count()),
            (expected, diagnostics),
            "{block}"
        );
    }
}

#[test]
fn only_an_instance_that_is_merely_being_killed_is_a_last_resort() {
    for (phase, critical_check, expected) in [
        (Phase::Running, None, Readiness::Ready),
        (Phase::Running, Some("disk"), Readiness::NotReady),
        (Phase::Running, Some("_drain:web"), Readiness::Draining),
        (Phase::Killing, None, Readiness::LastResort),
        (Phase::Killing, Some("disk"), Readiness::Draining),
        (Phase::Killing, Some("_service_maintenance:web"), Readiness::Draining),
    ] {
        let node = Node { name: "n1".into(), ..Node::default() };
        let mut web = Instance {
            node: "n1".into(),
            id: "web".into(),
            service: "web".into(),
            ..Instance::default()
        };
        web.phase = phase;

        let catalog = FakeCatalog::new(Acl::Off);
        catalog.write(vec![Command::PutNode(node), Command::PutInstance(Box::new(web.clone()))]);
        if let Some(id) = critical_check {
            let check = Check {
                node: "n1".into(),
                id: id.into(),
                instance: "web".into(),
                ..Check::default()
            };
            catalog.write(vec![Command::PutCheck(Box::new(check))]);
        }

        let assessment = catalog.access().reader.view().assess(Tenant::DEFAULT, &web);
        assert_eq!(Readiness::of(assessment), expected, "{phase:?}, {critical_check:?}");
    }
}

#[test]
fn a_wrong_block_is_refused_with_its_key() {
    for key in ["type", "namespace", "prefix", "filter"] {
        let wrong = read(&format!("{key} = \"1_ ==\"")).1;
        assert!(wrong.len() == 1 && wrong[0].starts_with(key), "{wrong:?}");
    }
}
