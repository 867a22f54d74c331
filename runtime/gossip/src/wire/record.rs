//! Changes about members. A datagram has those that fit; an exchange of the state has them all.

use super::reader::{Malformed, WireReader};
use super::{Claim, Profile, put_block, put_text};
use crate::event::{EVENT_MAX, Event};
use crate::member::check_name;
use crate::vivaldi::Coordinate;
use std::time::Duration;

/// A change about a member.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Record {
    /// What a node publishes about itself.
    Profile(Profile),
    /// A node has left, or an operator declared that it has.
    Departure {
        id: u128,
        /// Up to this run; a later one is a new member.
        generation: u64,
        /// Whether it is forgotten at once.
        is_pruned: bool,
    },
    /// A node did not respond to a probe. Each member that finds this sends its own record, so that it can be seen how
    /// many agree.
    Suspicion { id: u128, generation: u64, incarnation: u16, from: u128 },
    /// The state of a member. In a datagram, only that of the sender.
    Member {
        member: Claim,
        /// For how many seconds it has been down.
        down_s: u32,
    },
    /// To a member that others regard as failed: it has to begin a new generation, since failure is final for one.
    Contested { generation: u64 },
    /// To the sender of an indirect probe: the request has arrived.
    Relayed,
    /// A node whose name is also used by another one requests which of them the receiver knows by it.
    NameQuery { name: String },
    /// The response: the ID of the node with this name.
    NameHolder { name: String, id: u128 },
    /// An event.
    Event {
        event: Event,
        /// How long ago it was fired, without the time that it spent in the network.
        age: Duration,
        /// Where it was fired: a node of another datacenter may have taken over the address of a member.
        datacenter: String,
    },
    /// The coordinate of the sender, which may be invalid. Only beside the acknowledgement of a probe.
    Coordinate(Coordinate),
    /// The ID of the node that a datagram is for. It comes first, unless foca's message names that node.
    Receiver(u128),
    /// The sender lacks the receiver's profile.
    ProfileQuery,
    /// This state has only some of the members.
    Excerpt {
        /// How many living members the sender knows, with itself.
        living: u32,
    },
    /// A run of a node ends, and the node stays a member.
    Downtime {
        id: u128,
        generation: u64,
        /// For how many seconds it is not declared failed; with 0, it has failed now.
        grace_s: u8,
    },
}

impl Record {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.put(&mut out);
        out
    }

    pub(super) fn put(&self, out: &mut Vec<u8>) {
        match self {
            Record::Profile(profile) => put_profile(out, profile),
            Record::Departure { id, generation, is_pruned } => {
                out.push(2);
                out.extend(id.to_be_bytes());
                out.extend(generation.to_be_bytes());
                out.push(u8::from(*is_pruned));
            }
            Record::Suspicion { id, generation, incarnation, from } => {
                out.push(3);
                out.extend(id.to_be_bytes());
                out.extend(generation.to_be_bytes());
                out.extend(incarnation.to_be_bytes());
                out.extend(from.to_be_bytes());
            }
            Record::Member { member, down_s } => {
                out.push(4);
                member.put(out);
                out.extend(down_s.to_be_bytes());
            }
            Record::Contested { generation } => {
                out.push(5);
                out.extend(generation.to_be_bytes());
            }
            Record::Relayed => out.push(6),
            Record::NameQuery { name } => {
                out.push(7);
                put_text(out, name);
            }
            Record::NameHolder { name, id } => {
                out.push(8);
                put_text(out, name);
                out.extend(id.to_be_bytes());
            }
            Record::Event { event, age, datacenter } => put_event(out, event, *age, datacenter),
            Record::Coordinate(coordinate) => put_coordinate(out, coordinate),
            Record::Receiver(id) => {
                out.push(11);
                out.extend(id.to_be_bytes());
            }
            Record::ProfileQuery => out.push(12),
            Record::Excerpt { living } => {
                out.push(13);
                out.extend(living.to_be_bytes());
            }
            Record::Downtime { id, generation, grace_s } => {
                out.push(14);
                out.extend(id.to_be_bytes());
                out.extend(generation.to_be_bytes());
                out.push(*grace_s);
            }
        }
    }

    /// Reads a record; `None` if its kind is unknown, from a newer version.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Option<Record>, Malformed> {
        let mut reader = WireReader::new(bytes);
        Ok(Some(match reader.u8()? {
            1 => Record::Profile(Profile::read(&mut reader)?),
            2 => Record::Departure {
                id: reader.u128()?,
                generation: reader.u64()?,
                is_pruned: reader.u8()? != 0,
            },
            3 => Record::Suspicion {
                id: reader.u128()?,
                generation: reader.u64()?,
                incarnation: reader.u16()?,
                from: reader.u128()?,
            },
            4 => Record::Member { member: Claim::read(&mut reader)?, down_s: reader.u32()? },
            5 => Record::Contested { generation: reader.u64()? },
            6 => Record::Relayed,
            7 => Record::NameQuery { name: read_name(&mut reader)? },
            8 => Record::NameHolder { name: read_name(&mut reader)?, id: reader.u128()? },
            9 => read_event(&mut reader)?,
            10 => Record::Coordinate(read_coordinate(&mut reader)?),
            11 => Record::Receiver(reader.u128()?),
            12 => Record::ProfileQuery,
            13 => Record::Excerpt { living: reader.u32()? },
            14 => Record::Downtime {
                id: reader.u128()?,
                generation: reader.u64()?,
                grace_s: reader.u8()?,
            },
            _ => return Ok(None),
        }))
    }
}

fn read_name(reader: &mut WireReader<'_>) -> Result<String, Malformed> {
    let name = reader.text()?;
    check_name(name).map_err(|_| Malformed)?;
    Ok(name.to_owned())
}

pub(super) fn put_profile(out: &mut Vec<u8>, profile: &Profile) {
    out.push(1);
    profile.put(out);
}

fn put_event(out: &mut Vec<u8>, event: &Event, age: Duration, datacenter: &str) {
    out.push(9);
    out.extend(event.time.to_be_bytes());
    out.extend(u64::try_from(age.as_micros()).unwrap_or(u64::MAX).to_be_bytes());
    put_text(out, datacenter);
    put_block(out, &event.content);
}

fn read_event(reader: &mut WireReader<'_>) -> Result<Record, Malformed> {
    let time = reader.u64()?;
    let age = Duration::from_micros(reader.u64()?);
    let datacenter = read_name(reader)?;
    let content = reader.block()?;
    if content.len() > EVENT_MAX {
        return Err(Malformed);
    }
    Ok(Record::Event { event: Event { time, content: content.to_vec() }, age, datacenter })
}

fn put_coordinate(out: &mut Vec<u8>, coordinate: &Coordinate) {
    let Coordinate { vector, error, adjustment, height } = coordinate;
    out.push(10);
    out.extend(vector.iter().chain([error, adjustment, height]).flat_map(|it| it.to_be_bytes()));
}

fn read_coordinate(reader: &mut WireReader<'_>) -> Result<Coordinate, Malformed> {
    let mut vector = Coordinate::default().vector;
    for part in &mut vector {
        *part = reader.f64()?;
    }
    Ok(Coordinate {
        vector,
        error: reader.f64()?,
        adjustment: reader.f64()?,
        height: reader.f64()?,
    })
}
