//! Answers packets on one thread, from the table and the settings that were current when the batch began.

use crate::answer::{self, Channel, Context, DetourReason, Outcome};
use crate::config::Config;
use crate::direct;
use crate::encoded::{EncodedView, Part};
use crate::live::Settings;
use crate::options::Options;
use crate::pick::Scratch;
use crate::table::Table;
use crate::zone::{BadDomain, Reach, Viewer};
use arc_swap::Guard;
use dnswire::Question;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

/// Answers packets for one thread.
///
/// Once the rows of a name are encoded, queries for it do not allocate.
#[derive(Debug)]
pub struct Responder {
    settings: Arc<Settings>,
    table: Arc<Table>,
    scratch: Scratch,
    pub(crate) reach: Reach,
}

/// Answers the packets of one batch, all from the same encoded view.
#[derive(Debug)]
pub struct Round<'r> {
    options: Guard<Arc<Options>>,
    encoded: Guard<Arc<EncodedView>>,
    scratch: &'r mut Scratch,
    now: u32,
    age_s: u32,
    needs_leader: bool,
    reach: Reach,
}

impl Responder {
    /// A responder for this datacenter only.
    pub fn new(config: &Config, table: &Arc<Table>) -> Result<Responder, BadDomain> {
        let options = Options::new(config, Vec::new(), &[])?;
        Ok(Responder::with(Arc::new(Settings::new(options)), Arc::clone(table), Reach::Internal))
    }

    pub(crate) fn with(settings: Arc<Settings>, table: Arc<Table>, reach: Reach) -> Responder {
        Responder { settings, table, scratch: Scratch::new(), reach }
    }

    /// Resets the scratch memory after a panic.
    pub(crate) fn start_over(&mut self) {
        self.scratch = Scratch::new();
    }

    /// As [`Round::answer_from`], but it encodes the rows that the response needs, as the slow path of a server would.
    pub fn answer_now(
        &mut self,
        client: Option<IpAddr>,
        channel: Channel,
        packet: &[u8],
        out: &mut [u8],
    ) -> Outcome {
        let table = Arc::clone(&self.table);
        let mut round = self.round();
        let outcome = round.answer_from(client, channel, packet, out);
        let (Outcome::Detour(DetourReason::NotCached), Ok(question)) =
            (outcome, Question::parse(packet))
        else {
            return outcome;
        };

        let viewer = round.reach.viewer(client);
        let context =
            context(&round.options, &round.encoded, channel, &viewer, round.now, round.age_s);
        let obtain = |part: &Part| table.with_part(part).ok();
        match direct::respond(context, &question, out, round.scratch, obtain) {
            Ok((reply, _)) if !round.needs_leader => Outcome::Reply(reply),
            Ok(_) => outcome,
            Err(detour) => Outcome::Detour(detour.reason()),
        }
    }

    /// Begins a batch with the newest encoded view.
    pub fn round(&mut self) -> Round<'_> {
        let needs_leader = self.settings.staleness.needs_leader();
        let encoded = self.table.load();
        Round {
            options: self.settings.load(),
            encoded,
            scratch: &mut self.scratch,
            now: now(),
            age_s: self.settings.staleness.age_s(),
            needs_leader,
            reach: self.reach,
        }
    }
}

impl Round<'_> {
    /// Writes the response to `packet` into `out`, which must have at least [`dnswire::MAX_PLAIN_QUESTION`]
    /// bytes. The client is in no network of a private zone.
    pub fn answer(&mut self, channel: Channel, packet: &[u8], out: &mut [u8]) -> Outcome {
        self.answer_from(None, channel, packet, out)
    }

    /// The same for a client with this address, if it is known.
    pub fn answer_from(
        &mut self,
        client: Option<IpAddr>,
        channel: Channel,
        packet: &[u8],
        out: &mut [u8],
    ) -> Outcome {
        let viewer = self.reach.viewer(client);
        let context = context(&self.options, &self.encoded, channel, &viewer, self.now, self.age_s);
        match answer::packet(context, packet, out, self.scratch) {
            Outcome::Reply(_) if self.needs_leader => Outcome::Detour(DetourReason::NotCached),
            outcome => outcome,
        }
    }
}

/// The context of the hot path, which resolves no host names.
fn context<'c>(
    options: &'c Options,
    encoded: &'c EncodedView,
    channel: Channel,
    viewer: &'c Viewer,
    now: u32,
    age_s: u32,
) -> Context<'c> {
    Context {
        options,
        encoded,
        channel,
        viewer,
        now,
        age_s,
        forwards: options.recurses,
        hosts: None,
    }
}

/// Seconds since 1970, truncated to 32 bits for the SOA's serial.
pub(crate) fn now() -> u32 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs() as u32)
}
