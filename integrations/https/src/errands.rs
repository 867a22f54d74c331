//! Lets a user's request to the CA take longer than the user's connection may wait.
//!
//! A client agent waits twelve seconds for its server, and a slow CA needs that for three requests. So the work goes on in
//! a task, and the same request comes again to fetch its result. The task itself stores nothing.

use algorithms::sync::lock;
use http::StatusCode;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

/// How long one request waits.
const PATIENCE: Duration = Duration::from_secs(8);

/// How long the CA may take in all, and for how long a result waits to be fetched.
const LIMIT: Duration = Duration::from_secs(180);

/// The most errands of one kind. A further one replaces the oldest.
const MAX_ERRANDS: usize = 16;

struct Errand<K, T> {
    key: K,
    began: Instant,
    result: watch::Receiver<Option<Result<T, String>>>,
}

/// The result of `work`, or of the same errand from an earlier request. The status 503 asks for a repetition.
pub(crate) async fn run<K, T>(
    call: &Call,
    key: K,
    work: impl Future<Output = Result<T, String>> + Send + 'static,
) -> Result<T, Problem>
where
    K: PartialEq + Clone + Send + Sync + 'static,
    T: Clone + Send + Sync + 'static,
{
    let errands = call.state(Mutex::<Vec<Errand<K, T>>>::default);
    let mut result = {
        let mut errands = lock(&errands);
        errands.retain(|errand| errand.began.elapsed() < LIMIT + 2 * PATIENCE);

        match errands.iter().find(|errand| errand.key == key) {
            Some(running) => running.result.clone(),
            None => {
                let result = start(work);
                errands.truncate(MAX_ERRANDS - 1);
                errands.insert(
                    0,
                    Errand { key: key.clone(), began: Instant::now(), result: result.clone() },
                );
                result
            }
        }
    };

    let ended = timeout(PATIENCE, result.wait_for(Option::is_some)).await;
    let Some(outcome) = ended.ok().and_then(|it| it.ok()?.clone()) else {
        let text =
            "the CA is still working; nothing has changed yet, so repeat the request".to_owned();
        return Err(Problem::Own { status: StatusCode::SERVICE_UNAVAILABLE, code: "SlowCA", text });
    };

    lock(&errands).retain(|errand| errand.key != key);
    outcome.map_err(Problem::Bad)
}

fn start<T: Send + Sync + 'static>(
    work: impl Future<Output = Result<T, String>> + Send + 'static,
) -> watch::Receiver<Option<Result<T, String>>> {
    let (sender, result) = watch::channel(None);

    tokio::spawn(async move {
        let late = || Err("the CA has not responded in time; nothing changed".to_owned());
        sender.send_replace(Some(timeout(LIMIT, work).await.unwrap_or_else(|_| late())));
    });
    result
}
