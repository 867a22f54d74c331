//! Explains a response: runs the query through the code that answers packets, and each instance through the
//! code that encodes its rows.

mod failover;
mod near;
mod rows;

use crate::answer::{self, Channel, Context, Detour, Reply, Why};
use crate::direct;
use crate::encoded::{CONSUL, Chunk, Draft, EncodedView, Encoder, Part, QueryRequest, port_of};
use crate::listing::parse;
use crate::live::Live;
use crate::naming::{Lookup, Selection};
use crate::options::Options;
use crate::pick::{RecordChoice, Scratch};
use crate::recurse::Hosts;
use crate::zone::{Viewer, ZoneMatch};
use catalog::why::{Cause, Causes, Family};
use catalog::{InstanceKey, Offer, View};
use dnswire::{Name, Question, rtype};
use model::{Folded, Instance, InstanceId, NodeName, Row, Text};
use rows::RowSource;
use rutter_core::Absence;
use rutter_core::{
    BoxFuture, CatalogReader, EntryPoints, HostedAnswer, HostedQuestion, Meaning, NameAnswer,
    NameQuestion, Names, Presence, ZoneRecord,
};
use std::borrow::Cow;
use std::cell::{Cell, LazyCell};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

impl Names for Live {
    fn of_datacenter(&self, name: &str) -> Option<Arc<dyn Names>> {
        let name = name.to_lowercase();
        let table = self.table.of_datacenter(&name);
        Some(Arc::new(Live { table, elsewhere: Some(name), ..self.clone() }))
    }

    fn datacenter_of(&self, name: &str) -> Option<String> {
        let name = parse(name)?;
        let encoded = self.table.load();
        let ZoneMatch::Inside(zone, before) = encoded.zones.find_for(&name, &Viewer::Operator)
        else {
            return None;
        };
        let (Lookup::Rows { datacenter, .. }
        | Lookup::Node { datacenter, .. }
        | Lookup::Query { datacenter, .. }) = zone.look_up(&name, before, rtype::SRV)
        else {
            return None;
        };
        if zone.number != CONSUL {
            return None;
        }

        let options = self.settings.load();
        let named = datacenter.unwrap_or(&options.datacenter);
        let is_known = *named == *options.datacenter
            || options.others.iter().any(|other| other.name.as_bytes() == named);
        is_known.then(|| String::from_utf8_lossy(named).into_owned())
    }

