//! Files as people have them, and the error for each mistake in them.

use super::*;
use crate::{Algorithm, Key};
use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa};

/// 2030-01-01.
const NOW: i64 = 1_893_456_000;

struct Party {
    params: CertificateParams,
    key: Key,
    pem: String,
}

/// A certificate that expires at the start of `year`, for a host or, if the name has no dot, for a CA.
fn params(name: &str, year: i32) -> CertificateParams {
    let is_host = name.contains('.');
    let names = if is_host { vec![name.to_owned()] } else { Vec::new() };

    let mut params = CertificateParams::new(names).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_after = rcgen::date_time_ymd(year, 1, 1);
    if !is_host {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    params
}

fn issue_for(key: Key, params: CertificateParams, issuer: Option<&Party>) -> Party {
    let signed = match issuer {
        Some(by) => params.signed_by(&key.0, &rcgen::Issuer::from_params(&by.params, &by.key.0)),
        None => params.self_signed(&key.0),
    };

    Party { pem: crate::pem::encode("CERTIFICATE", signed.unwrap().der()), params, key }
}

fn issue(params: CertificateParams, issuer: Option<&Party>) -> Party {
    issue_for(Key::generate(Algorithm::P256).unwrap(), params, issuer)
}

fn read(parts: &[&str]) -> Result<SiteBundle, SiteError> {
    SiteBundle::read(&parts.concat(), Issuers::GivenOr(&[]), NOW)
}

#[test]
fn files_as_people_have_them_read_like_the_clean_ones() {
    let root = issue(params("root", 2040), None);
    let middle = issue(params("middle", 2035), Some(&root));

    for algorithm in [Algorithm::P256, Algorithm::P384, Algorithm::Rsa2048] {
        let key = Key::generate(algorithm).unwrap();
        let site = issue_for(key, params("shop.example", 2031), Some(&middle));
        let key = site.key.pem();
        let clean = [&*site.pem, &middle.pem, &key].concat();
        let parameters =
            "-----BEGIN EC PARAMETERS-----\nBggqhkjOPQMBBw==\n-----END EC PARAMETERS-----\n";

        for text in [
            clean.clone(),
            [&*key, &root.pem, &middle.pem, &site.pem].concat(),
            [&*site.pem, &site.pem, &middle.pem, parameters, &key, &key].concat(),
            [site.pem.trim(), middle.pem.trim(), key.trim()].concat(),
            format!("Bag Attributes\n  friendlyName: café\n{clean}\0"),
            clean.replace('\n', "\r\n"),
            clean.replace('\n', "\r"),
            clean.replace('\n', " \n\n\t  "),
        ] {
            let bundle = read(&[&text]).unwrap();

            assert_eq!(bundle.chain, [&*site.pem, &middle.pem].concat());
            assert_eq!(bundle.key, key);
            assert_eq!(bundle.names, ["shop.example"]);
            assert_eq!(bundle.issuer, "middle");
        }
    }
}

#[test]
fn each_mistake_has_its_own_error() {
    let root = issue(params("root", 2040), None);
    let upper = issue(params("upper", 2040), Some(&root));
    let middle = issue(params("middle", 2035), Some(&upper));
    let namesake = issue(params("middle", 2035), Some(&root));
    let site = issue(params("shop.example", 2031), Some(&middle));
    let key = site.key.pem();
    let ed25519 = Key(rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).unwrap()).pem();
    let missing = |name: &str| SiteError::MissingIntermediate(name.to_owned());
    let damaged = PemError::Damaged { label: "CERTIFICATE", line: 1 };

    for (parts, expected) in [
        (vec![&*key], SiteError::NoCertificate),
        (vec![&*site.pem, &middle.pem], SiteError::NoKey),
        (vec![&site.pem[..200], &middle.pem, &key], damaged.into()),
        (
            vec![&*site.pem, "-----BEGIN ENCRYPTED PRIVATE KEY-----\n"],
            PemError::EncryptedKey.into(),
        ),
        (vec![&*site.pem, &middle.pem, &root.key.pem()], SiteError::WrongKey),
        (vec![&*root.pem, &root.key.pem()], SiteError::NoNames),
        (vec![&*site.pem, &key], missing("middle")),
        (vec![&*site.pem, &namesake.pem, &key], SiteError::BadSignature("middle".to_owned())),
        (vec![&*site.pem, &middle.pem, &ed25519], SiteError::UnsupportedKey),
        (vec![&*site.pem, &middle.pem, &root.pem, &key], missing("upper")),
    ] {
        assert_eq!(read(&parts).err(), Some(expected));
    }
}

#[test]
fn a_certificate_that_clients_would_reject_now_is_refused() {
    let root = issue(params("root", 2040), None);
    let old = issue(params("old", 2029), Some(&root));
    let mut early = params("shop.example", 2032);
    early.not_before = rcgen::date_time_ymd(2031, 1, 1);
    let mut of_client = params("shop.example", 2031);
    of_client.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];

    for (params, issuer, expected) in [
        (params("shop.example", 2029), &root, "has expired on Jan  1 00:00:00 2029"),
        (early, &root, "not valid before Jan  1 00:00:00 2031"),
        (of_client, &root, "lacks serverAuth"),
        (params("shop.example", 2031), &old, "\"old\" has expired"),
    ] {
        let site = issue(params, Some(issuer));

        let error = read(&[&site.pem, &issuer.pem, &site.key.pem()]).err().unwrap();

        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn a_lone_certificate_needs_a_known_root_unless_it_is_self_signed_or_from_the_ca() {
    let root = issue(params("root", 2040), None);
    let site = issue(params("shop.example", 2031), Some(&root));
    let text = [&*site.pem, &site.key.pem()].concat();
    let der = CertificateDer::from(Certificate::from_pem(root.pem.as_bytes()).unwrap().der);
    let anchors = [webpki::anchor_from_trusted_cert(&der).unwrap().to_owned()];
    let own = issue(params("shop.example", 2031), None);

    assert!(SiteBundle::read(&text, Issuers::GivenOr(&anchors), NOW).is_ok());
    assert!(SiteBundle::read(&text, Issuers::AsGiven, NOW).is_ok());
    assert_eq!(read(&[&text, &root.pem]).unwrap().chain, site.pem);
    assert_eq!(read(&[&own.pem, &own.key.pem()]).unwrap().chain, own.pem);
}
