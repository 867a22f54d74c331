//! `/v1/agent/monitor`: sends the lines of the log as they are written, until the client or the agent ends.
//!
//! The response is never compressed, since that would delay lines. Source: Consul, "Agent HTTP API: Stream Logs".

use bytes::Bytes;
use http::StatusCode;
use net::http::{ChunkSource, NextChunk};
use rutter_core::{BoxFuture, LogLevel, LogLines};
use rutter_http::answer::{Answer, Content, Stream};
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// `GET monitor`.
pub async fn monitor(call: Call) -> Result<Answer, Problem> {
    call.must_read_agent()?;
    let level = level(call.query.first("loglevel").unwrap_or_default())?;
    let Some(log) = &call.context.log else { return Err(Problem::Disabled("Monitor")) };
    let lines = match log.follow(level, call.query.has("logjson")) {
        Ok(lines) => lines,
        Err(error) => return Ok(Answer::text(StatusCode::TOO_MANY_REQUESTS, error.to_string())),
    };
    // In a quiet log, no failing write would show that the client has disconnected.
    let end = call.request.ended(call.draining.clone());
    Ok(Answer::new(StatusCode::OK, Content::Stream(Stream::new(Monitor { lines, end }))))
}

fn level(name: &str) -> Result<LogLevel, Problem> {
    Ok(match name.to_ascii_uppercase().as_str() {
        "TRACE" => LogLevel::Trace,
        "DEBUG" => LogLevel::Debug,
        "" | "INFO" => LogLevel::Info,
        "WARN" => LogLevel::Warn,
        "ERR" | "ERROR" => LogLevel::Error,
        _ => return Err(Problem::Bad(format!("Unknown log level: {name}"))),
    })
}

struct Monitor {
    lines: Box<dyn LogLines>,
    /// Ends with the client or the server.
    end: BoxFuture<'static, ()>,
}

impl ChunkSource for Monitor {
    fn next(mut self: Box<Self>) -> NextChunk {
        Box::pin(async move {
            let lines = tokio::select! {
                biased;
                lines = self.lines.next() => lines,
                () = &mut self.end => return None,
            };
            Some((Bytes::from(lines), self as Box<dyn ChunkSource>))
        })
    }

    fn waits(&self) -> bool {
        true
    }
}
