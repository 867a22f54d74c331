//! The instance of `rutter run` at its agent.
//!
//! Besides the program's checks it has a TTL check for the wrapper. So it goes by itself if the wrapper is killed, and the
//! wrapper learns from its next heartbeat that an agent has lost it.
//!
//! Any request may be abandoned for a signal or a time limit. Each finished step is remembered, so that the next attempt
//! continues there, and even a slow or rate-limited agent gets the registration in the end. `stop` drains and deregisters.

mod stop;

pub use stop::DrainStart;

use super::service_port::ServicePort;
use super::trouble::{cause, is_refusal, retrying, within};
use super::{Run, ending, warn};
use crate::output::text;
use crate::service_token;
use crate::services::{host_and_port, warnings};
use catalog::fact_texts::HEARTBEAT_NAME;
use client::{Client, ClientError, Query, path};
use serde_json::{Value, json};
use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;
use stop::AgentState;
use tokio::time::{Instant, sleep};

const HEARTBEAT_PERIOD: Duration = Duration::from_secs(2);

/// How often an agent that is not running is tried. Its instances should be served soon after its return.
const RECONNECT_PERIOD: Duration = Duration::from_millis(500);

/// How often the agent is asked for its address. It can restart with another one without failing a heartbeat.
const ADDRESS_PERIOD: Duration = Duration::from_secs(30);

/// After so long without a heartbeat the instance is withheld, and so much later it is removed.
const TTL: &str = "10s";
const REMOVAL_DELAY: &str = "1m";

/// How long a request may take. The agent waits up to 5 seconds for the servers before it responds to a change.
const REQUEST_LIMIT: Duration = Duration::from_secs(7);

/// How long the agent may take to say whether a token still exists.
const TOKEN_PROBE_LIMIT: Duration = Duration::from_millis(500);

pub struct Registration<'r> {
    run: &'r Run,
    /// The client with the user's token, which may be an operator's, and may change.
    user: &'r Client,
    id: String,
    /// The id of the wrapper's check.
    heartbeat: String,
    /// The definition of the service, without its checks.
    service: Value,
    host: RefCell<Option<String>>,
    credentials: RefCell<Option<Credentials>>,
    /// The client with which the agent has last accepted the registration.
    accepted: RefCell<Option<Rc<Client>>>,
    stage: Cell<Stage>,
    agent: Cell<AgentState>,
}

/// How far the registration has come.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// An instance with our id would be that of an earlier wrapper.
    Untouched,
    /// The agent may have our instance, but perhaps with an earlier token.
    Uncertain,
    Registered,
}

/// The token with which the instance is registered and maintained.
struct Credentials {
    client: Rc<Client>,
    /// The user's token at the time of the choice.
    chosen_for: Option<String>,
}

impl<'r> Registration<'r> {
    pub fn new(run: &'r Run, user: &'r Client, service: Value) -> Self {
        let id = text(&service["ID"]).to_owned();

        Registration {
            run,
            user,
            heartbeat: format!("run:{id}"),
            id,
            service,
            host: RefCell::new(run.address.clone()),
            credentials: RefCell::default(),
            accepted: RefCell::default(),
            stage: Cell::new(Stage::Untouched),
            agent: Cell::new(AgentState::Unknown),
        }
    }

    /// The address at which clients find the instance.
    pub async fn host(&self) -> Result<String, ClientError> {
        if let Some(host) = self.host.borrow().clone() {
            return Ok(host);
        }

        let host = self.address_of_agent().await?;
        self.host.replace(Some(host.clone()));

        Ok(host)
    }

    /// An instance without its own address moves with its node, so its checks must move too.
    async fn follow_address_of_agent(&self) {
        if self.run.address.is_some() {
            return;
        }
        let Ok(current) = self.address_of_agent().await else { return };

        let earlier = self.host.replace(Some(current.clone()));
        if let Some(earlier) = earlier.filter(|earlier| *earlier != current) {
            warn(&format!(
                "the node has moved from {earlier} to {current}; restart the program if it listens only on {earlier}"
            ));
            self.stage.set(Stage::Uncertain);
        }
    }

