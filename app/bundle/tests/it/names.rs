//! The naming schemes of the integrations.

use dns::Scheme;
use std::sync::Arc;

/// That of Mesos-DNS with this quirk; `true` for none.
pub fn mesos(quirk: &str) -> Arc<dyn Scheme> {
    let compat = mesos::Compat::parse((quirk != "true").then_some(quirk)).expect("a quirk");
    let listeners = vec![[127, 0, 0, 1].into()];
    mesos::MesosDns { listeners, compat, ..Default::default() }.scheme().expect("a domain")
}

/// Those of Cloud Map, with one VPC.
pub fn cloud_map() -> Vec<Arc<dyn Scheme>> {
    let settings = aws::CloudMapDns {
        vpcs: [("vpc-a".to_owned(), vec!["127.0.1.0/24".parse().expect("a network")])].into(),
        listeners: vec![[10, 0, 0, 53].into()],
        api_hosts: ["localhost", "n1.node.consul", "api.elsewhere.test"].map(str::to_owned).into(),
        api_addresses: vec![[10, 0, 0, 85].into()],
        ..Default::default()
    };
    settings.schemes().expect("valid names").into()
}

#[test]
fn no_namespace_takes_a_name_from_another_zone() {
    harness::dns::dialogue::run("zones", |_| [vec![mesos("true")], cloud_map()].concat());
}
