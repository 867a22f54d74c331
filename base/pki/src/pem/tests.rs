//! What people do to the files of a chain: each is read whole, or is an error.

use super::*;

const LEAF: &str = include_str!("../../../../testing/fixtures/tls/server.pem");
const ISSUER: &str = include_str!("../../../../testing/fixtures/tls/authority.pem");
const KEY: &str = include_str!("../../../../testing/fixtures/tls/server_key.pem");

fn with_lines(block: &str, change: impl FnOnce(&mut Vec<&str>)) -> String {
    let mut lines = Vec::from_iter(block.split_inclusive('\n'));
    change(&mut lines);
    lines.concat()
}

fn with_prefix(block: &str, prefix: &str) -> String {
    block.lines().map(|line| format!("{prefix}{line}\n")).collect()
}

#[test]
fn a_file_as_people_save_it_reads_like_the_clean_one() {
    let clean = [LEAF, ISSUER, KEY].concat();
    let request = encode("CERTIFICATE REQUEST", b"other");

    let texts = [
        clean.clone(),
        [LEAF.trim(), ISSUER.trim(), KEY.trim()].concat(),
        ["", LEAF, ISSUER, KEY].join("\u{feff}"),
        [KEY, LEAF, &request, ISSUER].join("subject=CN = front-end\n"),
        [LEAF, &with_prefix(LEAF, "# "), ISSUER, KEY].concat(),
        clean.replace('\n', "\r\n"),
        clean.replace('\n', "\r"),
        clean.replace('\n', " "),
        clean.replace('\n', "\u{a0}\n\n\t  "),
        clean.replace("-----", "——-"),
        clean.replace("\n-----BEGIN", "\n----BEGIN"),
        clean.clone() + "\0",
    ];
    let utf16 = format!("\u{feff}{clean}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin1 = [b"Bag Attributes\n  friendlyName: caf\xe9\n", clean.as_bytes()].concat();

    for file in texts.map(String::into_bytes).into_iter().chain([utf16, latin1]) {
        let shown = file.escape_ascii();
        let chain = certificates(&file).unwrap_or_else(|error| panic!("{error}: {shown}"));

        let written = Vec::from_iter(chain.iter().map(|der| encode("CERTIFICATE", der)));
        assert_eq!(written, [LEAF, ISSUER], "{shown}");
        assert_eq!(private_key(&file).unwrap(), private_key(KEY.as_bytes()).unwrap(), "{shown}");
    }
}

#[test]
fn a_damaged_intermediate_is_an_error_with_its_line() {
    let first = LEAF.lines().count() + 1;
    let last = first + ISSUER.lines().count() - 1;

    for (damaged, line) in [
        (with_lines(ISSUER, |lines| _ = lines.remove(0)), last - 1),
        (with_lines(ISSUER, |lines| _ = lines.remove(2)), first),
        (with_lines(ISSUER, |lines| _ = lines.pop()), first),
        (with_lines(ISSUER, |lines| lines.insert(2, lines[2])), first),
        (ISSUER[..200].to_owned(), first),
        (ISSUER.replacen("-----BEGIN", "BEGIN", 1), last),
        (ISSUER.replacen("CERTIFICATE", "CERTIFICAT", 1), last),
        (ISSUER.replacen("-----\n", "\n", 1), first),
        (format!("#{ISSUER}"), last),
        (ISSUER.replace('\n', "\\n"), first),
        (with_prefix(ISSUER, "> "), first),
    ] {
        for rest in ["", ISSUER] {
            let file = [LEAF, &damaged, rest].concat();

            let expected = PemError::Damaged { label: "CERTIFICATE", line };
            assert_eq!(certificates(file.as_bytes()), Err(expected), "{file}");
        }
    }
}

#[test]
fn a_key_that_is_missing_or_encrypted_is_named() {
    let header = "Proc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n";
    let traditional = with_lines(&encode("RSA PRIVATE KEY", b"x"), |lines| lines.insert(1, header));

    for (file, expected) in [
        (LEAF, PemError::NoKey),
        (&encode(ENCRYPTED_KEY, b"x"), PemError::EncryptedKey),
        (&traditional, PemError::EncryptedKey),
    ] {
        assert_eq!(private_key(file.as_bytes()).err(), Some(expected));
    }
    assert_eq!(certificates(KEY.as_bytes()), Err(PemError::NoCertificate));
}

#[test]
fn a_certificate_in_another_encoding_is_not_skipped() {
    let utf16 = |text: &str| -> Vec<u8> {
        format!("\u{feff}{text}").encode_utf16().flat_map(u16::to_le_bytes).collect()
    };

    for file in
        [[LEAF.as_bytes(), &utf16(ISSUER)].concat(), [&utf16(LEAF), ISSUER.as_bytes()].concat()]
    {
        assert_eq!(certificates(&file), Err(PemError::OtherEncoding("CERTIFICATE")));
    }
}