    fn fetch_failover<'a>(
        &'a self,
        home: &'a dyn CatalogReader,
        name: &'a str,
    ) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            if let Some(Meaning::Query(name)) = self.meaning(name, rtype::SRV) {
                self.run_failover(home, &QueryRequest { name, client: None, edns: None }).await;
            }
        })
    }

    fn resolves(&self, host: &str) -> bool {
        let Some(name) = parse(host) else { return false };
        let encoded = self.table.load();
        let is_foreign =
            matches!(encoded.zones.find_for(&name, &Viewer::Operator), ZoneMatch::Foreign);

        !is_foreign || self.settings.load().routes.has_recursors_for(&name)
    }

    fn marks_truncation(&self) -> bool {
        self.settings.load().sets_tc
    }

    fn refuses_names_on_port_53(&self) -> bool {
        let is_on_port_53 = self.own.iter().any(|address| address.port() == 53);
        is_on_port_53 && !self.settings.load().routes.has_recursors_for_all()
    }

    fn local_address(&self) -> Option<SocketAddr> {
        let addresses = self.own.iter().map(|address| match address.ip() {
            IpAddr::V4(Ipv4Addr::UNSPECIFIED) => (Ipv4Addr::LOCALHOST, address.port()).into(),
            IpAddr::V6(Ipv6Addr::UNSPECIFIED) => (Ipv6Addr::LOCALHOST, address.port()).into(),
            _ => *address,
        });

        // Loopback comes first, because it works whatever happens to the network.
        addresses.min_by_key(|address: &SocketAddr| !address.ip().is_loopback())
    }

    fn zones_for(&self, client: IpAddr) -> Vec<String> {
        let domain = self.settings.load().domain.domain().into_owned();

        let mut zones = self.table.load().zones.names_for(&Viewer::Client(Some(client)));
        zones.sort_by_key(|zone| *zone != domain);
        zones
    }

    fn zones_settled(&self) -> BoxFuture<'_, ()> {
        const LIMIT: std::time::Duration = std::time::Duration::from_secs(3);

        Box::pin(async move {
            let mut is_settled = self.settings.zones_settled.subscribe();
            let _else_as_known = tokio::time::timeout(LIMIT, is_settled.wait_for(|it| *it)).await;
        })
    }

    fn of_service(&self, service: &str, tag: Option<&str>) -> Option<String> {
        let domain = self.domain();
        let tagged = tag.map_or(String::new(), |tag| format!("{tag}."));
        let name = format!("{tagged}{service}.service.{domain}");
        let meant = Meaning::Service {
            service: service.to_lowercase(),
            tag: tag.unwrap_or_default().to_lowercase(),
            datacenter: self.elsewhere.clone(),
        };
        (self.meaning(&name, rtype::SRV)? == meant).then_some(name)
    }

    fn add_entry_points(&self, view: &View, offers: &[Offer<'_>], found: &mut EntryPoints) {
        self.table.encoder().add_entry_points(view, offers, self.elsewhere.as_deref(), found);
    }

    fn of_node(&self, node: &str) -> Option<String> {
        let name = format!("{node}.node.{}", self.domain());
        let meant = Meaning::Node { node: node.to_lowercase(), datacenter: self.elsewhere.clone() };
        (self.meaning(&name, rtype::ANY)? == meant).then_some(name)
    }

    fn meaning(&self, name: &str, qtype: u16) -> Option<Meaning> {
        let encoded = self.table.load();
        let text = name;
        let name = parse(text)?;
        let (zone, before) = match encoded.zones.find_for(&name, &Viewer::Operator) {
            ZoneMatch::Inside(zone, before) => (zone, before),
            ZoneMatch::Reverse { .. } => return Some(Meaning::Reverse),
            // `web` is a service, and `web@n1` one on a node; a name with a dot may also be a domain name.
            ZoneMatch::Foreign if self.settings.load().recurses && is_domain(text) => {
                return Some(Meaning::Other);
            }
            ZoneMatch::Foreign => return None,
        };
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).to_lowercase();
        Some(match zone.look_up(&name, before, qtype) {
            // Keys of other schemes are not services of the catalog.
            Lookup::Rows { key, tag, datacenter } if zone.number == CONSUL => Meaning::Service {
                service: text(key),
                tag: text(tag),
                datacenter: datacenter.map(text),
            },
            Lookup::Node { node, datacenter } => {
                Meaning::Node { node: text(node), datacenter: datacenter.map(text) }
            }
            Lookup::Query { query, .. } => Meaning::Query(text(query)),
            _ => Meaning::Other,
        })
    }

    fn explain(&self, view: &View, asked: &NameQuestion<'_>) -> Option<NameAnswer> {
        let packet = packet(asked)?;
        let question = Question::parse(&packet).ok()?;
        let options = self.settings.load();
        let encoder = self.table.encoder();
        let stricter = asked.passing.then(|| encoder.only_passing());
        let encoder = stricter.as_ref().unwrap_or(&encoder);
        let current = Arc::clone(&self.table.load());
        let viewer = asked.client.map_or(Viewer::Operator, |client| Viewer::Client(Some(client)));
        let is_hidden = is_hidden_from(&viewer, &current, &question.name);
        let mut rewritten = None;
        let (scheme, lookup) = match current.zones.find_for(&question.name, &viewer) {
            ZoneMatch::Inside(zone, before) => {
                let name = (question.name.clone(), before);
                let (name, before) =
                    rewritten.insert(zone.rewritten(&question.name, before).unwrap_or(name));
                (zone.number, zone.look_up(name, *before, asked.qtype))
            }
            _ => (CONSUL, Lookup::NoSuchName),
        };
        let request = |query| query_request(query, asked, &question);
        let is_elsewhere = self.elsewhere.is_some();

        // The table shows neither the past nor stricter terms, and that of another datacenter may lag behind the view.
        let is_private = asked.passing || view.is_past() || is_elsewhere;
        let table = (!is_private).then_some(&*self.table);
        let rows =
            RowSource { view: Arc::new(view.clone()), encoder, table, not_cached: Cell::default() };

        let base = match lookup {
            Lookup::Query { query, .. } => rows.of_query(&request(query)).ok(),
            Lookup::Rows { key, .. } if is_private => Some(rows.of_key(scheme, key)),
            _ => is_private.then(|| encoder.empty(&rows.view)),
        };
        let base = base.as_ref().unwrap_or(&current);
        let obtain = |part: &Part| rows.with_part(part);

        let Composed { reply, out, encoded } =
            match compose(&options, base, &question, asked.tcp, &viewer, obtain) {
                Ok(composed) if is_hidden => {
                    return Some(hidden(code_name(composed.reply.rcode), None));
                }
                Ok(composed) => composed,
                Err(Forwarded) => {
                    let answer = forwarded(&options, &question);
                    return Some(if is_hidden { hidden("", answer.reason) } else { answer });
                }
            };
        let mut instances = match lookup {
            Lookup::Rows { key, tag, datacenter }
                if datacenter.map_or(!is_elsewhere, |named| *named == *encoded.datacenter)
                    && reply.why != Why::Empty(Absence::Unreachable) =>
            {
                let mut service = OfService::new(view, encoder, scheme, key, tag);
                service.fall_back_by_type(asked.qtype);
                service.instances(asked.qtype, asked.on)
            }
            Lookup::Query { query, .. } if reply.why != Why::Empty(Absence::NoSuchDatacenter) => {
                let request = request(query);
                let instances = of_query(view, encoder, &request, asked.qtype);
                match self.explain_failover(view, base, &request, &question, asked.tcp) {
                    Some(answer) => return Some(NameAnswer { instances, ..answer }),
                    None => instances,
                }
            }
            _ => Vec::new(),
        };

        let mut preference = None;
        if scheme == CONSUL && !instances.is_empty() {
            preference = near::preference(encoder, &encoded, &lookup, asked.qtype);
            near::omit_far(view, preference.as_ref(), &mut instances);
        }

        let answer = summary(reply, &out, encoded.may_hide);
        Some(NameAnswer { instances, preference, not_cached: rows.not_cached.take(), ..answer })
    }

    fn records(&self, view: &View, zone: &str) -> Option<Vec<ZoneRecord>> {
        self.records_in(view, zone)
    }

    fn presence(&self, view: &View, instance: &InstanceKey) -> Presence {
        self.presence_of(view, instance)
    }

    fn records_of(&self, name: &str) -> Vec<ZoneRecord> {
        self.records_at(name)
    }

    fn resolve<'a>(&'a self, question: HostedQuestion<'a>) -> BoxFuture<'a, Option<HostedAnswer>> {
        Box::pin(self.resolve_hosted(question))
    }
}

