//! The requests that a client agent passes to its server, because they need rows that it does not get or hold.
//!
//! The server handles them as those of its own clients, without the tokens in its configuration.

use crate::answer::{Answer, Content, Stream};
use crate::blocked::Data;
use crate::call::Call;
use crate::problem::Problem;
use bytes::Bytes;
use catalog::acl::{Access, Resource};
use catalog::{Acl, View};
use gocompat::url::query_escape;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use net::http::LocalBody;
use rutter_core::{
    ApiRequest, ApiResponse, BackupError, BoxFuture, Headers, ReadError, ServerApi, WriteError,
};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// When an agent passes a request on.
#[derive(Clone, Copy, PartialEq, Eq)]
enum When {
    Always,
    /// Unless it knows that it has all rows.
    Filtered,
    /// The same, if the token may not read all nodes: the response does not depend on that right.
    NodesHidden,
    /// The same, if the request is for another datacenter.
    Distant,
    /// The handler decides.
    Requested,
}

/// `None` for a request that no server accepts from an agent.
fn when(call: &Call) -> Option<When> {
    Some(match call.endpoint.pattern {
        "/v1/acl/token/self" | "/v1/acl/replication" => return None,
        "/v1/rutter/agents" | "/v1/rutter/shut-out/" => When::Always,
        "/v1/rutter/invitations" | "/v1/rutter/invitations/" => When::Always,
        "/v1/rutter/nodes" | "/v1/rutter/nodes/" | "/v1/rutter/admission" => When::Always,
        "/v1/rutter/grants/" => When::Always,
        // An agent may not write in the name of another node's source.
        "/v1/rutter/sources/" => When::Always,
        // An agent would have to hold all services or all keys for these.
        "/v1/rutter/weights/" | "/v1/rutter/service-ports/" | "/v1/rutter/session-keys/" => {
            When::Always
        }
        "/v1/rutter/routes" | "/v1/rutter/route-domains/" | "/v1/rutter/route-effect" => {
            When::Always
        }
        "/v1/rutter/route-acme" | "/v1/rutter/route-certificates" | "/v1/rutter/route-file" => {
            When::Always
        }
        "/v1/rutter/drains/" => When::Always,
        "/v1/rutter/drain-tag/" if call.request.head.method != Method::GET => When::Always,
        "/v1/query/" if call.rest.ends_with(b"/execute") => When::Distant,
        "/v1/event/fire/" => When::Distant,
        "/v1/catalog/services" if call.query.has("filter") || call.query.has("node-meta") => {
            When::NodesHidden
        }
        "/v1/rutter/drain/" | "/v1/rutter/flapping/" if call.request.head.method != Method::GET => {
            When::NodesHidden
        }
        "/v1/rutter/history" | "/v1/rutter/history/" | "/v1/rutter/why/" => When::Requested,
        "/v1/rutter/diff" | "/v1/rutter/diff/" => When::Requested,
        "/v1/rutter/blame" | "/v1/rutter/blame/" => When::Requested,
        "/v1/rutter/import/acl/" => When::Filtered,
        "/v1/txn" | "/v1/rutter/status" | "/v1/rutter/route-states" => When::Requested,
        "/v1/query" | "/v1/query/" | "/v1/rutter/audit" | "/v1/rutter/quotas" => When::Filtered,
        other if other.starts_with("/v1/acl/") || other.starts_with("/v1/connect/intentions") => {
            When::Filtered
        }
        other
            if call.request.head.method == Method::GET
                && OF_ROWS.iter().any(|it| other.starts_with(it)) =>
        {
            When::Requested
        }
        _ => return None,
    })
}

/// The reads that have the same result on every node, and whose rows may be more than an agent holds.
const OF_ROWS: [&str; 6] = [
    "/v1/kv/",
    "/v1/catalog/",
    "/v1/health/",
    "/v1/session/",
    "/v1/coordinate/",
    "/v1/internal/ui/",
];

/// A response of a server is passed on in chunks of about this size.
const CHUNK_BYTES: usize = 1 << 20;

/// How the request to a server differs from that of the agent's client.
#[derive(Debug, Clone, Default)]
pub struct Rewrite {
    /// Another path, which must be encoded.
    pub path: Option<String>,
    /// The names of the parameters that are left out.
    pub without: Vec<&'static str>,
    /// Further parameters, encoded as `NAME=VALUE`.
    pub with: Vec<String>,
}

/// Whether the ACL settings of this node refuse more than those of its cluster.
fn has_stricter_acl(view: &View) -> bool {
    view.acl_settings() != View::new(Acl::Off).replaced_by(view.state().clone()).acl_settings()
}

