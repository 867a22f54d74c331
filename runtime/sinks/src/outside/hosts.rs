//! The addresses of hosts. A proxy rejects its whole file for one name that does not resolve.

use super::{Slot, limited};
use rutter_core::Finding;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// The cause of diagnostics.
pub const CAUSE: &str = "host name does not resolve";

/// The time until a name is looked up again.
const FRESH: Duration = Duration::from_secs(30);

/// How long other changes wait for a new name.
const URGENT: Duration = Duration::from_secs(1);

/// Limits the lookups at once; each needs a thread.
static LOOKUPS: Semaphore = Semaphore::const_new(64);

/// The address that a host is, unless it is a name.
pub fn address(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

/// The addresses of a name, as a list in JSON.
async fn look_up(name: &str) -> Result<serde_json::Value, String> {
    let _permit = LOOKUPS.acquire().await;
    let found = limited(tokio::net::lookup_host((name, 0)))
        .await
        .map_err(|why| format!("{name}: {why}"))?;
    Ok(BTreeSet::from_iter(found.map(|it| it.ip().to_string())).into_iter().collect())
}

/// Looks up many names at once. Each result is a list of addresses in JSON, or a diagnostic that names the host.
pub async fn look_up_all(
    names: BTreeSet<String>,
) -> BTreeMap<String, Result<serde_json::Value, Finding>> {
    let all = JoinSet::from_iter(names.into_iter().map(|name| async move {
        let found = look_up(&name).await.map_err(|detail| Finding::bad_input(CAUSE, detail));
        (name, found)
    }));
    all.join_all().await.into_iter().collect()
}

pub(super) async fn follow(slot: &Slot, name: &str, is_urgent: bool) -> Result<(), String> {
    let mut lookup = std::pin::pin!(look_up(name));
    let found = match tokio::time::timeout(URGENT, &mut lookup).await {
        Ok(found) => found,
        Err(_) => {
            if is_urgent && !slot.found.borrow().contains_key(&slot.need) {
                slot.fail(format!("{name}: no response yet"));
            }
            lookup.await
        }
    };
    slot.set(found?);
    tokio::time::sleep(FRESH).await;
    Ok(())
}
