//! Encodes the agent's operations as protobuf messages, so that a new optional field needs no new
//! format.
//!
//! Instances and checks are encoded as in the replicated log, so there is only one definition of
//! each. An older version ignores fields that it does not know, and would drop them when it
//! compacts the store. Therefore operations with such fields have a record type of their own, and
//! an older version refuses to start with them.

use crate::local::{Operation, TtlState};
use crate::time::WallTime;
use catalog::format::{decode_check, decode_instance, encode_check, encode_instance};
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
    /// The token of a registration. An older version needs none, so it may drop this.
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
    /// Like `Register`, for an instance with named ports.
    #[prost(message, tag = "8")]
    RegisterWithPorts(RegisterRecord),
    /// Like `Define`, for an instance with named ports.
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
                let record = written(registration, *existing == ExistingChecks::Replace);
                match registration.instance.ports.is_empty() {
                    true => Kind::Register(record),
                    false => Kind::RegisterWithPorts(record),
                }
            }
            Operation::Define(registration) => {
                let record = written(registration, false);
                match registration.instance.ports.is_empty() {
                    true => Kind::Define(record),
                    false => Kind::DefineWithPorts(record),
                }
            }
            Operation::DefineCheck(check, _) => Kind::DefineCheck(encode_check(check)),
            Operation::Deregister(id) => Kind::Deregister(id.as_str().to_owned()),
            Operation::RegisterCheck(check, _) => Kind::RegisterCheck(encode_check(check)),
            Operation::DeregisterCheck(id) => Kind::DeregisterCheck(id.as_str().to_owned()),
            Operation::TtlState(state) => Kind::TtlState(TtlRecord {
                id: state.id.as_str().to_owned(),
                status: state.status.as_str().to_owned(),
                output: state.output.to_string(),
                expires_ms: state.expires.0,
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
        Kind::TtlState(record) => Operation::TtlState(TtlState {
            id: CheckId::new(record.id),
            status: Status::parse(&record.status),
            output: record.output.into(),
            expires: WallTime(record.expires_ms),
        }),
    })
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

    #[test]
    fn named_ports_have_a_record_type_that_older_versions_reject() {
        let registration = |ports| {
            let mut instance = Instance { id: "web".into(), ..Instance::default() };
            instance.name_ports(ports).expect("one of them is the default");
            Box::new(Registration { instance, checks: Vec::new(), token: None })
        };
        let kinds = |operation| {
            let bytes = encode(&[operation]);
            Records::decode(&*bytes).expect("it was written here").records[0].kind.clone()
        };
        let register = |ports| Operation::Register(registration(ports), ExistingChecks::Keep);
        let http = || {
            let name = "http".into();
            vec![NamedPort { name, number: 80, is_default: true, ..NamedPort::default() }]
        };
        assert_matches!(kinds(register(Vec::new())), Some(Kind::Register(_)));
        assert_matches!(kinds(register(http())), Some(Kind::RegisterWithPorts(_)));
        assert_matches!(kinds(Operation::Define(registration(Vec::new()))), Some(Kind::Define(_)));
        let define = Operation::Define(registration(http()));
        assert_matches!(kinds(define.clone()), Some(Kind::DefineWithPorts(_)));
        let operations = vec![register(http()), define];
        assert_eq!(decode(&encode(&operations)), Some(operations));
    }

    #[test]
    fn a_store_of_the_first_version_can_be_read() {
        // `deregister web`, as the first version wrote it.
        assert_eq!(decode(b"\x0a\x05\x12\x03web"), Some(vec![Operation::Deregister("web".into())]));
    }
}
