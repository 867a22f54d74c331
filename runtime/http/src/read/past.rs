//! `?at=`: a read of the catalog as it was at an index or a time.
//!
//! The state is restored from the history for each request, and read with the permissions that the token has now.

use super::ReadRequest;
use crate::answer::Answer;
use crate::problem::{Problem, Stop};
use catalog::{Interest, View};
use http::HeaderName;
use jiff::civil::{DateTime, Time};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Span, ZonedDateTime};
use model::{Index, Timestamp};
use rutter_core::CatalogReader;
use std::fmt;
use std::sync::Arc;

/// The index of the state that a response shows.
const AT: HeaderName = HeaderName::from_static("x-rutter-at");

/// A point in the history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum At {
    /// After the entry with this index.
    Index(Index),
    /// After the last entry until this time.
    Time(Timestamp),
}

/// A text that has none of the forms that [`At::parse`] reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvalidAt(String);

impl fmt::Display for InvalidAt {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{} is neither an index such as 1234, a duration such as 10m or 1d, nor a time such as 14:05 or \
             2026-01-31T14:05:00+01:00",
            gocompat::quote(&self.0)
        )
    }
}

impl std::error::Error for InvalidAt {}

impl At {
    /// Parses an index, a duration before `now`, a time, or `@` with seconds since 1970. A time without an offset is in
    /// the zone of `now`, and one without a date is the last such time. The error lists the forms.
    pub fn parse(text: &str, now: &ZonedDateTime) -> Result<At, InvalidAt> {
        let text = text.trim();
        if let Ok(index) = text.parse() {
            return Ok(At::Index(Index(index)));
        }
        let time = time_of(text, now).ok_or_else(|| InvalidAt(text.to_owned()))?;
        Ok(At::Time(Timestamp(u64::try_from(time.as_millisecond()).unwrap_or(0))))
    }

    /// Parses the value of a parameter, in which times without an offset are UTC.
    pub fn of_parameter(call: &crate::call::Call, name: &str, text: &str) -> Result<At, Problem> {
        let now = call.now().to_zoned_datetime(TimeZone::UTC);
        At::parse(text, &now).map_err(|why| Problem::Bad(format!("Invalid {name}: {why}")))
    }

    /// Its index, if the history of a view reaches it.
    pub fn index(self, view: &View) -> Result<Index, Stop> {
        view.require(Interest::History)?;
        let window = view.state().window();
        let index = match self {
            At::Index(index) => Some(index).filter(|index| *index >= window.oldest),
            At::Time(time) => view.index_at_time(time),
        };
        let reach = || {
            let since = view.history().next().map_or(view.time(), |(_, entry)| entry.time);
            format!("{window}, and in time from {}", time_text(since))
        };
        match index {
            Some(index) if index <= window.newest => Ok(index),
            Some(index) => {
                Err(Problem::Bad(format!("index {index} does not exist yet: {}", reach())).into())
            }
            None => Err(Problem::gone(format!("{self} is too long ago: {}", reach())).into()),
        }
    }

    /// The view at this point.
    pub(super) fn view(self, present: &View) -> Result<Arc<View>, Stop> {
        let past = present.at(self.index(present)?);
        Ok(Arc::new(past.map_err(|window| Problem::gone(window.to_string()))?))
    }
}

impl fmt::Display for At {
    /// In a form that [`At::parse`] reads in any time zone.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            At::Index(index) => index.fmt(out),
            At::Time(time) => out.write_str(&time_text(*time)),
        }
    }
}

/// A time of the log in RFC 3339.
pub fn time_text(time: Timestamp) -> String {
    let ms = i64::try_from(time.0).unwrap_or(i64::MAX);
    jiff::Timestamp::from_millisecond(ms).unwrap_or_default().to_string()
}