impl Live {
    /// The end of all names, with the label of another datacenter.
    fn domain(&self) -> String {
        let options = self.settings.load();
        let label = self.elsewhere.as_ref().map_or(String::new(), |name| format!("{name}."));
        Name::parse(&options.domain.wire).map_or(String::new(), |name| {
            format!("{label}{}.", String::from_utf8_lossy(name.joined(0, name.labels())))
        })
    }
}

/// Whether a name is in a private zone that this viewer does not see.
fn is_hidden_from(viewer: &Viewer, encoded: &EncodedView, name: &Name) -> bool {
    let is_in_a_zone = |viewer| !matches!(encoded.zones.find_for(name, viewer), ZoneMatch::Foreign);
    !is_in_a_zone(viewer) && is_in_a_zone(&Viewer::Operator)
}

/// The request for the prepared query with this name or id.
fn query_request(query: &[u8], asked: &NameQuestion<'_>, question: &Question<'_>) -> QueryRequest {
    let name = String::from_utf8_lossy(query).into_owned();
    QueryRequest { name, client: asked.client, edns: question.edns }
}

/// The query as a packet.
pub(crate) fn packet(asked: &NameQuestion<'_>) -> Option<Vec<u8>> {
    let edns = u8::from(asked.edns.is_some());
    let mut packet = vec![0, 0, 1, 0, 0, 1, 0, 0, 0, 0, 0, edns];
    let mut name = Vec::new();
    if !dnswire::to_wire(asked.name.as_bytes(), &mut name) {
        return None;
    }
    packet.extend(name);
    packet.extend(asked.qtype.to_be_bytes());
    packet.extend([0, 1]);
    if let Some(size) = asked.edns {
        packet.extend([0, 0, rtype::OPT as u8]);
        packet.extend(size.to_be_bytes());
        packet.extend([0; 6]);
    }
    Some(packet)
}

/// Whether a text looks like a domain name and not like a service or node.
fn is_domain(text: &str) -> bool {
    text.trim_end_matches('.').contains('.') && !text.contains('@')
}

/// Recursors answer the query.
struct Forwarded;

