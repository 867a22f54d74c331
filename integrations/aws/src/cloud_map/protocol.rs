//! The two protocols of the API: where a request names its operation, and how bodies are encoded.
//!
//! Source: Smithy 2.0, "AWS JSON 1.1 protocol" and "Smithy RPC v2 CBOR protocol".

use super::error::{Code, Error};
use bytes::Bytes;
use ciborium::Value as Cbor;
use http::StatusCode;
use http::header::{HeaderName, HeaderValue};
use http::request::Parts;
use rutter_http::answer::{self, Answer, Content};
use serde_json::{Map, Value, json};

const TARGET: HeaderName = HeaderName::from_static("x-amz-target");
const ERROR_TYPE: HeaderName = HeaderName::from_static("x-amzn-errortype");
const SMITHY_PROTOCOL: HeaderName = HeaderName::from_static("smithy-protocol");

/// What precedes the name of the operation in the target header, and in the path.
const TARGET_PREFIX: &str = "Route53AutoNaming_v20170314.";
const PATH_PREFIX: &str = "/service/Route53AutoNaming_v20170314/operation/";

/// CBOR's tag for seconds since 1970.
const EPOCH_TAG: u64 = 1;

/// A protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Protocol {
    Json,
    Cbor,
}

impl Protocol {
    /// Whether a request is in this protocol. JSON also takes those for other services of AWS, to reject them.
    pub fn claims(self, head: &Parts) -> bool {
        match self {
            Protocol::Json => head.headers.contains_key(TARGET) && head.uri.path() == "/",
            Protocol::Cbor => head.uri.path().starts_with(PATH_PREFIX),
        }
    }

    /// The name of a request's operation.
    pub fn operation(self, head: &Parts) -> Option<&str> {
        match self {
            Protocol::Json => {
                let target = head.headers.get(TARGET)?.to_str().ok()?;
                // The operation of another service keeps its prefix, so that it is not found.
                target.strip_prefix(TARGET_PREFIX).or(target.contains('.').then_some(target))
            }
            Protocol::Cbor => head.uri.path().strip_prefix(PATH_PREFIX),
        }
    }

    /// The body of a request. An empty one has no members.
    pub fn decode(self, body: &[u8]) -> Result<Value, Error> {
        let decoded = match self {
            _ if body.is_empty() => Ok(Value::Object(Map::new())),
            Protocol::Json => serde_json::from_slice(body).map_err(|why| format!("JSON: {why}")),
            Protocol::Cbor => ciborium::from_reader(body).map_err(|why| format!("CBOR: {why}")),
        };
        decoded.map_err(|why| {
            Error::new(Code::SerializationException, format!("The body is not valid {why}"))
        })
    }

    /// Encodes a value. Members that are null are left out, and all numbers with a fraction are timestamps.
    pub fn encode(self, mut value: Value) -> Bytes {
        remove_nulls(&mut value);
        match self {
            Protocol::Json => answer::json(&value),
            Protocol::Cbor => {
                let mut out = Vec::new();
                ciborium::into_writer(&to_cbor(value), &mut out)
                    .expect("writing to memory does not fail");
                out.into()
            }
        }
    }

    /// The response of `DiscoverInstances` from instances that are encoded already.
    pub fn join(self, instances: &[&Bytes], revision: u64) -> Bytes {
        let (begin, separator, end): (&[u8], &[u8], &[u8]) = match self {
            Protocol::Json => (br#"{"Instances":["#, b",", br#"],"InstancesRevision":"#),
            // A map of two members; the first is an array of indefinite length.
            Protocol::Cbor => (b"\xa2\x69Instances\x9f", b"", b"\xff\x71InstancesRevision"),
        };
        let size: usize = instances.iter().map(|one| one.len() + separator.len()).sum();
        let mut out = Vec::with_capacity(size + 64);
        out.extend_from_slice(begin);
        for (number, instance) in instances.iter().enumerate() {
            if number > 0 {
                out.extend_from_slice(separator);
            }
            out.extend_from_slice(instance);
        }
        out.extend_from_slice(end);
        out.extend_from_slice(&self.encode(revision.into()));
        out.extend((self == Protocol::Json).then_some(b'}'));
        out.into()
    }

    /// A response with an encoded body.
    pub fn answer(self, status: StatusCode, body: Bytes) -> Answer {
        match self {
            Protocol::Json => {
                Answer::new(status, Content::Typed("application/x-amz-json-1.1", body))
            }
            Protocol::Cbor => Answer::new(status, Content::Typed("application/cbor", body))
                .with(SMITHY_PROTOCOL, HeaderValue::from_static("rpc-v2-cbor")),
        }
    }

    /// The response to an error, perhaps with the status that the service model has for it.
    pub fn error(self, error: &Error, is_modelled: bool) -> Answer {
        let code = error.code.name();
        let kind = match self {
            Protocol::Json => code.to_owned(),
            Protocol::Cbor => format!("com.amazonaws.servicediscovery#{code}"),
        };
        let mut body = json!({ "__type": kind, "Message": error.message });
        for (name, value) in &error.members {
            body[name] = value.as_str().into();
        }
        let answer = self.answer(error.status(is_modelled), self.encode(body));
        match self {
            Protocol::Json => answer.with(ERROR_TYPE, HeaderValue::from_static(code)),
            Protocol::Cbor => answer,
        }
    }
}

fn remove_nulls(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        Value::Object(members) => {
            members.retain(|_, value| !value.is_null());
            members.values_mut().for_each(remove_nulls);
        }
        _ => {}
    }
}

fn to_cbor(value: Value) -> Cbor {
    match value {
        Value::Null => Cbor::Null,
        Value::Bool(truth) => truth.into(),
        Value::Number(number) => match number.as_u64() {
            Some(whole) => whole.into(),
            None => Cbor::Tag(EPOCH_TAG, Box::new(number.as_f64().unwrap_or_default().into())),
        },
        Value::String(text) => text.into(),
        Value::Array(items) => Cbor::Array(items.into_iter().map(to_cbor).collect()),
        Value::Object(members) => Cbor::Map(
            members.into_iter().map(|(name, value)| (name.into(), to_cbor(value))).collect(),
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cbor_has_the_bytes_of_botocore() {
        let request = b"\xa2\x64Name\x66cborns\x70CreatorRequestId\x62c1";
        let indefinite = b"\xbf\x64Name\x66cborns\x70CreatorRequestId\x7f\x61c\x611\xff\xff";
        for body in [&request[..], indefinite] {
            let expected = json!({ "Name": "cborns", "CreatorRequestId": "c1" });
            assert_eq!(Protocol::Cbor.decode(body), Ok(expected));
        }
        let date =
            Protocol::Cbor.encode(json!({ "CreateDate": 1_522_567_839.414, "Absent": null }));
        assert_eq!(&date[..], b"\xa1\x6aCreateDate\xc1\xfb\x41\xd6\xb0\x22\xa7\xda\x7e\xfa");
    }

    #[test]
    fn joined_instances_decode_as_a_list() {
        for protocol in [Protocol::Json, Protocol::Cbor] {
            let instance = protocol.encode(json!({ "InstanceId": "a" }));
            for count in 0..3 {
                let joined = protocol.join(&vec![&instance; count], 300);
                let instances = vec![json!({ "InstanceId": "a" }); count];
                let expected = json!({ "Instances": instances, "InstancesRevision": 300 });
                assert_eq!(protocol.decode(&joined), Ok(expected));
            }
        }
    }
}
