//! Archives: what an encrypted one reveals, and how each kind of damage is reported.

use super::*;
use crate::protocol::backups::BackupKey;
use catalog::{Command, Entry, KvCondition, KvWrite};
use model::{KvKey, Timestamp};

const PASSWORD: &[u8] = b"the password of the database";

/// It has the form of a generated secret, which is not stretched.
fn secret(digit: &str) -> Secret {
    Secret(format!("recovery1_{}", digit.repeat(64)).into())
}

fn archive(secret: Option<&Secret>) -> Vec<u8> {
    let key = KvKey::new(b"password");
    let put = KvWrite { key, value: PASSWORD.into(), flags: 0, condition: KvCondition::Always };
    let entry = Entry::new(Timestamp(1), vec![Command::KvPut(put)]);
    let view = catalog::apply(&View::default(), [(Index(7), entry)]).view.for_backup();

    let provenance = Provenance { cluster: Uuid::from_u128(1), term: 1, time_ms: 0 };
    let key = secret.map(|secret| BackupKey::derive(secret, provenance.cluster));
    let encryption = key.map(|key| Envelope::seal(&key, Vec::new()).unwrap());

    let mut bytes = Vec::new();
    write(&view, provenance, None, encryption, &mut bytes).unwrap();
    bytes
}

/// The names and contents of an archive's files.
fn unpack(archive: &[u8]) -> Vec<(String, Vec<u8>)> {
    let mut archive = tar::Archive::new(MultiGzDecoder::new(archive));
    let mut files = Vec::new();

    for entry in archive.entries().unwrap() {
        let mut entry = entry.unwrap();
        let size = entry.size();
        files.push((
            entry.path().unwrap().display().to_string(),
            read_small(&mut entry, size).unwrap(),
        ));
    }
    files
}

fn compress(bytes: &[u8]) -> Vec<u8> {
    let mut out = GzEncoder::new(Vec::new(), Compression::none());
    out.write_all(bytes).unwrap();
    out.finish().unwrap()
}

/// Changes the state, and gives the archive the sums that match the result.
fn with_altered_state(archive: &[u8], alter: impl Fn(&mut Vec<u8>)) -> Vec<u8> {
    let mut files = unpack(archive);
    alter(&mut files[1].1);
    files[2].1 = sum_lines(&files[0].1, Sha256::new_with_prefix(&files[1].1)).join("\n").into();

    let mut out = tar::Builder::new(Vec::new());
    for (name, bytes) in files {
        append(&mut out, &name, bytes.len() as u64, 0, &bytes[..]).unwrap();
    }
    compress(&out.into_inner().unwrap())
}

#[test]
fn only_the_secret_reveals_the_contents() {
    let shows_password = |archive| {
        unpack(archive)
            .iter()
            .any(|(_, file)| file.windows(PASSWORD.len()).any(|it| it == PASSWORD))
    };
    let plain = archive(None);
    let encrypted = archive(Some(&secret("1")));
    assert!(shows_password(&plain) && !shows_password(&encrypted));

    let verified = inspect_archive(&mut &encrypted[..]).unwrap();
    assert_eq!(
        (verified.index, verified.is_encrypted(), verified.contents),
        (Index(7), true, None)
    );

    let decrypted = decrypt_archive(&mut &encrypted[..], &secret("1")).unwrap();
    assert_eq!(decrypted.contents, inspect_archive(&mut &plain[..]).unwrap().contents);
    assert_eq!(decrypt_archive(&mut &encrypted[..], &secret("2")), Err(ArchiveError::WrongSecret));
}

#[test]
fn damage_is_found_without_the_secret_and_is_never_blamed_on_it() {
    let intact = archive(Some(&secret("1")));

    // The first ten bytes are gzip's header, most of which has no meaning.
    for position in (10..intact.len()).step_by(61) {
        let mut flipped = intact.clone();
        flipped[position] ^= 1;

        let error = inspect_archive(&mut &flipped[..]).unwrap_err();
        assert_eq!(decrypt_archive(&mut &flipped[..], &secret("1")), Err(error), "{position}");
        assert_eq!(inspect_archive(&mut &intact[..position]), Err(ArchiveError::CutShort));
    }
}

#[test]
fn an_altered_state_is_refused_although_its_sums_match() {
    let intact = archive(Some(&secret("1")));
    let alterations: [fn(&mut Vec<u8>); 3] = [
        |state| *state.last_mut().unwrap() ^= 1,
        |state| state.truncate(state.len() - 1),
        |state| state.push(0),
    ];

    for alter in alterations {
        let altered = with_altered_state(&intact, alter);
        let error = decrypt_archive(&mut &altered[..], &secret("1")).unwrap_err();
        assert!(error.to_string().contains("was altered"), "{error}");
    }
}

#[test]
fn a_header_that_announces_too_much_is_refused_before_its_content_is_read() {
    for (name, kind, size) in [
        (META, tar::EntryType::Regular, MAX_SMALL_FILE + 1),
        (STATE, tar::EntryType::Regular, MAX_STATE_BYTES + 1),
        ("attributes", tar::EntryType::XHeader, MAX_SMALL_FILE + 1),
        ("name", tar::EntryType::GNULongName, MAX_SMALL_FILE + 1),
    ] {
        let mut header = tar::Header::new_gnu();
        header.set_path(name).unwrap();
        header.set_entry_type(kind);
        header.set_size(size);
        header.set_cksum();

        let error = inspect_archive(&mut &compress(header.as_bytes())[..]).unwrap_err();
        assert!(error.to_string().contains("unexpected file"), "{name}: {error}");
    }
}

#[test]
fn another_compressed_file_is_not_quoted_in_the_error() {
    let error = inspect_archive(&mut &compress(&[b'x'; 1024])[..]).unwrap_err();

    assert_eq!(error, ArchiveError::Damaged("it is not a tar archive".to_owned()));
}
