//! Answers packets on one thread, from the table and the settings that were current when the batch began.

use crate::answer::{self, Channel, Context, DetourReason, Outcome};
use crate::config::Config;
use crate::encoded::EncodedView;
use crate::live::Settings;
use crate::options::Options;
use crate::pick::Scratch;
use crate::table::Table;
use crate::zone::{BadDomain, Viewer};
use arc_swap::Guard;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

/// Answers packets for one thread.
///
/// Once a service was queried, further queries for it do not allocate.
#[derive(Debug)]
pub struct Responder {
    settings: Arc<Settings>,
    table: Arc<Table>,
    scratch: Scratch,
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
}

impl Responder {
    /// A responder for this datacenter only.
    pub fn new(config: &Config, table: &Arc<Table>) -> Result<Responder, BadDomain> {
        let options = Options::new(config, Vec::new(), &[])?;
        Ok(Responder::with(Arc::new(Settings::new(options)), Arc::clone(table)))
    }

    pub(crate) fn with(settings: Arc<Settings>, table: Arc<Table>) -> Responder {
        Responder { settings, table, scratch: Scratch::new() }
    }

    /// Resets the scratch memory after a panic.
    pub(crate) fn start_over(&mut self) {
        self.scratch = Scratch::new();
    }

    /// Begins a batch with the newest encoded view.
    pub fn round(&mut self) -> Round<'_> {
        let (needs_leader, encoded) = (self.settings.staleness.needs_leader(), self.table.load());
        Round {
            options: self.settings.load(),
            encoded,
            scratch: &mut self.scratch,
            now: now(),
            age_s: self.settings.staleness.age_s(),
            needs_leader,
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
        let viewer = &Viewer::Client(client);
        let Round { options, encoded, now, age_s, .. } = self;
        let forwards = options.recurses;
        let context = Context {
            options,
            encoded,
            channel,
            viewer,
            now: *now,
            age_s: *age_s,
            forwards,
            hosts: None,
        };
        match answer::packet(context, packet, out, self.scratch) {
            Outcome::Reply(_) if self.needs_leader => Outcome::Detour(DetourReason::NotHeld),
            outcome => outcome,
        }
    }
}

/// Seconds since 1970, truncated to 32 bits for the SOA's serial.
pub(crate) fn now() -> u32 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs() as u32)
}
