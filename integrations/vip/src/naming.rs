//! The directory zones of DC/OS: `redis.marathon.l4lb.thisdcos.directory` and its neighbours.
//!
//! | zone | names |
//! |---|---|
//! | `l4lb`, `dclb` | the addresses of named virtual IPs |
//! | `dcos` | `TASK.FRAMEWORK.agentip`, `.containerip` and `.autoip`; `leader`, `master` |
//! | `mesos` | those of Mesos-DNS |
//! | `thisnode` | the address of this node |
//!
//! Each is below `thisdcos.directory`, `thisdcos.global` and `CLUSTER.dcos.directory`.
//!
//! Source: dcos-net, `dcos_dns_mesos` and `dcos_l4lb_lashup_vip_listener`.

use catalog::View;
use catalog::assessment::{Treatment, policy};
use catalog::vip::Range;
use catalog::why::{Cause, Family};
use dns::Soa;
use dns::{Apex, BadDomain};
use dns::{Entry, Lookup, ResponseRules, RowInput, Rows, Scheme, Served, Subject, Ttl};
use dnswire::Name;
use mesos::MesosDns;
use model::vip::Host;
use model::{AddressSource, Folded, Instance, LabelRules, Mesos, MesosTask, PortPlace, Tenant};
use std::net::IpAddr;
use std::sync::Arc;

/// The TTL of all records, in seconds.
const TTL: u32 = 5;

const SOA: Soa = Soa { refresh: 60, retry: 180, expire: 86_400, min_ttl: 1 };

/// The settings of the directory zones.
#[derive(Debug, Clone)]
pub struct Directory {
    /// The ranges in which this node serves virtual IPs.
    pub ranges: Vec<Range>,
    /// The id of the cluster in names below `dcos.directory`; empty for no such names.
    pub cluster_id: String,
    /// The address of this node.
    pub address: IpAddr,
}

/// What the names of a zone stand for.
#[derive(Debug, PartialEq)]
enum Content {
    Vips(Vec<Range>),
    Tasks,
    /// Fixed names, which are the whole keys.
    Fixed(Vec<(String, IpAddr)>),
}

#[derive(Debug, PartialEq)]
struct Names {
    apexes: Vec<Apex>,
    content: Content,
}

impl Directory {
    /// The naming schemes, to add to [`Config::schemes`](dns::Config::schemes).
    pub fn schemes(self) -> Result<Vec<Arc<dyn Scheme>>, BadDomain> {
        let mut parents = vec!["thisdcos.directory".to_owned(), "thisdcos.global".to_owned()];
        if !self.cluster_id.is_empty() {
            parents.push(format!("{}.dcos.directory", self.cluster_id.to_ascii_lowercase()));
        }
        let below = |zone: &str| Vec::from_iter(parents.iter().map(|it| format!("{zone}.{it}")));
        let apexes = |domains: Vec<String>| -> Result<Vec<Apex>, BadDomain> {
            let apex = |domain| {
                Apex::new(domain, SOA)?.with_server("ns.spartan", "support.mesosphere.com", &[])
            };
            domains.iter().map(String::as_str).map(apex).collect()
        };
        let mut fixed = Vec::from_iter(below("thisnode").into_iter().map(|it| (it, self.address)));
        fixed.push(("ns.spartan".to_owned(), self.address));
        fixed.push(("ready.spartan".to_owned(), [127, 0, 0, 1].into()));
        let domains = parents.iter().cloned().chain(["spartan".to_owned()]).collect();
        let mesos =
            MesosDns { domain: format!("mesos.{}", parents[0]), ttl: TTL, ..MesosDns::default() };
        let vips = apexes([below("l4lb"), below("dclb")].concat())?;
        Ok(vec![
            Arc::new(Names { apexes: vips, content: Content::Vips(self.ranges) }),
            Arc::new(Names { apexes: apexes(below("dcos"))?, content: Content::Tasks }),
            Arc::new(Names { apexes: apexes(domains)?, content: Content::Fixed(fixed) }),
            mesos.copy(apexes(below("mesos"))?),
        ])
    }
}

impl Scheme for Names {
    fn zones(&self, _: &View) -> Vec<Apex> {
        self.apexes.clone()
    }

