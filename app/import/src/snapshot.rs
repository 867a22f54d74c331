//! The file of `consul snapshot save` as a source.
//!
//! It is a tar archive in gzip. Its `state.bin` has a header, and then records: one byte for the type, and MessagePack.
//! Source: Consul, `agent/consul/fsm/snapshot_ce.go`.

mod json;

use super::acl;
use super::inventory::Inventory;
use super::row::{Part, Row, text};
use flate2::read::MultiGzDecoder;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read};

/// The largest record. Consul's largest values have a few MiB.
const MAX_RECORD_BYTES: u64 = 64 << 20;

/// A verified snapshot.
#[derive(Default)]
pub struct Snapshot {
    /// It stays compressed, and is decoded again for each part.
    bytes: Vec<u8>,
    /// Its datacenter; empty if it does not say.
    pub datacenter: String,
    /// Whether it has tokens.
    pub has_acls: bool,
    /// The numbers of records that are not copied, by their kind.
    pub left_out: BTreeMap<String, usize>,
}

/// The part of a record, or the name of what is not copied; an empty one for Consul's own bookkeeping.
fn part_of(kind: u8) -> Result<Part, String> {
    Err(match kind {
        0 => return Ok(Part::Catalog),
        2 => return Ok(Part::Keys),
        7 => return Ok(Part::Queries),
        12 | 22 => return Ok(Part::Config),
        17 | 19 | 23 | 25 | 27 => return Ok(Part::Acl),
        5 | 11 | 16 | 29 | 31 | 33 | 34 => "",
        3 => "sessions",
        4 => "tokens from before Consul 1.4",
        6 => "coordinates",
        9 => "settings of autopilot",
        13..=15 => "records of the certificate authority",
        30 => "states of federation",
        32 => "virtual IPs of the mesh",
        35..=40 => "records of peering",
        42 => "resources of the API v2",
        other => return Err(format!("records of the unknown type {other}")),
    }
    .to_owned())
}

/// Why a record of a part is not copied.
fn exclusion(record: &Value) -> Option<&'static str> {
    let has = |field| {
        [record, &record["Service"], &record["Check"]]
            .iter()
            .any(|it| !["", "default"].contains(&text(&it[field])))
    };
    let end = text(&record["ExpirationTime"]).parse::<jiff::Timestamp>();
    if has("PeerName") || has("Namespace") || has("Partition") {
        return Some("records of peers, or of other namespaces or partitions");
    }
    end.is_ok_and(|end| end <= jiff::Timestamp::now()).then_some("expired tokens")
}

impl Snapshot {
    /// Verifies the whole file. The error completes the sentence "FILE …".
    pub fn new(bytes: Vec<u8>) -> Result<Snapshot, String> {
        let mut found = Snapshot::default();
        verify(&bytes)?;
        let counted = records(&bytes, |kind, record| {
            let why = match part_of(kind) {
                Err(name) => name,
                Ok(part) => {
                    let record = json::record(kind, record)?;
                    found.has_acls |= part == Part::Acl;
                    if part == Part::Catalog
                        && found.datacenter.is_empty()
                        && exclusion(&record).is_none()
                    {
                        found.datacenter = text(&record["Datacenter"]).to_owned();
                    }
                    exclusion(&record).unwrap_or_default().to_owned()
                }
            };
            *found.left_out.entry(why).or_default() += 1;
            Ok(())
        });
        counted.map_err(|error| format!("has a state that is not Consul's: {error}"))?;
        found.left_out.remove("");
        Ok(Snapshot { bytes, ..found })
    }

    /// The rows of a part; of the keys, those with the prefixes.
    pub fn read(&self, part: Part, prefixes: &[String]) -> Inventory {
        let mut found = Inventory::default();
        let mut intentions = Vec::new();
        let read = records(&self.bytes, |kind, record| {
            if part_of(kind) != Ok(part) {
                return Ok(());
            }
            let record = json::record(kind, record)?;
            match kind {
                _ if exclusion(&record).is_some() => {}
                0 => register(record, &mut found),
                2 if prefixes.iter().any(|it| text(&record["Key"]).starts_with(it)) => {
                    found.add_key(record)
                }
                7 => found.add(Row::query(record)),
                12 => intentions.push(record),
                22 => found.add(Row::entry(record)),
                17 => found.rows.extend(acl::row(acl::TOKEN, record)),
                19 => found.rows.extend(acl::row(acl::POLICY, record)),
                23 => found.rows.extend(acl::row(acl::ROLE, record)),
                25 => found.rows.extend(acl::row(acl::RULE, record)),
                27 => found.rows.extend(acl::row(acl::METHOD, record)),
                _ => {}
            }
            Ok(())
        });
        read.expect("`new` has read the same bytes");
        found.add_old_intentions(intentions.into());
        found
    }
}

/// Adds a node, which comes first, or one of its instances or checks.
fn register(mut record: Value, found: &mut Inventory) {
    let service = record["Service"].take();
    let check = record["Check"].take();
    if service.is_object() {
        found.add(Row::instance(text(&record["Node"]), service));
    } else if check.is_object() {
        found.add(Row::check(check));
    } else {
        let mut node = json!({ "Meta": record["NodeMeta"] });
        for field in ["ID", "Node", "Address", "TaggedAddresses", "Locality"] {
            node[field] = record[field].take();
        }
        found.add(Row::node(node));
    }
}

