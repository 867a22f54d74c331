//! `/v1/rutter/history-limits`: how much history the cluster keeps. The limits are replicated.

use catalog::{Command, HistoryLimits};
use rutter_core::Consistency;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::ops::RangeInclusive;

/// With less history, client agents would get all their rows again after most changes. More would take the memory of
/// a large catalog on each server.
const ENTRIES: RangeInclusive<u64> = 1_000..=1_000_000;
const BYTES: RangeInclusive<u64> = 1 << 20..=256 << 20;
const AGE_MS: RangeInclusive<u64> = 60_000..=366 * 24 * 3_600_000;

/// `GET`.
pub async fn get(call: Call) -> Result<Answer, Problem> {
    Problem::unless(call.authorizer().operator_read(), "operator:read", "")?;
    Ok(answer(present(&call).await?))
}

/// `PUT` with `entries`, `bytes` or `age`; the others keep their values.
pub async fn put(call: Call) -> Result<Answer, Problem> {
    let permissions = call.authorizer();
    Problem::unless(permissions.operator_write(), "operator:write", "")?;
    let old = present(&call).await?;
    let value = |name, old, parse: fn(&str) -> Option<u64>, range: RangeInclusive<u64>, allowed| {
        let Some(text) = call.query.given(name) else { return Ok(old) };
        let invalid =
            || Problem::Bad(format!("Invalid {name}: it must be {allowed}; nothing changed"));
        parse(text).filter(|value| range.contains(value)).ok_or_else(invalid)
    };
    let number = |text: &str| text.parse().ok();
    let limits = HistoryLimits {
        entries: value("entries", old.entries, number, ENTRIES, "from 1000 to 1000000")?,
        bytes: value("bytes", old.bytes, number, BYTES, "from 1048576 to 268435456")?,
        age_ms: value("age", old.age_ms, millis, AGE_MS, "a duration from 1m to 8784h")?,
    };
    call.write(call.here(), &permissions, vec![Command::SetHistoryLimits(limits)], "").await?;
    Ok(answer(limits))
}

/// A duration of Go, or one with days or weeks.
fn millis(text: &str) -> Option<u64> {
    let of_go = gocompat::duration::parse(text).ok().map(jiff::SignedDuration::from_nanos);
    let days = jiff::SpanRelativeTo::days_are_24_hours();
    let duration = of_go.or_else(|| text.parse::<jiff::Span>().ok()?.to_duration(days).ok())?;
    u64::try_from(duration.as_millis()).ok()
}

async fn present(call: &Call) -> Result<HistoryLimits, Problem> {
    let view = call.requested_datacenter()?.reader.current(Consistency::Default).await?;
    let text = "only the servers of a datacenter have its limits; send the request to one of them";
    view.history_limits().ok_or_else(|| Problem::bad(text))
}

fn answer(limits: HistoryLimits) -> Answer {
    let nanos = i64::try_from(limits.age_ms).unwrap_or(i64::MAX).saturating_mul(1_000_000);
    let age = gocompat::duration::format(nanos);
    Answer::json(&api::HistoryLimits { entries: limits.entries, bytes: limits.bytes, age })
}
