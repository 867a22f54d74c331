//! `GET /v1/rutter/openapi.json`: the OpenAPI document. It says nothing about the cluster, so it needs no token.

use bytes::Bytes;
use http::StatusCode;
use rutter_http::answer::{Answer, Content};
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::sync::LazyLock;

/// Built at the first request, because most agents never get one.
static DOCUMENT: LazyLock<Bytes> = LazyLock::new(|| openapi::document().to_string().into());

/// Returns the document.
pub async fn document(_call: Call) -> Result<Answer, Problem> {
    Ok(Answer::new(StatusCode::OK, Content::Json(DOCUMENT.clone())))
}