impl Call {
    /// Whether an agent has passed the request to this server.
    pub fn is_forwarded(&self) -> bool {
        self.request.forwarded_for.is_some()
    }

    /// Rejects what an agent passes on for any other endpoint, such as those of this server's own agent.
    pub fn check_forwarded(&self) -> Result<(), Problem> {
        if self.is_forwarded() && when(self).is_none() { Err(Problem::Blocked) } else { Ok(()) }
    }

    /// Whether this is a client agent whose server would give the response that its own rows would.
    pub fn may_forward(&self) -> bool {
        let settings = &self.context.settings;
        settings.access.server.is_some()
            && self.remote.is_none()
            && when(self).is_some()
            && !settings.blocks_any(&[Data::Keys, Data::Services, Data::Nodes, Data::Sessions])
            && !has_stricter_acl(&self.here().reader.view())
    }

    /// Whether this is a client agent that must pass the request on.
    pub fn is_for_server(&self) -> bool {
        let Some(when) = self.context.settings.access.server.as_ref().and_then(|_| when(self))
        else {
            return false;
        };
        let view = self.here().reader.view();
        let is_filtered = view.is_filtered() || view.index().0 == 0;
        match when {
            When::Always => true,
            When::Filtered => is_filtered,
            When::Distant => is_filtered && self.remote.is_some(),
            When::NodesHidden => {
                let permissions = view.authorizer(&self.token);
                is_filtered
                    && !permissions.allows_all(Resource::Node, "", Access::Read)
                    && permissions.allows_any(Resource::Service, Access::Read)
            }
            When::Requested => false,
        }
    }

    /// The server's response. `None` if this agent must respond itself: it denies more than its server, or none responds and
    /// the request accepts what is last known.
    pub async fn forward(&mut self, is_read: bool) -> Result<Option<Answer>, Problem> {
        // The server would apply its own default policy, and return what this agent denies.
        if when(self) == Some(When::Requested) && has_stricter_acl(&self.here().reader.view()) {
            return Ok(None);
        }

        let accepts_last_known = is_read
            && (self.query.has("stale") || self.query.has("cached"))
            && !matches!(when(self), Some(When::Always | When::Filtered));
        if accepts_last_known && !self.here().reader.contact().has_leader {
            return Ok(None);
        }
        Ok(self.send_to_server().await?.map(answer))
    }

    /// The response of the server; `None` without one.
    pub async fn send_to_server(&mut self) -> Result<Option<ApiResponse>, Problem> {
        self.send_rewritten(&Rewrite::default()).await
    }

    /// Like [`Call::send_to_server`], for a request that differs from the client's.
    pub(crate) async fn send_rewritten(
        &mut self,
        rewrite: &Rewrite,
    ) -> Result<Option<ApiResponse>, Problem> {
        let Some(server) = self.context.settings.access.server.clone() else { return Ok(None) };
        let body = self.body().await?;
        self.request.put_back(body.clone());

        let is_blocking = self.request.head.method == Method::GET && self.query.has("index");
        let interruption = if is_blocking { &self.draining } else { &self.ending };
        let request = self.for_server(body.clone(), rewrite);
        let mut sent = interruption.run_until_cancelled(server.send(request)).await;
        if sent.is_none() && !self.ending.is_cancelled() {
            // This agent restarts, so it asks for the current result instead of waiting for a change.
            let mut rewrite = rewrite.clone();
            rewrite.without.push("index");
            let request = self.for_server(body, &rewrite);
            sent = self.ending.run_until_cancelled(server.send(request)).await;
        }

        Ok(Some(sent.ok_or(ReadError::Stopped)??))
    }

    fn for_server(&self, body: Bytes, rewrite: &Rewrite) -> ApiRequest {
        let head = &self.request.head;
        let mut headers = passed(&head.headers);
        let token = self.credential().tokens.pop();
        headers.extend(
            token.map(|it| ("x-consul-token".to_owned(), it.secret().0.as_bytes().to_vec())),
        );
        headers.push(("x-rutter-request-id".to_owned(), self.id.as_bytes().to_vec()));

        let mut pairs = Vec::new();
        for pair in head.uri.query().unwrap_or_default().split('&') {
            let name = pair.split_once('=').map_or(pair, |(name, _)| name);
            if name == "token" || rewrite.without.contains(&name) {
                continue;
            }

            if pair == "near=_agent" && self.remote.is_none() {
                let node = self.context.identity.node_name.as_str();
                pairs.push(format!("near={}", query_escape(node)));
            } else {
                pairs.push(pair.to_owned());
            }
        }
        pairs.extend_from_slice(&rewrite.with);

        let path = rewrite.path.as_deref().unwrap_or(head.uri.path());
        let target = format!("{path}?{}", pairs.join("&"));
        let client = self.request.peer;
        let agent = self.request.peer;
        ApiRequest { method: head.method.to_string(), target, headers, body, client, agent }
    }
}

