//! The short path of a repeated read: look up the finished response, confirm it, and send it again (decision 0051).
//!
//! Only the ordinary path makes responses. This one skips the steps that depend on nothing but the request, and keeps the rate
//! limits, the metrics, the log and the audit file.

use super::record::Record;
use super::{Exchange, REQUEST_ID, RouteMatch, Router};
use crate::access::remembered::TokenSource;
use crate::cache::{FinishedRead, RequestKey};
use crate::read::CacheHit;
use http::request::Parts;
use http::{HeaderValue, StatusCode};
use net::http::{Body, Response};
use std::net::SocketAddr;
use std::time::Instant;

impl Router {
    /// The response to a request that was answered before, if that response is still right.
    pub(super) fn repeat(&self, head: &Parts, peer: SocketAddr) -> Option<Response> {
        let shared = &self.shared;
        let finished = shared.cache.find_finished(&RequestKey::of(self.port?, head)?)?;
        let FinishedRead { dialect, route, .. } = *finished;

        let began = Instant::now();
        let confirmation = finished.preconditions.confirm(&shared.context)?;

        // From here on there is no way back, because the ordinary path would count the request a second time.
        let rates = &shared.context.settings.rates;
        if let Err(problem) = rates.admit(route.class, route.endpoint.pattern) {
            let exchange = Exchange::begin(shared, dialect, &self.ids, head, peer);
            return Some(exchange.finish_inline(route, exchange.answer_or_error(Err(problem))));
        }

        let id = self.ids.of(&head.headers);
        let record = Record {
            began,
            peer,
            method: &head.method,
            path: head.uri.path(),
            id: &id,
            accessor: confirmation.auth.accessor(),
            status: StatusCode::OK,
        };
        record.publish(shared, dialect, route);
        shared.cache.count_repeated();

        let mut response = Response::new(Body::whole(finished.body.clone()));
        let headers = response.headers_mut();
        *headers = finished.headers.clone();
        headers.insert(REQUEST_ID, id);
        finished.preconditions.renew(headers, &confirmation);
        Some(response)
    }

    /// Offers a response for [`Router::repeat`].
    ///
    /// Its body must have come from the cache, so that a result which is read only once costs nothing here.
    pub(super) fn keep(
        &self,
        route: RouteMatch,
        hit: CacheHit,
        source: TokenSource,
        response: &Response,
    ) {
        let key = self.port.and_then(|port| RequestKey::of(port, &hit.call.request.head));
        let Some(key) = key else { return };
        let Some(body) = response.body().as_whole() else { return };
        if response.status() != StatusCode::OK {
            return;
        }

        self.shared.cache.offer_finished(&key, response.headers(), body.len() + hit.size(), || {
            let dialect = hit.call.dialect;
            let preconditions = hit.into_preconditions(source)?;

            // The placeholder keeps the header's position, and is cloned without a reference count.
            let mut headers = response.headers().clone();
            headers.insert(REQUEST_ID, HeaderValue::from_static(""));
            Some(FinishedRead { dialect, route, preconditions, headers, body: body.clone() })
        });
    }
}
