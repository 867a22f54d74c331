//! The slow path: queries that have to wait for rows, and unusual ones. Makes responses with the same code.
//!
//! The `domain` crate parses an unusual message, which is then converted to a plain question. Rows that the
//! table lacks are obtained by `rows`. Names that recursors have to resolve are resolved here, too.

mod forward;
mod rows;

pub(crate) use rows::Lanes;

use crate::answer::{self, Channel, Context, Detour, DetourReason, Outcome, Reply};
use crate::encoded::{EncodedView, Part, QueryRequest};
use crate::live::Settings;
use crate::metrics::{Count, Tally};
use crate::options::Options;
use crate::other::Other;
use crate::pick::Scratch;
use crate::recurse::{Hosts, Recursion};
use crate::responder::now;
use crate::staleness;
use crate::table::Table;
use crate::zone::{Reach, Viewer};
use algorithms::sync::lock;
use dnswire::{HEADER, Question, Verdict, rcode};
use domain::base::Message;
use domain::base::rdata::ComposeRecordData;
use net::udp::{Peer, Socket};
use rutter_core::CatalogReader;
use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tracing::debug;

/// A query for the slow path.
pub(crate) struct Job {
    pub packet: Box<[u8]>,
    pub peer: Peer,
    pub socket: Arc<Socket>,
}

/// Answers queries that may have to wait.
pub(crate) struct Slow {
    pub settings: Arc<Settings>,
    pub table: Arc<Table>,
    pub own: Arc<dyn CatalogReader>,
    pub hold: Duration,
    pub pool: BufferPool,
    pub recursion: Arc<Recursion>,
    pub lanes: Lanes,
    pub reach: Reach,
}

/// The client of a query.
pub(crate) struct Client {
    pub ip: IpAddr,
    /// Its place on the slow path, which it leaves while it waits for recursors.
    pub permit: Option<OwnedSemaphorePermit>,
}

/// A pool of scratch memory and response buffers, shared by all tasks.
#[derive(Debug, Default)]
pub(crate) struct BufferPool(Mutex<Vec<Buffers>>);

#[derive(Debug)]
struct Buffers {
    scratch: Scratch,
    out: Vec<u8>,
}

/// The most buffers that are kept for reuse. More are allocated if more tasks need them at once.
const MAX_POOLED: usize = 16;

impl BufferPool {
    fn with<T>(&self, work: impl FnOnce(&mut Buffers) -> T) -> T {
        let free = lock(&self.0).pop();
        let new = || Buffers { scratch: Scratch::new(), out: vec![0; 1 << 16] };
        let mut buffers = free.unwrap_or_else(new);
        let result = work(&mut buffers);
        let mut pool = lock(&self.0);
        if pool.len() < MAX_POOLED {
            pool.push(buffers);
        }
        result
    }
}

/// A response to send; `None` if there is none.
pub(crate) type Answered = Option<(Reply, Vec<u8>)>;

/// What has to be obtained before a query can be answered.
enum Missing {
    /// Rows that are not encoded yet. The number repeats the random selection that needs them.
    Parts(Vec<Part>, u64),
    /// The result of a prepared query.
    Query(QueryRequest),
    /// The rows of another datacenter.
    Datacenter(Other),
    /// The list of datacenters, which a query cannot fetch.
    DatacenterList,
    /// The response of a recursor.
    Response,
    /// The addresses of host names. The number repeats the random selection in which they are.
    Hosts(Vec<Box<[u8]>>, u64),
}

/// What has been obtained for a query.
#[derive(Default)]
struct Obtained {
    /// Whether the recursors have no response.
    is_local: bool,
    /// Whether the queried address may have a name in the catalog, which this agent could not find out.
    lacks_address: bool,
    hosts: Hosts,
    random: Option<u64>,
    /// The datacenter of the name, if it is another one.
    datacenter: Option<Other>,
}

/// How often a response is made again because it contains further host names.
pub(crate) const HOST_ROUNDS: usize = 3;

/// How often rows are added for one response: those of the name, and those of the host names in it.
pub(crate) const ROW_ROUNDS: usize = 16;

impl Slow {
    /// Handles jobs, `most` at a time, until all senders are dropped. `unfinished` is held until the last job is answered.
    pub async fn run(
        self: Arc<Self>,
        mut jobs: mpsc::Receiver<Job>,
        most: usize,
        tally: Arc<Tally>,
        unfinished: watch::Receiver<bool>,
    ) {
        let room = Arc::new(Semaphore::new(most));
        while let Some(job) = jobs.recv().await {
            let Ok(permit) = Arc::clone(&room).acquire_owned().await else { return };
            let slow = Arc::clone(&self);
            let tally = Arc::clone(&tally);
            let unfinished = unfinished.clone();

            tokio::spawn(async move {
                let _unfinished = unfinished;
                let ip = job.peer.ip().unwrap_or(IpAddr::from([0; 4]));
                let client = Client { ip, permit: Some(permit) };
                if let Some((reply, answer)) = slow.answer(Channel::Udp, &job.packet, client).await
                {
                    tally.answered(&reply);
                    if job.socket.send_to(&answer, &job.peer).is_err() {
                        tally.count(Count::Unsent);
                    }
                }
            });
        }
    }