fn time_of(text: &str, now: &ZonedDateTime) -> Option<jiff::Timestamp> {
    if let Some(seconds) = text.strip_prefix('@') {
        return jiff::Timestamp::from_second(seconds.parse().ok()?).ok();
    }
    if text.eq_ignore_ascii_case("now") {
        return Some(now.timestamp());
    }
    if let Ok(nanos) = gocompat::duration::parse(text.trim_end_matches("ago").trim_end()) {
        return now.timestamp().checked_sub(SignedDuration::from_nanos(nanos).abs()).ok();
    }
    // Days and weeks, which Go lacks. jiff would also read a time of day as a duration.
    if !text.contains(':')
        && let Ok(span) = text.parse::<Span>()
    {
        return Some(now.checked_sub(span.abs()).ok()?.timestamp());
    }
    if let Some(time) = with_name_of_zone(text, now.time_zone()) {
        return Some(time);
    }
    // In a query string, the `+` of an offset has become a space.
    let with_plus =
        || text.rsplit_once(' ').and_then(|(time, offset)| format!("{time}+{offset}").parse().ok());
    if let Some(time) = text.parse().ok().or_else(with_plus) {
        return Some(time);
    }
    if let Ok(civil) = text.parse::<DateTime>() {
        return Some(civil.to_zoned_datetime(now.time_zone().clone()).ok()?.timestamp());
    }
    let padded = if text.find(':') == Some(1) { format!("0{text}") } else { text.to_owned() };
    // jiff would ignore an offset after a time.
    let is_plain = padded.bytes().all(|byte| byte.is_ascii_digit() || b":.".contains(&byte));
    if !is_plain {
        return None;
    }
    let time = padded.parse::<Time>().ok()?;
    let today = now.with().time(time).build().ok()?;
    Some(if today > *now { today.yesterday().ok()? } else { today }.timestamp())
}

/// A time as commands print it, such as `2026-01-31 14:05:00 CET`. The name must be that of `zone` at that time, or UTC.
fn with_name_of_zone(text: &str, zone: &TimeZone) -> Option<jiff::Timestamp> {
    let (civil, name) = text.rsplit_once(' ')?;
    let civil = civil.parse::<DateTime>().ok()?;
    let local = zone.to_ambiguous_zoned_datetime(civil);
    let meanings = [local.clone().earlier(), local.later(), civil.to_zoned_datetime(TimeZone::UTC)];
    let mut meanings = meanings.into_iter().flatten();
    Some(meanings.find(|it| it.strftime("%Z").to_string() == name)?.timestamp())
}

impl ReadRequest<'_> {
    /// Responds with a past state. That never changes, so the request does not wait.
    pub(super) async fn answer_at(&mut self, at: At, reader: &dyn CatalogReader) -> Answer {
        let found = async {
            self.options.view(reader).await?;
            let limit = self.call.context.settings.hold_limit;
            let view = reader.hold(Interest::History, limit).await?;
            let index = at.index(&view).map_err(Stop::into_problem)?;
            self.options.at = Some(At::Index(index));
            Ok::<_, Problem>((self.evaluate_at(view, 0, reader).await?.0, index))
        };
        match found.await {
            Ok((found, index)) => self.found(found, reader).with(AT, index.0.into()),
            Err(problem) => self.failed(&problem),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use jiff::tz::offset;

    #[track_caller]
    fn check(text: &str, expected: Option<&str>) {
        let now: jiff::Timestamp = "2026-03-02T12:00:00Z".parse().expect("a time");
        let parsed = At::parse(text, &now.to_zoned_datetime(TimeZone::fixed(offset(1))));
        assert_eq!(parsed.ok().map(|at| at.to_string()).as_deref(), expected, "{text}");
    }

    #[test]
    fn a_point_is_an_index_a_duration_or_a_time() {
        check("1405", Some("1405"));
        for text in ["10m", "-10m", "600s", "10m ago", "12:50", "12:50:00", "@1772452200"] {
            check(text, Some("2026-03-02T11:50:00Z"));
        }
        for text in ["1d", "-1d", "1d ago", "1 day ago", "24h", "2026-03-01 12:00:00 UTC"] {
            check(text, Some("2026-03-01T12:00:00Z"));
        }
        check("1d12h", Some("2026-03-01T00:00:00Z"));
        check("2w", Some("2026-02-16T12:00:00Z"));
        check("2026-03-01 14:05:00 +01", Some("2026-03-01T13:05:00Z"));
        check("2026-03-01 14:05:00 JST", None);
        check("25:00:00", None);
        check("14:05", Some("2026-03-01T13:05:00Z"));
        check("9:05", Some("2026-03-02T08:05:00Z"));
        check("now", Some("2026-03-02T12:00:00Z"));
        check("2026-03-01", Some("2026-02-28T23:00:00Z"));
        check("2026-03-01 14:05", Some("2026-03-01T13:05:00Z"));
        check("2026-03-01T14:05:00.25Z", Some("2026-03-01T14:05:00.25Z"));
        check("2026-03-01T14:05:00+02:00", Some("2026-03-01T12:05:00Z"));
        check("2026-03-01T14:05:00 02:00", Some("2026-03-01T12:05:00Z"));
        check("1900-01-01T00:00:00Z", Some("1970-01-01T00:00:00Z"));
        for text in ["", "-5", "25:00", "14:05+02:00", "yesterday", "@x", "2026-02-30", "1e99h"] {
            check(text, None);
        }
    }
}
