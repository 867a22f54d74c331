//! Tells from the output of a failing probe what must be repaired.
//!
//! The catalog has neither the definition of an agent's check nor a typed error. But the outputs are Go's texts, which
//! clients rely on, so they are as stable as a field.

use super::outputs;
use model::{Check, Status};

/// Why a probe fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Symptom {
    /// The URL or the address of the check is malformed, so the check can never pass.
    MalformedTarget,
    /// Nothing listens at the target.
    Refused,
    /// The target's host name does not resolve.
    UnknownHost,
    /// The target's certificate is not accepted.
    Certificate,
    /// The target does not respond in time.
    Silent,
    /// The program responds with an HTTP status that is no success.
    ErrorStatus,
}

const PHRASES: &[(&str, Symptom)] = &[
    (outputs::UNSUPPORTED_SCHEME, Symptom::MalformedTarget),
    (outputs::NO_HOST, Symptom::MalformedTarget),
    ("missing port in address", Symptom::MalformedTarget),
    ("too many colons in address", Symptom::MalformedTarget),
    ("invalid port", Symptom::MalformedTarget),
    ("unknown port", Symptom::MalformedTarget),
    ("connection refused", Symptom::Refused),
    ("no such host", Symptom::UnknownHost),
    ("failed to verify certificate", Symptom::Certificate),
    ("i/o timeout", Symptom::Silent),
    ("deadline exceeded", Symptom::Silent),
];

impl Symptom {
    /// `None` unless the check is a probe that fails in a known way. The output of a script or a report is anybody's text.
    pub fn of(check: &Check) -> Option<Symptom> {
        let is_probe = matches!(check.kind.as_str(), "http" | "tcp" | "udp" | "grpc" | "h2ping");
        if !is_probe || check.status != Status::Critical {
            return None;
        }

        // The body of the response follows, in which the program may report errors of its own.
        if check.output.starts_with(outputs::RESPONSE_PREFIX) {
            return Some(Symptom::ErrorStatus);
        }
        if check.output.starts_with(outputs::PARSE_ERROR_PREFIX) {
            return Some(Symptom::MalformedTarget);
        }

        PHRASES
            .iter()
            .find(|(phrase, _)| check.output.contains(phrase))
            .map(|(_, symptom)| *symptom)
    }

    /// What an operator can do.
    pub fn remedy(self) -> &'static str {
        match self {
            Symptom::MalformedTarget => {
                "register the check again, with a URL like http://HOST:PORT/PATH or an address like HOST:PORT"
            }
            Symptom::Refused => {
                "start the program, make it listen on the address that is checked, or correct that address"
            }
            Symptom::UnknownHost => "make the check's host name resolve on its agent",
            Symptom::Certificate => "replace the certificate, or correct the check's TLS settings",
            Symptom::Silent => "see whether the program hangs, or a firewall drops the probe",
            Symptom::ErrorStatus => "repair what the program reports, or correct the check's path",
        }
    }
}