    /// Answers without waiting if possible, like the hot path.
    pub fn try_answer(
        &self,
        channel: Channel,
        packet: &[u8],
        client: IpAddr,
    ) -> Result<Answered, DetourReason> {
        let needs_leader = self.settings.staleness.needs_leader();
        let encoded = self.table.load();
        let options = self.settings.load();
        let context = self.context(&options, channel, &encoded);
        let viewer = &self.reach.viewer(Some(client));
        let context = Context { forwards: options.recurses, viewer, ..context };
        self.pool.with(|buffers| {
            match answer::packet(context, packet, &mut buffers.out, &mut buffers.scratch) {
                Outcome::Reply(_) if needs_leader => Err(DetourReason::NotCached),
                Outcome::Reply(reply) => Ok(Some((reply, buffers.out[..reply.length].to_vec()))),
                Outcome::Ignored => Ok(None),
                Outcome::Detour(reason) => Err(reason),
            }
        })
    }

    /// Answers a packet; `None` if it gets no response.
    pub async fn answer(&self, channel: Channel, packet: &[u8], client: Client) -> Answered {
        let plain = match plain(packet) {
            Ok(plain) => plain,
            Err(code) => return refused(packet, code),
        };
        let question = match Question::parse(&plain) {
            Ok(question) => question,
            Err(Verdict::Error(code)) => return refused(packet, code),
            Err(_) => return refused(packet, rcode::FORMERR),
        };
        let answered = self.answer_question(channel, &plain, &question, client).await;
        Some(answered.unwrap_or_else(|| self.fail(channel, &question)))
    }

    /// Makes the response again and again until nothing is missing; `None` if something cannot be obtained.
    async fn answer_question(
        &self,
        channel: Channel,
        packet: &[u8],
        question: &Question<'_>,
        Client { ip, mut permit }: Client,
    ) -> Answered {
        let mut obtained = Obtained::default();
        let mut rows = None;
        let mut host_rounds = 0;
        let mut row_rounds = 0;
        let mut needs_leader = self.settings.staleness.needs_leader();
        loop {
            // The encoded view is released before anything is awaited.
            let composed = match &rows {
                Some(encoded) => self.compose(channel, ip, encoded, question, &obtained),
                None => self.compose(channel, ip, &self.table.load(), question, &obtained),
            };
            match composed {
                // A name outside our zones is refused whatever the catalog contains.
                Ok((reply, _)) if needs_leader && reply.rcode != rcode::REFUSED => {
                    if !staleness::confirm(&self.settings, &*self.own, self.hold).await {
                        debug!(
                            "query fails: the rows are incomplete or too old, and no leader confirms them"
                        );
                        return None;
                    }

                    rows = None;
                    obtained.datacenter = None;
                    needs_leader = false;
                }
                Ok(answered) => return Some(answered),
                Err(Missing::Response) => {
                    drop(permit.take());
                    let answered = self.forward(channel, packet, question, ip, &obtained).await;
                    if answered.is_some() {
                        return answered;
                    }
                    obtained.is_local = true;
                }
                Err(Missing::Hosts(names, random)) => {
                    drop(permit.take());
                    let options = Arc::clone(&self.settings.load());
                    obtained.random = Some(random);
                    obtained
                        .hosts
                        .resolve(names, question.qtype, &self.recursion, &options.routes, ip)
                        .await;
                    host_rounds += 1;
                    obtained.hosts.is_final = host_rounds == HOST_ROUNDS;
                }
                Err(Missing::Datacenter(other)) if obtained.datacenter.is_none() => {
                    rows = Some(EncodedView::clone(&other.table.load()));
                    obtained.datacenter = Some(other);
                }
                Err(Missing::Parts(parts, random)) if row_rounds < ROW_ROUNDS => {
                    row_rounds += 1;
                    obtained.random = Some(random);
                    for part in parts {
                        rows = Some(self.add_part(&mut obtained, rows, part).await?);
                    }
                }
                Err(Missing::Query(request)) if row_rounds < ROW_ROUNDS => {
                    row_rounds += 1;
                    rows = Some(self.add_query(obtained.datacenter.as_ref(), rows, request).await?);
                }
                Err(_) => return None,
            }
        }
    }

