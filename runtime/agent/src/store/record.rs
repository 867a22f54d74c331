//! Encodes the agent's operations as protobuf messages, so that a new optional field needs no new
//! format.
//!
//! Instances and checks are encoded as in the replicated log, so there is only one definition of
//! each. The previous release ignores fields that it does not know, and drops them when it compacts the
//! store. So a new field that must not be lost needs a new kind of record, with which that release refuses to start.

use crate::local::{Operation, TtlState};
use crate::time::WallTime;
use catalog::format::{decode_check, decode_instance, encode_check, encode_instance, shows_expiry};
use model::acl::Secret;
use model::{CheckId, InstanceId, Registration, Status};
use prost::Message;
use rutter_core::ExistingChecks;

/// A batch of operations.
#[derive(Clone, PartialEq, Message)]
struct Records {
    #[prost(message, repeated, tag = "1")]
    records: Vec<Record>,
}

#[derive(Clone, PartialEq, Message)]
struct Record {
    #[prost(oneof = "Kind", tags = "1, 2, 3, 4, 5, 6, 7, 8, 9")]
    kind: Option<Kind>,
    /// The token of a registration.
    #[prost(string, optional, tag = "100")]
    token: Option<String>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Kind {
    #[prost(message, tag = "1")]
    Register(RegisterRecord),
    #[prost(string, tag = "2")]
    Deregister(String),
    /// An encoded check.
    #[prost(bytes, tag = "3")]
    RegisterCheck(Vec<u8>),
    #[prost(string, tag = "4")]
    DeregisterCheck(String),
    #[prost(message, tag = "5")]
    TtlState(TtlRecord),
    /// From the agent's files; `replace` is always false.
    #[prost(message, tag = "6")]
    Define(RegisterRecord),
    /// An encoded check from the agent's files.
    #[prost(bytes, tag = "7")]
    DefineCheck(Vec<u8>),
    /// Like `Register`. Version 0.3 writes it for an instance with named ports.
    #[prost(message, tag = "8")]
    RegisterWithPorts(RegisterRecord),
    /// Like `Define`. Version 0.3 writes it for an instance with named ports.
    #[prost(message, tag = "9")]
    DefineWithPorts(RegisterRecord),
}

#[derive(Clone, PartialEq, Message)]
struct RegisterRecord {
    /// The encoded instance.
    #[prost(bytes, tag = "1")]
    instance: Vec<u8>,
    /// The encoded checks.
    #[prost(bytes, repeated, tag = "2")]
    checks: Vec<Vec<u8>>,
    #[prost(bool, tag = "3")]
    replace: bool,
}

#[derive(Clone, PartialEq, Message)]
struct TtlRecord {
    #[prost(string, tag = "1")]
    id: String,
    #[prost(string, tag = "2")]
    status: String,
    #[prost(string, tag = "3")]
    output: String,
    #[prost(uint64, tag = "4")]
    expires_ms: u64,
    /// Version 0.3 never sets it.
    #[prost(bool, tag = "5")]
    has_expired: bool,
}

/// Encodes operations.
pub fn encode(operations: &[Operation]) -> Vec<u8> {
    Records { records: operations.iter().map(Record::from).collect() }.encode_to_vec()
}

/// Decodes operations; `None` if this version does not know all records.
pub fn decode(bytes: &[u8]) -> Option<Vec<Operation>> {
    let records = Records::decode(bytes).ok()?.records;
    records
        .into_iter()
        .map(|record| operation(record.kind?, record.token.map(|it| Secret(it.into()))))
        .collect()
}

impl From<&Operation> for Record {
    fn from(operation: &Operation) -> Record {
        let kind = match operation {
            Operation::Register(registration, existing) => {
                Kind::Register(written(registration, *existing == ExistingChecks::Replace))
            }
            Operation::Define(registration) => Kind::Define(written(registration, false)),
            Operation::DefineCheck(check, _) => Kind::DefineCheck(encode_check(check)),
            Operation::Deregister(id) => Kind::Deregister(id.as_str().to_owned()),
            Operation::RegisterCheck(check, _) => Kind::RegisterCheck(encode_check(check)),
            Operation::DeregisterCheck(id) => Kind::DeregisterCheck(id.as_str().to_owned()),
            Operation::TtlState(state) => Kind::TtlState(TtlRecord {
                id: state.id.as_str().to_owned(),
                status: state.status.as_str().to_owned(),
                output: state.output.to_string(),
                expires_ms: state.expires.0,
                has_expired: state.has_expired,
            }),
        };
        let token = match operation {
            Operation::Register(it, _) | Operation::Define(it) => &it.token,
            Operation::RegisterCheck(_, token) | Operation::DefineCheck(_, token) => token,
            _ => &None,
        };
        Record { kind: Some(kind), token: token.as_ref().map(|it| it.0.to_string()) }
    }
}

fn written(registration: &Registration, replace: bool) -> RegisterRecord {
    RegisterRecord {
        instance: encode_instance(&registration.instance),
        checks: registration.checks.iter().map(encode_check).collect(),
        replace,
    }
}

fn read(record: &RegisterRecord, token: Option<Secret>) -> Option<Registration> {
    let checks = record.checks.iter().map(|check| decode_check(check).ok());
    let instance = decode_instance(&record.instance).ok()?;
    Some(Registration { instance, checks: checks.collect::<Option<_>>()?, token })
}

fn operation(kind: Kind, token: Option<Secret>) -> Option<Operation> {
    Some(match kind {
        Kind::Register(record) | Kind::RegisterWithPorts(record) => {
            let existing =
                if record.replace { ExistingChecks::Replace } else { ExistingChecks::Keep };
            Operation::Register(Box::new(read(&record, token)?), existing)
        }
        Kind::Define(record) | Kind::DefineWithPorts(record) => {
            Operation::Define(Box::new(read(&record, token)?))
        }
        Kind::DefineCheck(check) => {
            Operation::DefineCheck(Box::new(decode_check(&check).ok()?), token)
        }
        Kind::Deregister(id) => Operation::Deregister(InstanceId::new(id)),
        Kind::RegisterCheck(check) => {
            Operation::RegisterCheck(Box::new(decode_check(&check).ok()?), token)
        }
        Kind::DeregisterCheck(id) => Operation::DeregisterCheck(CheckId::new(id)),
        Kind::TtlState(record) => Operation::TtlState(ttl_state(record)),
    })
}

fn ttl_state(record: TtlRecord) -> TtlState {
    let status = Status::parse(&record.status);
    let has_expired = record.has_expired || shows_expiry(&status, &record.output);

    TtlState {
        id: CheckId::new(record.id),
        status,
        output: record.output.into(),
        expires: WallTime(record.expires_ms),
        has_expired,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::{Check, Instance, NamedPort};
    use std::assert_matches;

    #[test]
    fn definitions_from_files_differ_from_registrations_by_clients() {
        let registration = || {
            let instance = Instance { id: "web".into(), ..Instance::default() };
            let check = Check { id: "c".into(), ..Check::default() };
            Box::new(Registration { instance, checks: vec![check], token: None })
        };
        let check = || Box::new(Check { id: "node".into(), ..Check::default() });
        let operations = vec![
            Operation::Register(registration(), ExistingChecks::Keep),
            Operation::Define(registration()),
            Operation::RegisterCheck(check(), None),
            Operation::DefineCheck(check(), None),
        ];
        assert_eq!(decode(&encode(&operations)), Some(operations));
    }

    /// Decodes a store that has only this record.
    fn decoded(kind: Kind) -> Operation {
        let records = vec![Record { kind: Some(kind), token: None }];

        decode(&Records { records }.encode_to_vec()).unwrap().remove(0)
    }

    #[test]
    fn named_ports_are_read_from_both_kinds_of_record() {
        let http =
            NamedPort { name: "http".into(), number: 80, is_default: true, ..NamedPort::default() };
        let mut instance = Instance { id: "web".into(), ..Instance::default() };
        instance.name_ports(vec![http]).unwrap();

        let registration = Box::new(Registration { instance, checks: Vec::new(), token: None });
        let record = written(&registration, false);
        let operations = vec![
            Operation::Register(registration.clone(), ExistingChecks::Keep),
            Operation::Define(registration),
        ];

        let of_0_3 = [Kind::RegisterWithPorts(record.clone()), Kind::DefineWithPorts(record)];
        assert_eq!(of_0_3.map(decoded), operations[..]);
        assert_eq!(decode(&encode(&operations)), Some(operations));
    }

    #[test]
    fn an_expiry_is_stated_or_is_in_the_output_of_a_record_of_0_3() {
        for (stated, output, expected) in
            [(false, "TTL expired", true), (false, "disk full", false), (true, "", true)]
        {
            let record = TtlRecord {
                status: "critical".to_owned(),
                output: output.to_owned(),
                has_expired: stated,
                ..TtlRecord::default()
            };

            assert_matches!(
                decoded(Kind::TtlState(record)),
                Operation::TtlState(state) if state.has_expired == expected
            );
        }
    }

    #[test]
    fn a_store_of_the_first_version_can_be_read() {
        // `deregister web`, as the first version wrote it.
        assert_eq!(decode(b"\x0a\x05\x12\x03web"), Some(vec![Operation::Deregister("web".into())]));
    }
}
