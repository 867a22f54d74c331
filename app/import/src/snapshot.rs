//! The file of `consul snapshot save` as a source.
//!
//! It is a tar archive in gzip. Its `state.bin` has a header, and then records: one byte for the type, and MessagePack.
//! Source: Consul, `agent/consul/fsm/snapshot_ce.go`.

mod json;
mod record_type;

use super::acl;
use super::inventory::Inventory;
use super::row::{Part, Row, text};
use flate2::read::MultiGzDecoder;
use record_type::RecordType;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read};

/// The largest record. Consul's largest values have a few MiB.
const MAX_RECORD_BYTES: u64 = 64 << 20;

/// A verified snapshot.
#[derive(Default)]
pub struct Snapshot {
    /// The content of the file. It stays compressed, and is decoded again for each part.
    bytes: Vec<u8>,
    /// Its datacenter; empty if it does not say.
    pub datacenter: String,
    /// Whether it has tokens.
    pub has_acls: bool,
    /// The numbers of records that are not copied, by their kind.
    pub left_out: BTreeMap<String, usize>,
}

/// Why a record is not copied although its type normally is; `None` if it is copied.
fn exclusion(record: &Value) -> Option<&'static str> {
    let is_non_default = |field| {
        [record, &record["Service"], &record["Check"]]
            .iter()
            .any(|it| !["", "default"].contains(&text(&it[field])))
    };
    if is_non_default("PeerName") || is_non_default("Namespace") || is_non_default("Partition") {
        return Some("records of peers, or of other namespaces or partitions");
    }

    let end = text(&record["ExpirationTime"]).parse::<jiff::Timestamp>();
    end.is_ok_and(|end| end <= jiff::Timestamp::now()).then_some("expired tokens")
}

impl Snapshot {
    /// Verifies the whole file. The error completes the sentence "FILE …".
    pub fn new(bytes: Vec<u8>) -> Result<Snapshot, String> {
        verify(&bytes)?;

        let mut snapshot = Snapshot::default();
        records(&bytes, |code, record| snapshot.survey(code, record))
            .map_err(|error| format!("has a state that is not Consul's: {error}"))?;
        Ok(Snapshot { bytes, ..snapshot })
    }

    /// Notes what one record says about the whole snapshot, and counts it if it is not copied.
    fn survey(&mut self, code: u8, record: rmpv::Value) -> io::Result<()> {
        let kind = RecordType::of(code);
        let why_left_out = match kind {
            RecordType::Bookkeeping => None,
            RecordType::NotCopied(name) => Some(name.to_owned()),
            RecordType::Unknown => Some(format!("records of the unknown type {code}")),
            _ => {
                let record = json::record(code, record)?;
                let exclusion = exclusion(&record);

                self.has_acls |= matches!(kind, RecordType::Acl(_));
                if kind == RecordType::Registration
                    && self.datacenter.is_empty()
                    && exclusion.is_none()
                {
                    self.datacenter = text(&record["Datacenter"]).to_owned();
                }
                exclusion.map(str::to_owned)
            }
        };

        if let Some(why) = why_left_out {
            *self.left_out.entry(why).or_default() += 1;
        }
        Ok(())
    }

    /// Reads all rows of a part. Keys are read only if they begin with one of the `prefixes`.
    pub fn read(&self, part: Part, prefixes: &[String]) -> Inventory {
        let mut found = Inventory::default();
        let mut intentions = Vec::new();

        let read = records(&self.bytes, |code, record| {
            let kind = RecordType::of(code);
            if kind.part() != Some(part) {
                return Ok(());
            }

            let record = json::record(code, record)?;
            if exclusion(&record).is_some() {
                return Ok(());
            }

            match kind {
                RecordType::Registration => register(record, &mut found),
                RecordType::Key => {
                    if prefixes.iter().any(|it| text(&record["Key"]).starts_with(it)) {
                        found.add_key(record);
                    }
                }
                RecordType::Query => found.add(Row::query(record)),
                RecordType::OldIntention => intentions.push(record),
                RecordType::ConfigEntry => found.add(Row::entry(record)),
                RecordType::Acl(kind) => found.rows.extend(acl::row(kind, record)),
                RecordType::Bookkeeping | RecordType::NotCopied(_) | RecordType::Unknown => {}
            }
            Ok(())
        });
        read.expect("`new` has read the same bytes");

        found.add_old_intentions(intentions.into());
        found
    }
}

/// Adds the row of a registration record. Each record describes a node, one of its instances, or one of its checks.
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

/// Calls `visit` for each file of the archive. Then reads the remaining bytes, so that gzip verifies its checksum.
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

/// Checks that the archive is complete, and that its state matches its checksum.
fn verify(bytes: &[u8]) -> Result<(), String> {
    let mut state_sum = None;
    let mut meta = String::new();
    let mut sums = String::new();
    let read = files(bytes, |name, file| match name {
        "meta.json" => file.take(MAX_RECORD_BYTES).read_to_string(&mut meta).map(drop),
        "SHA256SUMS" => file.take(MAX_RECORD_BYTES).read_to_string(&mut sums).map(drop),
        "state.bin" => {
            state_sum = Some(sha256(file)?);
            Ok(())
        }
        _ => Ok(()),
    });

    if meta.contains("\"Rutter\"") {
        return Err("is a snapshot of rutter; `rutter snapshot restore` reads it".to_owned());
    }

    match (read, state_sum) {
        // An error after `meta.json` was read means a damaged snapshot rather than some other kind of file.
        (Err(error), _) if error.kind() == io::ErrorKind::UnexpectedEof || !meta.is_empty() => {
            Err(format!("is cut or damaged: {error}"))
        }
        (Ok(()), Some(sum)) if sums.contains(&sum) => Ok(()),
        (Ok(()), Some(_)) => {
            Err("is cut or damaged: its state does not match its checksum".to_owned())
        }
        _ => Err("is not a file of `consul snapshot save`".to_owned()),
    }
}

/// The checksum of a file, in hexadecimal.
fn sha256(file: &mut dyn BufRead) -> io::Result<String> {
    let mut hash = Sha256::new();
    loop {
        let chunk = file.fill_buf()?;
        if chunk.is_empty() {
            return Ok(hex::encode(hash.finalize()));
        }

        hash.update(chunk);
        let length = chunk.len();
        file.consume(length);
    }
}

/// Calls `visit` for each record of the state, with the code of its [`RecordType`].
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

        while let Some(&code) = file.fill_buf()?.first() {
            file.consume(1);
            visit(code, json::decode(file.take(MAX_RECORD_BYTES))?)?;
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
