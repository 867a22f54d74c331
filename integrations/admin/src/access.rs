//! `GET /v1/rutter/quotas`: what the token's quotas allow and use. `GET /v1/rutter/audit`: who changed what.

use super::response::of_view;
use api::{AuditEntry, Quota, QuotaUsage};
use catalog::Interest;
use catalog::acl::quotas::{LIMITS, limits, usage};
use jiff::Timestamp;
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{ReadInput, ReadOutput};

/// The number of entries in a response without `limit`.
const DEFAULT_ENTRIES: usize = 100;

/// The most rows that are listed for one entry.
const MAX_ROWS: usize = 100;

/// Lists the quotas of the request's token.
pub fn quotas(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let mut list = Vec::new();
    for quota in input.auth.quotas() {
        let most = limits(quota);
        let used = usage(input.view, input.tenant(), quota, most.map(|most| most.is_some()))?;
        let amount = |name| {
            let at = LIMITS.iter().position(|limit| *limit == name)?;
            Some(QuotaUsage { limit: most[at]?, used: used[at] })
        };
        list.push(Quota {
            name: quota.name.to_string(),
            writes_per_second: quota.writes_per_second,
            key_prefix: quota.key_prefix.to_string(),
            keys: amount("keys"),
            bytes: amount("bytes"),
            service_prefix: quota.service_prefix.to_string(),
            instances: amount("instances"),
        });
    }
    Ok(of_view(input, &list))
}

/// Lists the entries of the history, the newest first. It names rows whatever their rules are, so it needs the right to
/// change those.
pub fn audit(input: &ReadInput) -> Result<ReadOutput, Stop> {
    Problem::unless(input.auth.acl_write(), "acl:write", "")?;
    input.view.require(Interest::History)?;
    let query = &input.call.query;
    let limit = query.given("limit").map_or(Ok(DEFAULT_ENTRIES), str::parse);
    let limit = limit.map_err(|_| Problem::bad("limit must be a whole number"))?;
    let is = |name, value: &str| query.given(name).is_none_or(|requested| requested == value);
    let entries = input.view.history().rev();
    let entries = entries
        .filter(|(_, it)| is("accessor", &it.author.actor) && is("request", &it.author.request));
    let shapes = entries.take(limit).map(|(index, entry)| {
        let author = &entry.author;
        let rows = entry.changed();
        let time = Timestamp::from_millisecond(entry.time.0.cast_signed());
        AuditEntry {
            index: index.0,
            time: format!("{:.3}", time.unwrap_or_default()),
            accessor: author.actor.to_string(),
            request: author.request.to_string(),
            address: author.remote.to_string(),
            more_changed: rows.len().saturating_sub(MAX_ROWS),
            changed: rows.into_iter().take(MAX_ROWS).collect(),
        }
    });
    Ok(of_view(input, &shapes.collect::<Vec<_>>()))
}