    async fn address_of_agent(&self) -> Result<String, ClientError> {
        // Unlike `/v1/agent/self`, this needs only the permission for some service.
        let query = Query::new().with_flag("identity", true);
        let response = within(REQUEST_LIMIT, self.user.get("/v1/rutter/rows", &query)).await?;
        let address = response.header("x-rutter-address").ok_or_else(|| {
            ClientError::InvalidResponse(
                "the agent has not named its address; use -address".to_owned(),
            )
        })?;

        Ok(address.to_owned())
    }

    /// `HOST:PORT`, if the instance has a port and its address is known.
    pub fn endpoint(&self) -> Option<String> {
        Some(host_and_port(self.host.borrow().as_deref()?, self.run.port()?))
    }

    /// Whether the agent may have the instance.
    pub fn may_exist(&self) -> bool {
        self.stage.get() != Stage::Untouched
    }

    /// Registers the instance. A new instance is critical until its checks have run, and a known one keeps its health.
    pub async fn register(&self) -> Result<(), ClientError> {
        let definition = self.definition(&self.host().await?);
        let client = self.choose_client().await?;

        if self.stage.get() == Stage::Untouched {
            ending::report_predecessor(&client, &self.id).await;

            // An instance that a killed wrapper has left would pass on its results and its draining.
            self.deregister(self.user).await?;
        }

        self.stage.set(Stage::Uncertain);
        let query = Query::new().with("heartbeat", &self.heartbeat);
        within(REQUEST_LIMIT, client.put("/v1/agent/service/register", &query, definition)).await?;

        self.accepted.replace(Some(client));
        self.stage.set(Stage::Registered);
        Ok(())
    }

    /// Sends heartbeats, and registers the instance whenever the agent does not have it with the current token.
    pub async fn keep_alive(&self, service_port: &ServicePort<'_>) -> Infallible {
        // The start has reported why it could not register.
        let mut is_failing = self.stage.get() != Stage::Registered;
        let mut is_refused = false;
        let mut address_checked = Instant::now();

        loop {
            let result = self.renew(service_port).await;
            if result.is_ok() && (is_failing || address_checked.elapsed() >= ADDRESS_PERIOD) {
                self.follow_address_of_agent().await;
                address_checked = Instant::now();
            }

            match &result {
                Err(error) if is_refusal(error) && !is_refused => {
                    warn(&format!("the registration is refused; the program goes on: {error}"));
                }
                Err(error) if !is_failing => {
                    warn(&format!(
                        "the registration cannot be renewed; the program goes on: {}",
                        cause(error)
                    ));
                }
                Ok(()) if is_failing => {
                    let place = self.endpoint().map(|endpoint| format!(" at {endpoint}"));
                    warn(&format!(
                        "{} is now registered{}",
                        self.run.name,
                        place.unwrap_or_default()
                    ));
                    self.print_warnings(service_port).await;
                }
                _ => {}
            }

            is_failing = result.is_err();
            is_refused = result.as_ref().is_err_and(is_refusal);
            if is_refused {
                // Somebody may have deleted the token that stands in for the operator's.
                self.forget_credentials();
            }

            match result {
                Err(ClientError::Unreachable(_)) => sleep(RECONNECT_PERIOD).await,
                _ => sleep(HEARTBEAT_PERIOD).await,
            }
        }
    }

    /// Prints why the registered instance will get no traffic, if the agent knows a reason.
    pub async fn print_warnings(&self, service_port: &ServicePort<'_>) {
        let port = service_port.port();

        for warning in warnings::after_registration(self.user, &self.run.name, &self.id, port).await
        {
            warn(&warning);
        }
    }