/// Calls `visit` for each file of the archive, and reads to the checksum of gzip.
fn files(
    bytes: &[u8],
    mut visit: impl FnMut(&str, &mut dyn BufRead) -> io::Result<()>,
) -> io::Result<()> {
    let source: Box<dyn Read> =
        if is_gzip(bytes) { Box::new(MultiGzDecoder::new(bytes)) } else { Box::new(bytes) };
    let mut archive = tar::Archive::new(source);
    for file in archive.entries()? {
        let file = file?;
        let name = String::from_utf8_lossy(&file.path_bytes()).trim_start_matches("./").to_owned();
        visit(&name, &mut BufReader::new(file))?;
    }
    io::copy(&mut archive.into_inner(), &mut io::sink()).map(drop)
}

fn is_gzip(bytes: &[u8]) -> bool {
    bytes.starts_with(&[0x1f, 0x8b])
}

fn verify(bytes: &[u8]) -> Result<(), String> {
    const FOREIGN: &str = "is not a file of `consul snapshot save`";
    let mut state = None;
    let mut meta = String::new();
    let mut sums = String::new();
    let read = files(bytes, |name, file| match name {
        "meta.json" => file.take(MAX_RECORD_BYTES).read_to_string(&mut meta).map(drop),
        "SHA256SUMS" => file.take(MAX_RECORD_BYTES).read_to_string(&mut sums).map(drop),
        "state.bin" => {
            let hash = state.insert(Sha256::new());
            while let piece @ [_, ..] = file.fill_buf()? {
                hash.update(piece);
                let length = piece.len();
                file.consume(length);
            }
            Ok(())
        }
        _ => Ok(()),
    });
    match (read, state.map(|it| hex::encode(it.finalize()))) {
        _ if meta.contains("\"Rutter\"") => {
            Err("is a snapshot of rutter; `rutter snapshot restore` reads it".to_owned())
        }
        (Err(error), _) if error.kind() == io::ErrorKind::UnexpectedEof || !meta.is_empty() => {
            Err(format!("is cut or damaged: {error}"))
        }
        (Ok(()), Some(sum)) if sums.contains(&sum) => Ok(()),
        (Ok(()), Some(_)) => {
            Err("is cut or damaged: its state does not match its checksum".to_owned())
        }
        _ => Err(FOREIGN.to_owned()),
    }
}

fn records(
    bytes: &[u8],
    mut visit: impl FnMut(u8, rmpv::Value) -> io::Result<()>,
) -> io::Result<()> {
    files(bytes, |name, file| {
        if name != "state.bin" {
            return Ok(());
        }
        // Nomad and Vault write the same archive with other headers.
        if !json::decode(file.take(MAX_RECORD_BYTES))?["LastIndex"].is_u64() {
            return Err(io::Error::other("its header has no index"));
        }
        while let Some(&kind) = file.fill_buf()?.first() {
            file.consume(1);
            visit(kind, json::decode(file.take(MAX_RECORD_BYTES))?)?;
        }
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rmpv::Value as Packed;

    fn archive(header: &str, records: &[(u8, &[(&str, &str)])]) -> Vec<u8> {
        let mut state = Vec::new();
        rmpv::encode::write_value(&mut state, &Packed::Map(vec![(header.into(), 9.into())]))
            .unwrap();
        for (kind, fields) in records {
            state.push(*kind);
            let fields = fields.iter().map(|(name, text)| ((*name).into(), (*text).into()));
            rmpv::encode::write_value(&mut state, &Packed::Map(fields.collect())).unwrap();
        }
        let sums = format!("{}  state.bin", hex::encode(Sha256::digest(&state)));
        let mut archive =
            tar::Builder::new(flate2::write::GzEncoder::new(Vec::new(), Default::default()));
        for (name, content) in
            [("meta.json", &b"{}"[..]), ("state.bin", &state), ("SHA256SUMS", sums.as_bytes())]
        {
            let mut header = tar::Header::new_ustar();
            header.set_size(content.len() as u64);
            archive.append_data(&mut header, name, content).unwrap();
        }
        archive.into_inner().unwrap().finish().unwrap()
    }

    #[test]
    fn what_is_not_copied_is_counted_and_named() {
        let key = [("Key", "a"), ("Value", "b"), ("Namespace", "team")];
        let file = archive(
            "LastIndex",
            &[(99, &[]), (2, &key[..2]), (2, &key), (99, &[]), (3, &[]), (16, &[])],
        );
        let snapshot = Snapshot::new(file).unwrap();
        let keys = snapshot.read(Part::Keys, &[String::new()]).rows;
        assert_eq!(Vec::from_iter(keys.values().map(|it| it.text("Value"))), ["Yg=="]);
        assert_eq!(snapshot.left_out["records of the unknown type 99"], 2);
        assert_eq!((snapshot.left_out["sessions"], snapshot.left_out.len()), (1, 3));
    }

    #[test]
    fn a_cut_or_foreign_file_is_rejected_with_its_cause() {
        let why = |bytes: &[u8]| Snapshot::new(bytes.to_vec()).err().unwrap_or_default();
        let whole = archive("LastIndex", &[(2, &[("Key", "a")])]);
        (2..whole.len()).for_each(|end| assert!(why(&whole[..end]).starts_with("is cut"), "{end}"));
        assert!(why(&archive("Other", &[])).contains("not Consul's"));
        for foreign in [&b""[..], b"[]", &[b'x'; 2000]] {
            assert!(why(foreign).starts_with("is not a file of"));
        }
    }
}
