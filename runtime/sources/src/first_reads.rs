//! Waits until the catalog has what the sources list, after a start.
//!
//! Until then, an app that is missing in the catalog may only be unknown. A sink that applied such a catalog would remove
//! it outside.

use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

/// How long to wait for sources that cannot be read while the instances of others are known.
const LIMIT: Duration = Duration::from_secs(30);

/// Waits for the first pass of each source. `is_any_known` means that the catalog has instances of a source from before
/// the start. If nothing at all is known, there is no limit: what follows the catalog then keeps its last state.
pub async fn first_reads(
    passes: Vec<impl Future<Output = ()> + Send + 'static>,
    mut is_any_known: bool,
) {
    let deadline = Instant::now() + LIMIT;
    let mut passes: JoinSet<()> = passes.into_iter().collect();
    while !passes.is_empty() {
        match timeout_at(deadline, passes.join_next()).await {
            Ok(_) => is_any_known = true,
            Err(_) if is_any_known => return,
            Err(_) => {
                passes.join_next().await;
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::future::pending;

    /// The seconds until the wait ends, for sources whose first passes end after so many seconds, if ever.
    async fn waited(passes: &[Option<u64>], is_any_known: bool) -> Option<u64> {
        let pass = |after: &Option<u64>| {
            let after = *after;
            async move {
                match after {
                    Some(seconds) => tokio::time::sleep(Duration::from_secs(seconds)).await,
                    None => pending().await,
                }
            }
        };
        let began = Instant::now();
        let all = first_reads(passes.iter().map(pass).collect(), is_any_known);
        let done = tokio::time::timeout(Duration::from_secs(1_000), all).await;
        done.ok().map(|()| began.elapsed().as_secs())
    }

    #[tokio::test(start_paused = true)]
    async fn a_source_that_cannot_be_read_delays_sinks_only_while_nothing_is_known() {
        for (passes, is_any_known, expected) in [
            (&[][..], false, Some(0)),
            (&[Some(2), Some(5)], false, Some(5)),
            (&[Some(2), None], false, Some(30)),
            (&[None], true, Some(30)),
            (&[None], false, None),
            (&[Some(100), None], false, Some(100)),
        ] {
            assert_eq!(waited(passes, is_any_known).await, expected, "{passes:?} {is_any_known}");
        }
    }
}
