//! From the catalog to exports.

use super::*;
use crate::sink::settings::KEYS;
use catalog::{Acl, Command};
use doubles::FakeCatalog;
use gocompat::settings::Settings;
use model::{Instance, Node};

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
fn a_wrong_block_is_refused_with_its_key() {
    for key in ["type", "namespace", "prefix", "filter"] {
        let wrong = read(&format!("{key} = \"1_ ==\"")).1;
        assert!(wrong.len() == 1 && wrong[0].starts_with(key), "{wrong:?}");
    }
}
