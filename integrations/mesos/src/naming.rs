//! The names of Mesos-DNS: `redis.marathon.mesos`, `_redis._tcp.marathon.mesos`, `leader.mesos`.
//!
//! The key of a row is the name below the zone, so a look-up is one slice of the name. `records` has the names of
//! tasks, frameworks, agents and masters, `label` makes their parts, `settings` says where we differ from
//! Mesos-DNS, and how to have its behaviour back.
//!
//! Source: Mesos-DNS, "Service naming" and its configuration parameters.

mod label;
mod records;
mod settings;

pub use settings::{Compat, IpSource, MesosDns, Quirk, UnknownQuirk};

use catalog::assessment::policy;
use catalog::why::{Cause, Family};
use catalog::{Health, View};
use dns::{Apex, BadDomain};
use dns::{
    Entry, Listed, Lookup, ResponseRules, RowInput, Rows, Scheme, Served, Srv, Subject, Ttl,
};
use dnswire::Name;
use model::{Folded, Mesos};
use records::{Data, Record, records};
use rutter_core::RecordData;
use std::net::IpAddr;
use std::sync::Arc;

/// The naming scheme with its settings.
#[derive(Debug, PartialEq)]
struct Names {
    settings: MesosDns,
    apex: Apex,
    /// Further zones with the same names.
    aliases: Vec<Apex>,
    /// The priority in SRV records.
    priority: u16,
}

impl MesosDns {
    /// The naming scheme, to add to [`Config::schemes`](dns::Config::schemes).
    pub fn scheme(mut self) -> Result<Arc<dyn Scheme>, BadDomain> {
        self.domain = self.domain.trim_end_matches('.').to_ascii_lowercase();
        let mailbox = self.soa_rname.replacen('@', ".", 1);
        let apex = Apex::new(&self.domain, self.soa())?;
        let apex = apex.with_server(&self.soa_mname, &mailbox, &self.listeners)?;
        Ok(Arc::new(Names { settings: self, apex, aliases: Vec::new(), priority: 0 }))
    }

    /// The copy of the zone that DC/OS has, under at least one apex.
    pub fn copy(self, mut aliases: Vec<Apex>) -> Arc<dyn Scheme> {
        aliases.sort_by_key(Apex::wire_length);
        let apex = aliases.pop().expect("there is an apex");
        Arc::new(Names { settings: self, apex, aliases, priority: 1 })
    }
}

impl Scheme for Names {
    fn zones(&self, _: &View) -> Vec<Apex> {
        [&self.apex].into_iter().chain(&self.aliases).cloned().collect()
    }

    fn look_up<'n>(&self, name: &'n Name, before: usize, _: u16) -> Lookup<'n> {
        let below = name.joined(0, before);
        if self.apex.is_server(below) { Lookup::NameServer } else { Lookup::rows(below) }
    }

    fn rows(&self, of: Subject<'_>, rows: &mut Rows<'_>) {
        let Some(records) = self.records(of) else { return };
        for record in records.iter().filter(|record| self.is_queryable(record)) {
            rows.put(Folded::new(&record.owner), |input| {
                let served = self.served(input, record);
                self.entry(of, &record.data).served(served)
            });
        }
    }

    fn list(&self, of: Subject<'_>, input: &RowInput<'_>) -> Option<Vec<Listed>> {
        let Some(records) = self.records(of) else { return Some(Vec::new()) };
        let listed = |record: Record| {
            let data = match &record.data {
                Data::Nothing => return None,
                Data::Address(ip) => RecordData::Address(*ip),
                Data::Service { port, target, .. } => RecordData::Service {
                    priority: self.priority,
                    weight: self.settings.srv_weight,
                    port: *port,
                    target: self.absolute(target),
                },
            };
            let served = self.served(input, &record);
            Some(Listed { name: self.absolute(&record.owner), data, served })
        };
        Some(records.into_iter().filter_map(listed).collect())
    }

    fn has_same_rows_as(&self, previous: &dyn Scheme) -> bool {
        previous.downcast() == Some(self)
    }

    fn ttl(&self, _: &View, _: &Folded) -> Ttl {
        self.settings.ttl.into()
    }

    fn response_rules(&self) -> ResponseRules {
        let keeps = |quirk| self.settings.keeps(quirk);
        ResponseRules {
            recursion_available: Some(self.settings.recurse_on),
            sets_tc: Some(self.settings.set_truncate_bit),
            limits_small: false,
            udp_size: self.settings.udp_size.clamp(512, 4096),
            answers_edns: !keeps(Quirk::Edns),
            skips_asterisks: true,
            needs_rows: true,
            has_parents: !keeps(Quirk::Misses),
            srv_misses_are_empty: keeps(Quirk::Misses),
            apex_in_authority: keeps(Quirk::Authority),
        }
    }
}

impl Names {
    /// The records of an instance of a Mesos cluster; `None` for any other subject.
    fn records(&self, of: Subject<'_>) -> Option<Vec<Record>> {
        let Subject::Instance(_, instance) = of else { return None };
        Some(records(&self.settings, instance.mesos.as_deref()?))
    }

    /// Whether DNS can return the record. Queries are compared in lower case, so Mesos-DNS never finds names
    /// with capital letters.
    fn is_queryable(&self, record: &Record) -> bool {
        let is_target = match &record.data {
            Data::Nothing | Data::Address(_) => true,
            Data::Service { target, .. } => self.apex.has_room_for(target),
        };
        let has_capitals = record.owner.bytes().any(|byte| byte.is_ascii_uppercase());
        is_target && !has_capitals && self.apex.has_room_for(&record.owner)
    }

    fn entry<'e>(&self, of: Subject<'_>, data: &Data) -> Entry<'e> {
        match data {
            Data::Nothing => Entry::missing(without_address(of)),
            Data::Address(ip) => Entry::address(*ip),
            Data::Service { port, target, addresses } => {
                let target = self.apex.below(target).expect("`is_queryable` has checked it");
                let priority = self.priority;
                let weight = self.settings.srv_weight;
                Entry::service(&Srv { priority, weight, port: *port, target }, addresses)
            }
        }
    }

    /// When a record is served. Tasks that do not run have none, but `rutter why` lists them.
    fn served(&self, input: &RowInput<'_>, record: &Record) -> Served {
        if !record.is_shared || self.settings.keeps(Quirk::Health) {
            return input.served_by(policy::TASK_NAMES);
        }

        // A warning can be the cause only with `only_passing`.
        let cause = input.cause().and_then(Cause::check);
        if cause.is_some_and(|check| Health::of(check) == Health::Warning) {
            return input.served_by(policy::MESOS_DNS_ONLY_PASSING);
        }

        input.served_by(policy::MESOS_DNS)
    }

    /// The absolute name, with the last dot.
    fn absolute(&self, below: &str) -> String {
        format!("{below}.{}.", self.settings.domain)
    }
}

/// Why an instance has no address.
fn without_address(of: Subject<'_>) -> Cause {
    let Subject::Instance(node, instance) = of else { return Cause::Address(Family::Any) };
    let addresses = match instance.mesos.as_deref() {
        Some(Mesos::Task(task)) => &task.host_addresses[..],
        Some(Mesos::Framework(framework)) => &framework.addresses,
        Some(Mesos::Agent(agent)) => &agent.addresses,
        Some(Mesos::Master(master)) => &master.addresses,
        None => &[],
    };
    let is_host_name = !node.address.is_empty() && node.address.parse::<IpAddr>().is_err();
    match addresses.is_empty() && is_host_name {
        true => Cause::NodeAddress(node.address.as_str().into()),
        false => Cause::Address(Family::Any),
    }
}