/// A response, and the rows that it was made from.
struct Composed<'e> {
    reply: Reply,
    out: Vec<u8>,
    encoded: Cow<'e, EncodedView>,
}

/// Makes the response; a SERVFAIL if rows would have to be obtained first. Host names that recursors would have to
/// resolve have no addresses in it.
fn compose<'e>(
    options: &Options,
    encoded: &'e EncodedView,
    question: &Question<'_>,
    tcp: bool,
    viewer: &Viewer,
    obtain: impl Fn(&Part) -> Option<Arc<EncodedView>>,
) -> Result<Composed<'e>, Forwarded> {
    let channel = if tcp { Channel::Tcp } else { Channel::Udp };
    let forwards = options.routes.find(&question.name).is_some();
    let hosts = Hosts::unresolved();
    let context = Context {
        options,
        encoded,
        channel,
        viewer,
        now: 0,
        age_s: 0,
        forwards,
        hosts: Some(&hosts),
    };
    let mut out = vec![0; 1 << 16];
    let mut scratch = Scratch::new();
    let (reply, encoded) = match direct::respond(context, question, &mut out, &mut scratch, obtain)
    {
        Ok((reply, Cow::Owned(completed))) => (reply, Cow::Owned(completed)),
        Ok((reply, Cow::Borrowed(_))) => (reply, Cow::Borrowed(encoded)),
        Err(Detour::Foreign) => return Err(Forwarded),
        Err(_) => {
            (answer::failure(context, question, &mut out, &mut scratch), Cow::Borrowed(encoded))
        }
    };

    out.truncate(reply.length);
    Ok(Composed { reply, out, encoded })
}

/// The explanation of a response, without its instances.
fn summary(reply: Reply, response: &[u8], may_hide: bool) -> NameAnswer {
    let absence = match reply.why {
        Why::Empty(absence) => Some(absence),
        _ => None,
    };
    NameAnswer {
        code: code_name(reply.rcode),
        records: usize::from(u16::from_be_bytes([response[6], response[7]])),
        reason: match reply.why {
            Why::Complete => None,
            Why::Empty(absence) => Some(absence.text_if(may_hide).to_owned()),
            why => Some(why.to_string()),
        },
        absence,
        instances: Vec::new(),
        preference: None,
        not_cached: None,
    }
}

/// The explanation for a name that recursors answer: their addresses, in order.
fn forwarded(options: &Options, question: &Question<'_>) -> NameAnswer {
    let recursors = options.routes.find(&question.name);
    let recursors = recursors.iter().flat_map(|route| route.addresses());
    let recursors: Vec<String> = recursors.map(|address| address.to_string()).collect();
    NameAnswer {
        code: "",
        records: 0,
        reason: Some(format!("forwarded to {}", recursors.join(", "))),
        absence: Some(Absence::Forwarded),
        instances: Vec::new(),
        preference: None,
        not_cached: None,
    }
}

/// The explanation for a name in a private zone that the client does not see.
fn hidden(code: &'static str, reason: Option<String>) -> NameAnswer {
    let absence = Some(Absence::PrivateZone);
    NameAnswer {
        code,
        records: 0,
        reason,
        absence,
        instances: Vec::new(),
        preference: None,
        not_cached: None,
    }
}

/// Every instance of a prepared query's service, with all reasons why the response does not have it.
fn of_query(
    view: &View,
    encoder: &Encoder,
    request: &QueryRequest,
    qtype: u16,
) -> Vec<(NodeName, InstanceId, Causes)> {
    let Ok(Ok(query)) = request.resolve(view) else { return Vec::new() };
    let Ok(result) = encoder.execute(&query, request) else { return Vec::new() };
    let choice = RecordChoice::of(qtype, CONSUL);
    let rows = |offer, health| encoder.rows_of(view, offer, Ok(health));
    let has_addresses = LazyCell::new(|| {
        let mut served = result.served.iter();
        served.any(|(offer, health)| {
            Chunk::new(rows(*offer, *health)).matching(RecordChoice::Ip) != 0
        })
    });
    let served = result.served.iter().map(|(offer, health)| {
        let mut causes = Causes::default();
        let cause = cause_of_records(rows(*offer, *health), choice, qtype, || *has_addresses);
        cause.into_iter().for_each(|cause| causes.push(cause));
        (*offer, causes)
    });
    let mut all: Vec<_> = served.chain(result.withheld.iter().cloned()).collect();
    all.sort_by_cached_key(|(of, _)| (of.instance.node.fold(), of.instance.id.fold()));
    let named =
        |(of, causes): (Offer<'_>, _)| (of.node.name.clone(), of.instance.id.clone(), causes);
    all.into_iter().map(named).collect()
}

/// The queried instances of a service.
struct OfService<'v> {
    view: &'v View,
    encoder: &'v Encoder,
    scheme: usize,
    /// Its key in the scheme.
    key: String,
    tag: &'v [u8],
    /// The queried port, if any instance has it; otherwise `PORT.port` is a tag.
    port: Option<Folded>,
    /// Whether the response contains the fallback, because no instance is healthy.
    uses_fallback: bool,
}