    /// A response from an encoded view, or else what is missing.
    fn compose(
        &self,
        channel: Channel,
        client: IpAddr,
        encoded: &EncodedView,
        question: &Question<'_>,
        obtained: &Obtained,
    ) -> Result<(Reply, Vec<u8>), Missing> {
        let name = |name: Cow<'_, [u8]>| String::from_utf8_lossy(&name).into_owned();
        self.pool.with(|buffers| {
            let options = self.settings.load();
            let forwards = options.recurses && !obtained.is_local;
            let hosts = Some(&obtained.hosts);
            let viewer = &self.reach.viewer(Some(client));
            let context =
                Context { forwards, hosts, viewer, ..self.context(&options, channel, encoded) };
            let age_s = obtained.datacenter.as_ref().map_or(context.age_s, Other::age_s);
            let context = Context { age_s, ..context };
            let Buffers { scratch, out } = buffers;
            let random = obtained.random.unwrap_or(*scratch.random());
            *scratch.random() = random;
            let is_sorted = encoded.query.as_ref().is_some_and(|query| query.is_sorted);
            let respond = |scratch: &mut _| answer::question_into(context, question, out, scratch);
            match scratch.keeping_order(is_sorted, respond) {
                Ok(reply) => Ok((reply, out[..reply.length].to_vec())),
                Err(Detour::Query(query)) => {
                    let name = name(query);
                    let client = Some(client);
                    let edns = question.edns;
                    Err(Missing::Query(QueryRequest { name, client, edns }))
                }
                Err(Detour::Datacenter(other)) => {
                    Err(Missing::Datacenter(options.others[other].clone()))
                }
                Err(Detour::DatacenterList) => Err(Missing::DatacenterList),
                Err(Detour::Foreign) => Err(Missing::Response),
                Err(Detour::Hosts) => {
                    Err(Missing::Hosts(std::mem::take(&mut scratch.unresolved), random))
                }
                Err(rows) => Err(Missing::Parts(rows.parts(scratch), random)),
            }
        })
    }

    fn fail(&self, channel: Channel, question: &Question<'_>) -> (Reply, Vec<u8>) {
        let encoded = self.table.load();
        self.pool.with(|buffers| {
            let options = self.settings.load();
            let context = self.context(&options, channel, &encoded);
            let reply = answer::failure(context, question, &mut buffers.out, &mut buffers.scratch);
            (reply, buffers.out[..reply.length].to_vec())
        })
    }

    fn context<'a>(
        &self,
        options: &'a Options,
        channel: Channel,
        encoded: &'a EncodedView,
    ) -> Context<'a> {
        let viewer = match self.reach {
            Reach::Internal => &Viewer::Client(None),
            Reach::Public => &Viewer::Outside,
        };
        let age_s = self.settings.staleness.age_s();
        Context {
            options,
            encoded,
            channel,
            viewer,
            now: now(),
            age_s,
            forwards: false,
            hosts: None,
        }
    }
}

fn refused(packet: &[u8], code: u8) -> Answered {
    let header = dnswire::error_header(packet, code)?;
    Some((Reply::error(header.len(), code), header.to_vec()))
}

/// Converts a message to a plain query: one uncompressed question, and the OPT record if there is one. Other
/// records (such as TSIG) are dropped, as in Consul. The error is an RCODE.
pub fn plain(packet: &[u8]) -> Result<Vec<u8>, u8> {
    let message = Message::from_octets(packet).map_err(|_| rcode::FORMERR)?;
    let question = message.sole_question().map_err(|_| rcode::FORMERR)?;
    if message.iter().any(|record| record.is_err()) {
        return Err(rcode::FORMERR);
    }
    let mut plain = packet[..HEADER].to_vec();
    plain[4..].copy_from_slice(&[0, 1, 0, 0, 0, 0, 0, 0]);
    for label in question.qname().iter() {
        plain.push(label.len() as u8);
        plain.extend_from_slice(label.as_slice());
    }
    plain.extend_from_slice(&question.qtype().to_int().to_be_bytes());
    plain.extend_from_slice(&question.qclass().to_int().to_be_bytes());
    if let Some(opt) = message.opt() {
        let length = u16::try_from(opt.opt().len()).map_err(|_| rcode::FORMERR)?;
        plain[HEADER - 1] = 1;
        plain.extend_from_slice(&[0, 0, dnswire::rtype::OPT as u8]);
        plain.extend_from_slice(&opt.udp_payload_size().to_be_bytes());
        let dnssec = if opt.dnssec_ok() { 0x80 } else { 0 };
        plain.extend_from_slice(&[0, opt.version(), dnssec, 0]);
        plain.extend_from_slice(&length.to_be_bytes());
        opt.opt().compose_rdata(&mut plain).map_err(|_| rcode::FORMERR)?;
    }
    Ok(plain)
}
