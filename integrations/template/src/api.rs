//! The HTTP APIs of nixy and bamboo, each for the template of one sink, which has the data as pages.
//!
//! bamboo's services are keys below `bamboo/`, with the names and the values that it gives its nodes in ZooKeeper.
//!
//! Source: nixy, `nixy.go`; bamboo, `api`.

use catalog::{Command, KvCondition, KvWrite};
use http::StatusCode;
use model::{KvKey, Owner};
use rutter_core::Page;
use rutter_http::blocked::{Data, reject_if};
use rutter_http::dialect::{
    Answer, Call, Class, Content, Dialect, Handler, Problem, Route, Routes, Verb,
};
use rutter_http::{act, sink_pages};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// One of the two APIs.
pub struct ForTemplate {
    /// The name of the sink.
    pub sink: String,
    /// [`NIXY`] or [`BAMBOO`].
    pub routes: &'static Routes,
}

/// nixy accepts any method.
macro_rules! any_method {
    ($pattern:literal, $handler:path) => {{
        const HANDLER: Handler = Handler::Query(|call| Box::pin($handler(call)));
        Route::new(
            $pattern,
            Class::Bulk,
            &[(Verb::Get, HANDLER), (Verb::Post, HANDLER), (Verb::Put, HANDLER)],
        )
    }};
}

pub static NIXY: Routes = Routes::new(&[
    any_method!("/", version),
    any_method!("/v1/config", data),
    any_method!("/v1/health", health),
    any_method!("/v1/metrics", metrics),
    any_method!("/v1/reload", reload),
]);

pub static BAMBOO: Routes = Routes::new(&[
    Route::new(
        "/status",
        Class::Read,
        &[(Verb::Get, Handler::Act(|_| Box::pin(async { Ok(ok("OK")) })))],
    ),
    Route::new("/api/state", Class::Bulk, &[(Verb::Get, act!(data))]),
    Route::new(
        "/api/services",
        Class::Read,
        &[(Verb::Get, act!(services)), (Verb::Post, act!(upsert))],
    ),
    Route::new(
        "/api/services/",
        Class::Write,
        &[(Verb::Put, act!(upsert)), (Verb::Delete, act!(delete))],
    ),
    // The source follows Marathon's stream of events, so the event has no news.
    Route::new("/api/marathon/event_callback", Class::Write, &[(Verb::Post, act!(event))]),
]);

impl Dialect for ForTemplate {
    fn routes(&self) -> &'static Routes {
        self.routes
    }

    fn refuse(&self, problem: &Problem) -> Answer {
        let (status, text) = match problem {
            Problem::Own { status, text, .. } => (*status, text.as_str()),
            Problem::Bad(text) => (StatusCode::BAD_REQUEST, text.as_str()),
            Problem::NoEndpoint(_) => (StatusCode::NOT_FOUND, "404 page not found"),
            Problem::WrongMethod(_) => (StatusCode::METHOD_NOT_ALLOWED, "method not allowed"),
            Problem::Blocked
            | Problem::Restricted
            | Problem::Denied { .. }
            | Problem::Unverified(_) => (StatusCode::FORBIDDEN, "permission denied"),
            Problem::OverQuota { text, .. } => (StatusCode::FORBIDDEN, text.as_str()),
            Problem::Body(_) | Problem::OverLimit { .. } => {
                (StatusCode::BAD_REQUEST, "the body is incomplete or too large")
            }
            problem if problem.is_temporary() => {
                (StatusCode::SERVICE_UNAVAILABLE, "the catalog is not available; retry")
            }
            _ => {
                (StatusCode::INTERNAL_SERVER_ERROR, "the request failed; read before repeating it")
            }
        };
        Answer::text(status, format!("{text}\n"))
    }

    fn owner(&self) -> Owner {
        Owner::new("bamboo")
    }
}

fn ok(text: impl Into<bytes::Bytes>) -> Answer {
    Answer::text(StatusCode::OK, text)
}

/// A page of the sink.
async fn page(call: &Call, name: &str) -> Result<String, Problem> {
    sink_pages::must_use(call, name)?;
    let sink = &call.dialect_as::<ForTemplate>().sink;
    let found = call.context.sinks.as_ref().and_then(|sinks| sinks.find("template", sink));
    let page = if let Some(found) = found {
        sink_pages::must_read_keys(call, &*found, name)?;
        found.page(name).await
    } else {
        None
    };
    let text = match page {
        Some(Ok(Page::Json(text) | Page::Text(text))) => return Ok(text),
        Some(Err(diagnostic)) => format!("{}: {}", diagnostic.cause, diagnostic.detail),
        None => format!("the sink {sink:?} does not run; see `rutter sinks`"),
    };
    Err(Problem::Own { status: StatusCode::SERVICE_UNAVAILABLE, code: "", text })
}