/// The headers that mean the same at both nodes.
fn passed(headers: &HeaderMap) -> Headers {
    let is_passed = |name: &str| match name {
        "x-consul-token"
        | "x-consul-default-acl-policy"
        | "x-rutter-hidden"
        | "x-rutter-request-id" => false,
        "age" | "allow" | "cache-control" | "content-type" | "retry-after" | "x-cache" => true,
        "content-security-policy" | "x-content-type-options" => true,
        _ => name.starts_with("x-consul-") || name.starts_with("x-rutter-"),
    };
    let passed = headers.iter().filter(|(name, _)| is_passed(name.as_str()));
    passed.map(|(name, value)| (name.to_string(), value.as_bytes().to_vec())).collect()
}

/// The response for the agent's client.
pub fn answer(ApiResponse { status, headers, body, rest }: ApiResponse) -> Answer {
    let valid = |(name, value): (String, Vec<u8>)| {
        HeaderName::try_from(name).ok().zip(HeaderValue::try_from(value).ok())
    };
    // A stream has its type among its headers.
    let is_kind = |(name, _): &(HeaderName, _)| name == CONTENT_TYPE && rest.is_none();
    let (kind, headers): (Vec<_>, _) = headers.into_iter().filter_map(valid).partition(is_kind);
    let content = match (kind.first(), rest) {
        (_, Some(rest)) => Content::Stream(Stream::received(Some(body), rest)),
        (None, _) => Content::Nothing,
        (Some((_, kind)), _) if kind == "application/json" => {
            Content::Typed("application/json", body)
        }
        (Some(_), _) => Content::Text(body),
    };
    Answer {
        status: StatusCode::from_u16(status).unwrap_or(StatusCode::BAD_GATEWAY),
        content,
        headers,
    }
}

/// The API of a server for its agents.
pub(crate) struct ForAgents {
    pub local: net::http::Local,
    pub ending: CancellationToken,
    /// The running requests, for which a restart waits.
    pub running: TaskTracker,
    pub rates: std::sync::Arc<crate::rates::Rates>,
}

impl ServerApi for ForAgents {
    fn admits_write(&self) -> bool {
        self.rates.admit(crate::admission::Class::Write, "of an agent").is_ok()
    }

    fn send(&self, request: ApiRequest) -> BoxFuture<'_, Result<ApiResponse, WriteError>> {
        Box::pin(async move {
            let ApiRequest { method, target, headers, body, client, agent } = request;
            let head = http::Request::builder().method(method.as_str()).uri(target);
            let request = headers
                .into_iter()
                .fold(head, |head, (name, value)| head.header(name, value))
                .body(body);
            let request = request.map_err(|error| WriteError::Unsupported(error.to_string()))?;

            let _running = self.running.token();
            if self.ending.is_cancelled() {
                return Err(WriteError::Stopped);
            }
            let (head, mut chunks) =
                self.local.send_from(request, agent, Some(client)).await.into_parts();
            let body = chunks
                .read(CHUNK_BYTES)
                .await
                .map_err(|error| WriteError::Unknown(error.to_string()))?;
            // The agent continues a blocking query at another server.
            if self.ending.is_cancelled() && method == "GET" {
                return Err(WriteError::Stopped);
            }
            let rest = (body.len() >= CHUNK_BYTES).then(|| read_ahead(chunks));
            Ok(ApiResponse {
                status: head.status.as_u16(),
                headers: passed(&head.headers),
                body,
                rest,
            })
        })
    }
}

/// Makes each further chunk of a response when the one before is taken.
fn read_ahead(mut body: LocalBody) -> mpsc::Receiver<Result<Bytes, BackupError>> {
    let (chunks, rest) = mpsc::channel(1);
    tokio::spawn(async move {
        while let Ok(room) = chunks.reserve().await {
            match body.read(CHUNK_BYTES).await {
                Ok(chunk) if chunk.is_empty() => return,
                Ok(chunk) => room.send(Ok(chunk)),
                Err(error) => return room.send(Err(BackupError::Refused(error.to_string()))),
            }
        }
    });
    rest
}