    fn look_up<'n>(&self, name: &'n Name, before: usize, _: u16) -> Lookup<'n> {
        let is_whole = matches!(self.content, Content::Fixed(_));
        Lookup::rows(name.joined(0, if is_whole { name.labels() } else { before }))
    }

    fn rows(&self, of: Subject<'_>, rows: &mut Rows<'_>) {
        match (&self.content, of) {
            (Content::Vips(ranges), Subject::Instance(node, instance)) => {
                vip_rows(ranges, node, instance, rows);
            }
            (Content::Tasks, Subject::Instance(_, instance)) => task_rows(instance, rows),
            (Content::Fixed(names), Subject::Catalog(_)) => {
                names
                    .iter()
                    .for_each(|(name, ip)| rows.put(Folded::new(name), |_| Entry::address(*ip)));
            }
            _ => {}
        }
    }

    fn has_same_rows_as(&self, previous: &dyn Scheme) -> bool {
        previous.downcast() == Some(self)
    }

    fn ttl(&self, _: &View, _: &Folded) -> Ttl {
        TTL.into()
    }

    fn response_rules(&self) -> ResponseRules {
        ResponseRules { sets_tc: Some(true), limits_small: false, ..ResponseRules::CONSUL }
    }

    fn has_addresses_of_instances(&self) -> bool {
        !matches!(self.content, Content::Vips(_))
    }
}

/// A name has an address of each family in which it has an endpoint, also one that gets no new connections.
fn vip_rows(ranges: &[Range], node: &model::Node, instance: &Instance, rows: &mut Rows<'_>) {
    for (key, port) in instance.vips().into_iter().filter_map(|one| one.read.ok()) {
        let Host::Name(name) = key.host else { continue };
        rows.put(Folded::new(&name), |input| {
            let endpoints = crate::endpoints::addresses(node, instance, port);
            let is_used =
                |range: &&Range| endpoints.iter().any(|at| at.is_ipv4() == range.first().is_ipv4());
            let address = |range: &Range| input.view.vip_address(Tenant::DEFAULT, *range, &name);
            let own: Vec<IpAddr> = ranges.iter().filter(is_used).filter_map(address).collect();
            let served = vip_name_served(input, instance);
            match own.is_empty() {
                true => Entry::missing(Cause::Address(Family::Any)).served(served),
                false => Entry::addresses(&own).served(served),
            }
        });
    }
}

fn vip_name_served(input: &RowInput<'_>, instance: &Instance) -> Served {
    if input.cause().is_none() {
        return Served::Always;
    }

    match policy::VIRTUAL_IP.treat(input.view.assess(Tenant::DEFAULT, instance)) {
        Treatment::Serve | Treatment::LastResort | Treatment::Drain => Served::Always,
        Treatment::Omit => Served::Healthy,
    }
}

fn task_rows(instance: &Instance, rows: &mut Rows<'_>) {
    let mut put = |name: &str, addresses: &[IpAddr]| {
        for ip in addresses {
            rows.put(Folded::new(name), |input| {
                Entry::address(*ip).served(input.served_by(policy::TASK_NAMES))
            });
        }
    };
    match instance.mesos.as_deref() {
        Some(Mesos::Task(task)) => {
            let name =
                if task.discovery_name.is_empty() { &task.name } else { &task.discovery_name };
            let [name, framework] = [name, &task.framework].map(|it| LabelRules::Rfc1123.cut(it));
            let agent = &task.host_addresses[..task.host_addresses.len().min(1)];
            let own = task.addresses.iter().filter(|it| it.from == AddressSource::NetworkInfo);
            let own: Vec<IpAddr> = own.map(|it| it.ip).collect();
            let auto = if own.is_empty() || has_host_port(task) { agent } else { &own };
            for (kind, addresses) in [("agentip", agent), ("containerip", &own), ("autoip", auto)] {
                put(&format!("{name}.{framework}.{kind}"), addresses);
            }
        }
        Some(Mesos::Master(master)) => {
            put("master", &master.addresses);
            put("leader", if master.is_leader { &master.addresses } else { &[] });
        }
        _ => {}
    }
}

fn has_host_port(task: &MesosTask) -> bool {
    !task.host_ports.is_empty() || task.ports.iter().any(|it| task.place(it) == PortPlace::Agent)
}
