//! Records of a response as text. The `domain` crate parses them, because they may come from another server.

use domain::base::iana::{Rcode, Rtype};
use domain::base::{Message, ParsedName};
use domain::rdata::AllRecordData;
use std::collections::BTreeSet;

/// The A, AAAA, CNAME and SRV records that a response answers with, as `TYPE DATA`, and its code if that is an error.
///
/// Responses that differ only in order, TTLs and the case of names have the same lines. `None` if it is damaged.
pub fn answer_lines(response: &[u8]) -> Option<BTreeSet<String>> {
    let message = Message::from_octets(response).ok()?;
    let mut lines = BTreeSet::from_iter(match message.header().rcode() {
        Rcode::NOERROR => None,
        Rcode::NXDOMAIN => Some("NXDOMAIN".to_owned()),
        code => Some(format!("RCODE {}", code.to_int())),
    });
    for record in message.answer().ok()? {
        let record = record.ok()?;
        if [Rtype::A, Rtype::AAAA, Rtype::CNAME, Rtype::SRV].contains(&record.rtype()) {
            let record = record.into_any_record::<AllRecordData<_, _>>().ok()?;
            lines.insert(format!("{} {}", record.rtype(), data_text(record.data())?));
        }
    }
    Some(lines)
}

/// The data of a record as a zone file has it; `None` for types that hosted zones do not have.
pub(crate) fn data_text(data: &AllRecordData<&[u8], ParsedName<&[u8]>>) -> Option<String> {
    let name = |name: &ParsedName<&[u8]>| {
        let labels = name.iter().filter(|label| !label.is_root());
        labels.map(|label| rutter_core::escaped_name(label.as_slice()) + ".").collect::<String>()
    };
    Some(match data {
        AllRecordData::A(a) => a.addr().to_string(),
        AllRecordData::Aaaa(aaaa) => aaaa.addr().to_string(),
        AllRecordData::Cname(cname) => name(cname.cname()),
        AllRecordData::Ns(ns) => name(ns.nsdname()),
        AllRecordData::Srv(srv) => {
            format!("{} {} {} {}", srv.priority(), srv.weight(), srv.port(), name(srv.target()))
        }
        AllRecordData::Soa(soa) => {
            let times = [soa.refresh(), soa.retry(), soa.expire(), soa.minimum()];
            let times = times.map(|time| time.as_secs().to_string()).join(" ");
            format!("{} {} {} {times}", name(soa.mname()), name(soa.rname()), soa.serial())
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const RESPONSE: &[u8] = b"\0\x01\x84\0\0\x01\0\x02\0\0\0\0\x03web\x06consul\0\0\x21\0\x01\
        \xc0\x0c\0\x21\0\x01\0\0\0\0\0\x0a\0\x01\0\x02\0\x50\x01N\xc0\x10\
        \xc0\x0c\0\x01\0\x01\0\0\0\0\0\x04\x0a\0\0\x01";

    #[track_caller]
    fn check(response: &[u8], expected: Option<&str>) {
        let lines = answer_lines(response).map(|lines| Vec::from_iter(lines).join(", "));
        assert_eq!(lines.as_deref(), expected);
    }

    #[test]
    fn compressed_names_and_error_codes_are_read() {
        check(RESPONSE, Some("A 10.0.0.1, SRV 1 2 80 n.consul."));
        check(b"\0\x01\x84\x03\0\0\0\0\0\0\0\0", Some("NXDOMAIN"));
        check(b"\0\x01\x84\x02\0\0\0\0\0\0\0\0", Some("RCODE 2"));
    }

    #[test]
    fn a_short_response_and_a_loop_of_pointers_are_damaged() {
        check(&RESPONSE[..RESPONSE.len() - 1], None);
        check(
            b"\0\x01\x84\0\0\0\0\x01\0\0\0\0\x01a\xc0\x0c\0\x01\0\x01\0\0\0\0\0\x04\x0a\0\0\x01",
            None,
        );
    }
}
