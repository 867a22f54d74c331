//! Reads that a client agent always has its server answer, because they search the history or the whole catalog.
//!
//! Without a server, the agent answers from what it has cached. With a server that does not accept the request, it fetches
//! the rows as for any other read. Decision 0032.

use super::{ReadInput, ReadOutput, ReadRequest};
use crate::access::forward::Rewrite;
use crate::answer::Answer;
use crate::call::Call;
use crate::problem::{Problem, Stop};
use crate::scheduler::{OnOverload, Work};
use catalog::NotCached;
use http::{HeaderName, HeaderValue, StatusCode};
use rutter_core::{ApiResponse, BoxFuture, CatalogReader, Consistency, ReadError};
use tracing::debug;

/// Marks an error of the read itself. A server that blocks the endpoint responds with the status of a missing permission.
const FINAL: &str = "x-rutter-final";

const WARNING: HeaderName = HeaderName::from_static("x-rutter-warning");
const LAST_KNOWN: &str = "no leader responds, so this is the last known state";

/// How many bytes of rows, and how many sets of rows, an agent fetches for its own part of a response.
const MAX_FETCHED_BYTES: u64 = 2 << 20;
const MAX_FETCHES: usize = 80;

/// What a client agent does with its server's response.
#[derive(Clone, Copy)]
pub enum AtServer {
    /// It passes the response on, and keeps it for an outage.
    Whole,
    /// The function asks the server with [`Call::search_at_server`], and adds what only this node knows.
    Completed(Complete),
}

/// Returns `None` if no server answers the request.
type Complete = fn(&mut Call, Rewrite) -> BoxFuture<'_, Result<Option<Answer>, Problem>>;

/// Tells the agent that it would get the same error from its own rows.
pub(super) fn mark_as_final(error: Answer) -> Answer {
    error.with(HeaderName::from_static(FINAL), HeaderValue::from_static("true"))
}

impl ReadRequest<'_> {
    /// Responds at a client agent.
    pub(super) async fn answer_search(
        &mut self,
        at_server: AtServer,
        reader: &dyn CatalogReader,
    ) -> Answer {
        // These reads explain outages, so only a client that insists on consistency gets an error for one.
        let may_be_stale = self.options.consistency == Some(Consistency::Default)
            && self.options.most_behind.is_none();
        let mut rewrite = Rewrite::default();

        match self.options.view(reader).await {
            Ok(_) => self.answer_anywhere(at_server, rewrite, reader).await,
            Err(ReadError::NoLeader) if may_be_stale => {
                debug!("no leader; searching the last known state");
                self.options.consistency = None;
                rewrite.without.push("leader");
                rewrite.with.push("stale".to_owned());

                let answer = self.answer_anywhere(at_server, rewrite, reader).await;
                answer.with(WARNING, HeaderValue::from_static(LAST_KNOWN))
            }
            Err(error) => self.failed(&error.into()),
        }
    }

    async fn answer_anywhere(
        &mut self,
        at_server: AtServer,
        rewrite: Rewrite,
        reader: &dyn CatalogReader,
    ) -> Answer {
        let answered = match at_server {
            AtServer::Whole => {
                let sent = self.call.search_at_server(&rewrite).await;
                sent.map(|response| Some(self.remember(response?)))
            }
            AtServer::Completed(complete) => complete(&mut self.call, rewrite).await,
        };

        match answered {
            Ok(Some(answer)) => answer,
            Ok(None) => self.answer_here(reader).await,
            Err(problem) => self.failed(&problem),
        }
    }
}

impl Call {
    /// Whether this is a client agent that hides nothing from its clients which its server's history would show.
    pub(super) fn may_search_at_server(&self) -> bool {
        self.may_forward() && self.context.settings.block_endpoints.is_empty()
    }

    /// Whether this is a client agent to which no server responds.
    pub fn is_cut_off(&self) -> bool {
        self.context.settings.access.server.as_ref().is_some_and(|server| !server.is_connected())
    }

    /// The server's response, which may be an error for the client. `None` if this agent must answer by itself.
    pub async fn search_at_server(
        &mut self,
        rewrite: &Rewrite,
    ) -> Result<Option<ApiResponse>, Problem> {
        if self.is_cut_off() {
            return Ok(None);
        }

        let mut response = match self.send_rewritten(rewrite).await {
            Ok(Some(response)) => response,
            Ok(None) => return Ok(None),
            Err(problem) if self.is_cut_off() => {
                debug!(?problem, "server lost during a search");
                return Ok(None);
            }
            // Fetching all rows would only add to the trouble of a server that is too busy to answer.
            Err(problem) => return Err(problem),
        };

        let is_final = response.headers.iter().any(|(name, _)| name == FINAL);
        if response.status == StatusCode::FORBIDDEN && !is_final {
            debug!("the server does not accept this search from agents");
            return Ok(None);
        }

        response.headers.retain(|(name, _)| name != FINAL);
        Ok(Some(response))
    }

    /// Evaluates a function with a permit, and fetches the rows that it lacks if they are few. `None` if they are many.
    pub async fn search_few_rows(
        &self,
        function: impl Fn(&ReadInput) -> Result<ReadOutput, Stop>,
    ) -> Result<Option<ReadOutput>, Problem> {
        let reader = &*self.here().reader;
        let mut view = reader.view();
        let mut fetched_bytes = 0;

        for _ in 0..=MAX_FETCHES {
            let auth = view.authorizer(&self.token);
            let work = Work { is_search: true, auth: Some(&auth), ..Work::of(self.request_info()) };
            let make = |_| function(&ReadInput { view: &view, auth: &auth, call: self });
            let evaluated = self.scheduler.evaluate(work, OnOverload::Reject, || None, make).await;

            let rows = match Stop::if_cached(evaluated) {
                Ok(result) => return result.map(Some),
                Err(_) if fetched_bytes > MAX_FETCHED_BYTES => break,
                Err(NotCached(rows)) => rows,
            };

            match reader.hold_small(rows.clone(), self.context.settings.hold_limit).await {
                Ok(with_rows) => view = with_rows,
                Err(error) => {
                    debug!(%error, "rows for this agent's part of a search not fetched");
                    break;
                }
            }
            fetched_bytes += view.size_of(&rows, None, MAX_FETCHED_BYTES);
        }

        Ok(None)
    }
}