impl<'v> OfService<'v> {
    fn new(view: &'v View, encoder: &'v Encoder, scheme: usize, key: &[u8], tag: &'v [u8]) -> Self {
        let key = String::from_utf8_lossy(key).into_owned();
        let port = port_of(tag).map(|name| Folded::new(&String::from_utf8_lossy(name)));
        let mut service =
            OfService { view, encoder, scheme, key, tag, port: None, uses_fallback: false };
        service.port = port.filter(|port| {
            let mut all = service.drafts(None);
            all.any(|(_, drafts)| drafts.iter().any(|draft| draft.ports.contains_key(port)))
        });
        // Consul's scheme has no fallback.
        service.uses_fallback = scheme != CONSUL && !service.has_served(|_| true);
        service
    }

    /// Uses the fallback if the key has a routing policy, and only unhealthy instances have records of this type.
    fn fall_back_by_type(&mut self, qtype: u16) {
        let has_policy =
            self.encoder.selection(self.view, self.scheme, &self.key) != Selection::All;
        if !has_policy || self.uses_fallback {
            return;
        }
        let choice = self.choice(qtype);
        let has =
            |chunk: &Chunk| chunk.matching(choice) != 0 || choice.may_be_alias() && chunk.host != 0;
        if !self.has_served(has) {
            self.uses_fallback = true;
            self.uses_fallback = self.has_served(has);
        }
    }

    /// The service's instances, perhaps only those on one node, with their rows.
    fn drafts(&self, on: Option<&str>) -> impl Iterator<Item = (&'v Row<Instance>, Vec<Draft>)> {
        let row = |mut draft: Draft| match draft.take_fallback() {
            Some(fallback) if self.uses_fallback => fallback,
            _ => draft,
        };
        let all = self.encoder.drafts(self.view, self.scheme, &self.key, on);
        all.map(move |(instance, drafts)| (instance, drafts.into_iter().map(row).collect()))
    }

    /// Whether a served row that has the queried port or tag meets a condition.
    fn has_served(&self, is_such: impl Fn(&Chunk) -> bool) -> bool {
        let mut all = self.drafts(None).flat_map(|(_, drafts)| drafts);
        all.any(|draft| {
            draft.is_served && self.is_meant(&draft) && is_such(&Chunk::new(vec![draft]))
        })
    }

    /// The records that the response has. In zones other than Consul's a name has addresses or SRV records, and ANY
    /// returns what it has.
    fn choice(&self, qtype: u16) -> RecordChoice {
        let has = |choice: RecordChoice| self.has_served(|chunk| chunk.matching(choice) != 0);
        match RecordChoice::of(qtype, self.scheme) {
            RecordChoice::Ip
                if self.scheme != CONSUL && !has(RecordChoice::Ip) && has(RecordChoice::Srv) =>
            {
                RecordChoice::Srv
            }
            choice => choice,
        }
    }

    /// Every instance, perhaps only those on one node, with all reasons why the response does not have it.
    fn instances(&self, qtype: u16, on: Option<&str>) -> Vec<(NodeName, InstanceId, Causes)> {
        let choice = self.choice(qtype);
        let has_addresses =
            LazyCell::new(|| self.has_served(|chunk| chunk.matching(RecordChoice::Ip) != 0));
        let judge = self.encoder.judge(self.view);
        let mut judged = Vec::new();
        let mut explained = 0;
        for (instance, rows) in self.drafts(on) {
            let mut causes = judge.causes(instance);
            let is_served = rows.iter().any(|row| row.is_served);
            debug_assert!(self.scheme != CONSUL || causes.is_empty() == is_served);
            if is_served {
                // Other schemes may serve unhealthy instances, too.
                causes = Causes::default();
            }
            let missing = rows.iter().find_map(|row| row.missing.as_deref());
            if let Some(missing) = missing
                && !is_served
            {
                causes.push(missing.clone());
            }
            if !rows.iter().any(|row| self.is_meant(row)) {
                causes.push(self.lacks(instance));
            }
            let cause = match is_served {
                true => cause_of_records(rows, choice, qtype, || *has_addresses),
                false => {
                    (choice == RecordChoice::Nothing).then(|| Cause::Address(family(choice, qtype)))
                }
            };
            match cause {
                // It has no such records, whatever its health.
                Some(cause) if choice == RecordChoice::Nothing => causes.push_front(cause),
                Some(cause) => causes.push(cause),
                None => {}
            }
            causes.settle(&mut explained);
            judged.push((instance.node.clone(), instance.id.clone(), causes));
        }
        judged
    }

