//! The watch of a route's switch, since format 23.

use super::routes::parse;
use crate::format::error::Fault;
use model::route::{self, Verdict};
use model::{Index, ServiceName, Timestamp};
use prost::Message;
use std::time::Duration;

/// The verdicts by their numbers.
const VERDICTS: [Option<Verdict>; 6] = [
    None,
    Some(Verdict::Passed),
    Some(Verdict::Unjudged),
    Some(Verdict::Undone),
    Some(Verdict::Stranded),
    Some(Verdict::Cancelled),
];

#[derive(Clone, PartialEq, Message)]
pub(in crate::format) struct SwitchWatch {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(uint64, tag = "2")]
    until: u64,
    #[prost(message, required, tag = "3")]
    from: Target,
    #[prost(message, required, tag = "4")]
    to: Target,
    #[prost(message, required, tag = "5")]
    baseline: Sample,
    #[prost(message, required, tag = "6")]
    seen: Sample,
    #[prost(uint32, tag = "7")]
    verdict: u32,
}

#[derive(Clone, PartialEq, Message)]
struct Target {
    #[prost(string, tag = "1")]
    service: String,
    #[prost(string, optional, tag = "2")]
    tag: Option<String>,
    #[prost(string, optional, tag = "3")]
    port: Option<String>,
}

#[derive(Clone, PartialEq, Message)]
struct Sample {
    #[prost(uint64, tag = "1")]
    requests: u64,
    #[prost(uint64, tag = "2")]
    failures: u64,
    #[prost(uint64, tag = "3")]
    response_ms: u64,
}

impl From<&route::SwitchWatch> for SwitchWatch {
    fn from(watch: &route::SwitchWatch) -> Self {
        let number = VERDICTS.iter().position(|verdict| *verdict == watch.verdict);

        SwitchWatch {
            id: watch.id.0,
            until: watch.until.0,
            from: (&watch.from).into(),
            to: (&watch.to).into(),
            baseline: watch.baseline.into(),
            seen: watch.seen.into(),
            verdict: number.expect("each verdict has a number") as u32,
        }
    }
}

impl TryFrom<SwitchWatch> for route::SwitchWatch {
    type Error = Fault;

    fn try_from(watch: SwitchWatch) -> Result<Self, Fault> {
        let Some(verdict) = VERDICTS.get(watch.verdict as usize) else {
            return Err(Fault::Damaged(format!("a watch has the verdict {}", watch.verdict)));
        };

        Ok(route::SwitchWatch {
            id: Index(watch.id),
            until: Timestamp(watch.until),
            from: watch.from.try_into()?,
            to: watch.to.try_into()?,
            baseline: watch.baseline.into(),
            seen: watch.seen.into(),
            verdict: *verdict,
        })
    }
}

impl From<&route::Target> for Target {
    fn from(target: &route::Target) -> Self {
        Target {
            service: target.service.to_string(),
            tag: target.tag.as_ref().map(ToString::to_string),
            port: target.port.as_ref().map(ToString::to_string),
        }
    }
}

impl TryFrom<Target> for route::Target {
    type Error = Fault;

    fn try_from(target: Target) -> Result<Self, Fault> {
        Ok(route::Target {
            service: ServiceName::new(target.service),
            tag: target.tag.as_deref().map(parse).transpose()?,
            port: target.port.as_deref().map(parse).transpose()?,
        })
    }
}

impl From<route::Sample> for Sample {
    fn from(route::Sample { requests, failures, response_time }: route::Sample) -> Self {
        Sample {
            requests,
            failures,
            response_ms: response_time.as_millis().try_into().unwrap_or(u64::MAX),
        }
    }
}

impl From<Sample> for route::Sample {
    fn from(Sample { requests, failures, response_ms }: Sample) -> Self {
        route::Sample { requests, failures, response_time: Duration::from_millis(response_ms) }
    }
}
