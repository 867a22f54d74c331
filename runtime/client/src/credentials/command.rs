//! What happens once in a command, however many clients it creates: its notes, and the refresh of a laptop's credentials.

use super::Credentials;
use algorithms::sync::lock;
use http::Method;
use std::io::Write;
use std::sync::{Arc, LazyLock, Mutex, Once};
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

/// How long after its first connection a command waits for the refresh, besides the time for slow round trips.
const REFRESH_GRACE: Duration = Duration::from_millis(500);

/// The most time that slow round trips add.
const MAX_ROUND_TRIPS: Duration = Duration::from_millis(1500);

/// The routes that only read, although their method is not `GET`.
const READS: [&str; 2] = ["/v1/internal/acl/authorize", "/v1/acl/templated-policy/preview/"];

/// The route that describes the token of the request.
pub(super) const OWN_TOKEN: &str = "/v1/acl/token/self";

/// How many characters of a cluster's ID name it. `rutter credentials` accepts them.
const SHORT_ID: usize = 8;

static OF_PROCESS: LazyLock<Arc<Command>> = LazyLock::new(Arc::default);

/// The state that all clients of a command share.
pub(crate) struct Command {
    write_noted: Once,
    unknown_token_noted: Once,
    /// Whether an agent without saved credentials listened at the default address before the first write.
    pub(super) has_unknown_agent: OnceCell<bool>,
    pub(super) refresh_started: Once,
    /// Cancelled when the first refresh has ended, with any result.
    pub(super) refreshed: CancellationToken,
    /// Until when the command waits for that; `None` until it has reached a saved server.
    refresh_deadline: Mutex<Option<Instant>>,
}

impl Default for Command {
    fn default() -> Command {
        Command {
            write_noted: Once::new(),
            unknown_token_noted: Once::new(),
            has_unknown_agent: OnceCell::new(),
            refresh_started: Once::new(),
            refreshed: CancellationToken::new(),
            refresh_deadline: Mutex::new(None),
        }
    }
}

impl Command {
    /// The command that this process runs.
    pub fn of_process() -> Arc<Command> {
        Arc::clone(&OF_PROCESS)
    }

    /// Records that a connection to a saved server took this long. The refresh needs up to twice as long again.
    pub(super) fn has_connected(&self, took: Duration) {
        let grace = REFRESH_GRACE + MAX_ROUND_TRIPS.min(took * 2);

        lock(&self.refresh_deadline).get_or_insert(Instant::now() + grace);
    }

    /// Gives the refresh a moment to finish, because most commands are faster than it is.
    pub async fn await_refresh(&self) {
        let Some(deadline) = *lock(&self.refresh_deadline) else { return };

        let _next_command_retries = timeout_at(deadline, self.refreshed.cancelled()).await;
    }

    /// Names the cluster before the first write to a saved `server`, which the user may have taken for `rutter dev`.
    pub fn note_write(&self, target: &str, cluster: &Credentials, server: &str) {
        self.write_noted.call_once(|| {
            let datacenter = requested_datacenter(target).or(cluster.datacenter());
            let datacenter = datacenter.map(|name| format!("{name} of ")).unwrap_or_default();
            let id = String::from_iter(cluster.cluster().chars().take(SHORT_ID));

            note(&format!("writing to {datacenter}cluster {id} at {server}."));
        });
    }

    /// Explains the body of a 403 if it says that the saved token does not exist.
    pub fn note_refusal(&self, path: &str, body: &[u8]) {
        if !says_token_is_unknown(path, body) {
            return;
        }

        self.unknown_token_noted.call_once(|| {
            note(
                "the cluster does not know your saved token. Either this machine was removed, the token has expired \
                 or was deleted, or an older backup was restored. Ask an operator for a new invitation, and run \
                 `rutter join INVITATION`.",
            );
        });
    }
}

/// Whether a request may change something.
pub(crate) fn is_write(method: &Method, target: &str) -> bool {
    !method.is_safe() && !READS.iter().any(|route| target.starts_with(route))
}

/// Whether the body of a 403 is about the request's own token. Consul's API has no error code for that.
pub(super) fn says_token_is_unknown(path: &str, body: &[u8]) -> bool {
    // The other routes put more words before these if an object that the request names is missing.
    body.trim_ascii()
        .strip_suffix(b"ACL not found")
        .is_some_and(|rest| rest.is_empty() || path == OWN_TOKEN)
}

fn requested_datacenter(target: &str) -> Option<&str> {
    let (_, query) = target.split_once('?')?;

    query.split('&').find_map(|pair| pair.strip_prefix("dc=")).filter(|name| !name.is_empty())
}

/// Prints a note. A closed standard error must not end a command that looks after a program.
pub(super) fn note(text: &str) {
    let _closed = writeln!(std::io::stderr(), "Note: {text}");
}