    async fn renew(&self, service_port: &ServicePort<'_>) -> Result<(), ClientError> {
        if self.chosen_client().is_none() {
            self.forget_credentials();
        }

        // The heartbeat comes first, so that a registration that fails or is slow does not let it expire.
        if self.may_exist() {
            match self.send_heartbeat().await {
                Ok(()) if self.stage.get() == Stage::Registered => return Ok(()),
                Ok(()) => {}
                Err(ClientError::ErrorStatus { code: 404, .. }) => service_port.confirm_soon(),
                // A new token may be allowed what the earlier token is not.
                Err(error) if is_refusal(&error) && self.stage.get() == Stage::Uncertain => {}
                Err(error) => return Err(error),
            }
        }

        self.register().await?;
        self.send_heartbeat().await
    }

    fn definition(&self, host: &str) -> String {
        let mut checks = self
            .run
            .checks
            .definitions(host, self.run.port())
            .expect("the start has validated the flags");
        checks.push(json!({
            "CheckID": self.heartbeat,
            "Name": HEARTBEAT_NAME,
            "TTL": TTL,
            "DeregisterCriticalServiceAfter": REMOVAL_DELAY,
        }));

        let mut service = self.service.clone();
        service["Checks"] = checks.into();
        service.to_string()
    }

    /// The client for requests whose token the agent stores. It never has an operator's token.
    async fn choose_client(&self) -> Result<Rc<Client>, ClientError> {
        if let Some(client) = self.chosen_client() {
            return Ok(client);
        }

        // The token is pinned, because its file may change meanwhile. A saved token is known only after a response.
        let pinned = self.user.token().map(|secret| self.user.with_token(&secret));
        let user = pinned.as_ref().unwrap_or(self.user);

        let services = [self.run.name.as_str()];
        let narrow =
            within(REQUEST_LIMIT, service_token::in_place_of_operator(user, &services)).await?;
        let chosen_for = user.token();

        let secret = narrow.or_else(|| chosen_for.clone()).unwrap_or_default();
        let client = Rc::new(self.user.with_token(&secret));
        self.credentials.replace(Some(Credentials { client: Rc::clone(&client), chosen_for }));
        Ok(client)
    }

    /// The result of [`Registration::choose_client`], unless the user's token has been rotated since.
    fn chosen_client(&self) -> Option<Rc<Client>> {
        let credentials = self.credentials.borrow();
        let current = credentials.as_ref().filter(|it| it.chosen_for == self.user.token())?;

        Some(Rc::clone(&current.client))
    }

    /// The client for requests whose token the agent does not store.
    async fn client(&self) -> Rc<Client> {
        if self.stage.get() == Stage::Registered
            && let Some(client) = self.chosen_client()
        {
            return client;
        }

        // A new token may be mistyped, or unknown to an agent without a leader. The earlier token serves while it exists.
        let accepted = self.accepted.borrow().clone();
        if let Some(earlier) = accepted {
            let query = Query::new().with_flag("stale", true);
            let probe = within(TOKEN_PROBE_LIMIT, earlier.get("/v1/acl/token/self", &query)).await;
            if !probe.as_ref().is_err_and(is_refusal) {
                return earlier;
            }
        }

        Rc::new(self.user.with_token(&self.user.token().unwrap_or_default()))
    }

    /// Has the token chosen anew, and the instance registered with it.
    fn forget_credentials(&self) {
        self.credentials.take();
        if self.may_exist() {
            self.stage.set(Stage::Uncertain);
        }
    }

    async fn deregister(&self, client: &Client) -> Result<(), ClientError> {
        match put(client, "/v1/agent/service/deregister/", &self.id).await {
            Err(ClientError::ErrorStatus { code: 404, .. }) => Ok(()),
            result => result,
        }
    }

    async fn send_heartbeat(&self) -> Result<(), ClientError> {
        let client = self.client().await;
        let heartbeat = async || put(&client, "/v1/agent/check/pass/", &self.heartbeat).await;

        retrying(REQUEST_LIMIT, heartbeat).await
    }
}

async fn put(client: &Client, route: &str, id: &str) -> Result<(), ClientError> {
    within(REQUEST_LIMIT, client.put(&path(route, id), &Query::new(), "")).await.map(drop)
}
