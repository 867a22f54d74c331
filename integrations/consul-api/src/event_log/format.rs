//! An event as the content of a message of gossip.
//!
//! The format (1 byte), the id (16), then name, node filter, service filter, tag filter and payload, each after its
//! length (2, big-endian). Further bytes are ignored, so that a later version can add fields. It is shorter than the
//! msgpack by which Consul limits the size of an event.

use super::Event;
use bytes::Bytes;
use uuid::Uuid;

const FORMAT: u8 = 1;

impl Event {
    /// The event without its time; `None` if a field is far too long.
    pub fn encode(&self) -> Option<Vec<u8>> {
        let mut out = [&[FORMAT], self.id.as_bytes().as_slice()].concat();
        let texts = [&self.name, &self.node, &self.service, &self.tag].map(String::as_bytes);
        for field in texts.into_iter().chain([&*self.payload]) {
            out.extend(u16::try_from(field.len()).ok()?.to_be_bytes());
            out.extend(field);
        }
        Some(out)
    }

    /// Reads an event of another node; `None` if the bytes are none.
    pub fn decode(time: u64, bytes: &[u8]) -> Option<Event> {
        let (id, mut rest) = bytes.strip_prefix(&[FORMAT])?.split_first_chunk::<16>()?;
        let mut field = || {
            let (length, after) = rest.split_first_chunk::<2>()?;
            let (field, after) = after.split_at_checked(u16::from_be_bytes(*length).into())?;
            rest = after;
            Some(field.to_vec())
        };
        let mut text = || String::from_utf8(field()?).ok();
        let name = text()?;
        let node = text()?;
        let service = text()?;
        let tag = text()?;
        let payload = Bytes::from(field()?);
        Some(Event { id: Uuid::from_bytes(*id), name, payload, node, service, tag, time })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn an_event_is_read_as_it_was_written_and_never_in_part(
            (id, time, payload) in any::<(u128, u64, Vec<u8>)>(),
            [name, node, service, tag] in any::<[String; 4]>(),
        ) {
            let id = Uuid::from_u128(id);
            let payload = payload.into();
            let event = Event { id, name, payload, node, service, tag, time };
            let bytes = event.encode().unwrap();
            prop_assert!((0..bytes.len()).all(|cut| Event::decode(time, &bytes[..cut]).is_none()));
            prop_assert_eq!(Event::decode(time, &[&bytes[..], b"later"].concat()), Some(event));
        }
    }
}