    fn tag(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(self.tag)
    }

    /// Whether the row has the queried port or tag.
    fn is_meant(&self, draft: &Draft) -> bool {
        match &self.port {
            Some(port) => draft.ports.contains_key(port),
            None if self.tag.is_empty() => true,
            None => draft.tags.contains(&self.encoder.tag(&Folded::new(&self.tag()))),
        }
    }

    fn lacks(&self, instance: &Instance) -> Cause {
        match port_of(self.tag) {
            Some(port) => Cause::Port(String::from_utf8_lossy(port).as_ref().into()),
            None => Cause::lacks(&self.tag(), instance),
        }
    }
}

/// Why none of an instance's served rows has the wanted records; `None` if one has.
fn cause_of_records(
    rows: Vec<Draft>,
    choice: RecordChoice,
    qtype: u16,
    has_addresses: impl FnOnce() -> bool,
) -> Option<Cause> {
    let served = rows.into_iter().filter(|row| row.is_served);
    let chunks: Vec<Chunk> = served.map(|row| Chunk::new(vec![row])).collect();
    if choice != RecordChoice::Host && chunks.iter().any(|chunk| chunk.matching(choice) != 0) {
        return None;
    }

    // A host name answers every type, but only while no instance has an address.
    let with_host = chunks.iter().find(|chunk| chunk.host != 0);
    if with_host.is_some() && !has_addresses() {
        return None;
    }

    Some(match with_host {
        _ if choice == RecordChoice::Nothing => Cause::Address(family(choice, qtype)),
        Some(chunk) if choice.may_be_alias() => Cause::HostName(host(chunk)),
        _ => Cause::Address(missing(&chunks, choice)),
    })
}

/// What instances with these rows do not have.
fn missing(chunks: &[Chunk], choice: RecordChoice) -> Family {
    let has = |choice: RecordChoice| {
        chunks.iter().any(|chunk| chunk.matching(choice) != 0 || chunk.host != 0)
    };
    match choice {
        RecordChoice::Srv if has(RecordChoice::Ip) => Family::Service,
        RecordChoice::V4 | RecordChoice::V6 | RecordChoice::Ip | RecordChoice::Host
            if !has(RecordChoice::Ip) && has(RecordChoice::Srv) =>
        {
            Family::Below
        }
        _ => family(choice, 0),
    }
}

/// The host name that the chunk's only row has as its address: the instance's or its node's.
fn host(chunk: &Chunk) -> Text {
    let wire = chunk.rows().first().and_then(|row| chunk.host_name(row)).unwrap_or_default();
    let name = Name::parse(wire).ok();
    let dotted =
        name.map(|name| String::from_utf8_lossy(name.joined(0, name.labels())).into_owned());
    Text::from(dotted.unwrap_or_default())
}

fn family(choice: RecordChoice, qtype: u16) -> Family {
    match choice {
        RecordChoice::V4 => Family::V4,
        RecordChoice::V6 => Family::V6,
        RecordChoice::Ip | RecordChoice::Srv => Family::Any,
        RecordChoice::Host => Family::Host,
        RecordChoice::Nothing if matches!(qtype, rtype::SOA | rtype::NS) => Family::Zone,
        RecordChoice::Nothing => Family::None,
    }
}

pub(crate) fn code_name(code: u8) -> &'static str {
    use dnswire::rcode::{BADVERS, FORMERR, NOERROR, NOTIMP, NXDOMAIN, REFUSED};
    match code {
        NOERROR => "NOERROR",
        FORMERR => "FORMERR",
        NXDOMAIN => "NXDOMAIN",
        NOTIMP => "NOTIMP",
        REFUSED => "REFUSED",
        BADVERS => "BADVERS",
        _ => "SERVFAIL",
    }
}