fn json_as_it_is(status: StatusCode, text: String) -> Answer {
    Answer::new(status, Content::Typed("application/json; charset=utf-8", text.into()))
}

async fn data(call: Call) -> Result<Answer, Problem> {
    Ok(json_as_it_is(StatusCode::OK, page(&call, "data").await?))
}

async fn services(call: Call) -> Result<Answer, Problem> {
    Ok(json_as_it_is(StatusCode::OK, page(&call, "services").await?))
}

async fn version(call: Call) -> Result<Answer, Problem> {
    if !call.rest.is_empty() {
        return Err(Problem::NoEndpoint(call.name()));
    }
    let date = &call.context.identity.build_date;
    Ok(ok(format!("version: rutter {}\ncommit: \ndate: {date}\n", env!("CARGO_PKG_VERSION"))))
}

async fn health(call: Call) -> Result<Answer, Problem> {
    let text = page(&call, "health").await?;
    let found: Value = serde_json::from_str(&text).unwrap_or_default();
    let is_healthy = |part: &Value| part["Healthy"] == true;
    let endpoints = found["Endpoints"].as_array().map(Vec::as_slice).unwrap_or_default();
    // An agent without a source gets the apps from another one.
    let is_well = is_healthy(&found["Config"])
        && is_healthy(&found["Template"])
        && (endpoints.is_empty() || endpoints.iter().any(is_healthy));
    Ok(json_as_it_is(
        if is_well { StatusCode::OK } else { StatusCode::INTERNAL_SERVER_ERROR },
        text,
    ))
}

async fn metrics(call: Call) -> Result<Answer, Problem> {
    let text = page(&call, "metrics").await?;
    Ok(Answer::new(StatusCode::OK, Content::Typed("text/plain; version=0.0.4", text.into())))
}

async fn reload(call: Call) -> Result<Answer, Problem> {
    Ok(Answer::text(StatusCode::ACCEPTED, page(&call, "reload").await?))
}

async fn event(mut call: Call) -> Result<Answer, Problem> {
    call.body().await?;
    Ok(ok("Got it!"))
}

/// An id with its leading slash.
fn absolute(id: &str) -> Result<String, Problem> {
    match id {
        "" => Err(Problem::bad("can not use empty ID")),
        _ => Ok(format!("/{}", id.strip_prefix('/').unwrap_or(id))),
    }
}

async fn write(
    call: &Call,
    id: &str,
    command: impl FnOnce(KvKey) -> Command,
) -> Result<(), Problem> {
    let key = format!("bamboo/{}", gocompat::url::query_escape(id));
    let permissions = call.authorizer();
    reject_if(call.context.settings.blocked(Data::Keys).has(&key))?;
    Problem::unless(permissions.key_write(&key), "key:write", &key)?;
    call.write(call.here(), &permissions, vec![command(KvKey::new(key.as_bytes()))], "")
        .await
        .map(drop)
}

/// As in bamboo, the id is that of the body, also if the path has one.
async fn upsert(mut call: Call) -> Result<Answer, Problem> {
    let invalid = |_| Problem::bad("Unable to decode JSON request");
    let body = call.body().await?;
    let limit = call.context.settings.kv_max_value_size;
    if body.len() > limit {
        return Err(Problem::OverLimit {
            size: body.len() as u64,
            limit,
            setting: "kv_max_value_size",
        });
    }
    let given: BTreeMap<String, Value> = serde_json::from_slice(&body).map_err(invalid)?;
    let field = |name| {
        given
            .iter()
            .find(|(key, _)| key.eq_ignore_ascii_case(name))
            .map_or(Value::Null, |(_, value)| value.clone())
    };
    let text =
        |name| serde_json::from_value::<Option<String>>(field(name)).map(Option::unwrap_or_default);
    let id = absolute(&text("id").map_err(invalid)?)?;
    let acl = text("acl").map_err(invalid)?;
    let config: Option<BTreeMap<String, String>> =
        serde_json::from_value(field("config")).map_err(invalid)?;
    let mut stored = config.clone().unwrap_or_default();
    stored.extend((!acl.is_empty()).then(|| ("Acl".to_owned(), acl.clone())));
    let value = json!({ "version": "2", "config": stored }).to_string().into_bytes().into();
    let put =
        |key| Command::KvPut(KvWrite { key, value, flags: 0, condition: KvCondition::Always });
    write(&call, &id, put).await?;
    Ok(Answer::json(&json!({ "Id": id, "Acl": acl, "Config": config })))
}

async fn delete(call: Call) -> Result<Answer, Problem> {
    write(&call, &absolute(&call.name())?, |key| Command::KvDelete(key, None)).await?;
    Ok(Answer::json(&Value::Null))
}
