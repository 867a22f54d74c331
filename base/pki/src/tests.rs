//! Certificates are made here and verified by webpki.

use super::*;

const NOW: i64 = 1_800_000_000;

fn terms(name: &str, purpose: Purpose) -> Terms {
    let not_before = NOW - 60;
    let not_after = NOW + 40 * 365 * 86_400;
    Terms {
        common_name: name.into(),
        serial: 7,
        not_before,
        not_after,
        purpose,
        ..Terms::default()
    }
}

fn authority(name: &str, permitted: &[&str]) -> Terms {
    terms(
        name,
        Purpose::Authority { permitted: permitted.iter().map(|it| it.to_string()).collect() },
    )
}

fn root(terms: &Terms, algorithm: Algorithm) -> Issuer {
    Issuer::root(terms, Key::generate(algorithm).unwrap()).unwrap()
}

fn leaf(issuer: &Issuer, name: &str) -> Result<Certificate, Error> {
    let terms = Terms { dns_names: vec![name.into()], ..terms(name, Purpose::ServerAndClient) };
    issuer.sign(&terms, &PublicKey::from_der(&Key::generate(Algorithm::P256)?.public().der())?)
}

#[test]
fn an_authority_of_each_algorithm_signs_after_it_was_written_and_read() {
    for algorithm in [Algorithm::P256, Algorithm::P384, Algorithm::P521, Algorithm::Rsa2048] {
        let made = root(&authority("root", &[]), algorithm);
        let certificate = Certificate::from_pem(made.certificate().pem().as_bytes()).unwrap();
        assert_eq!(
            (certificate.not_before, certificate.not_after),
            (NOW - 60, NOW + 40 * 365 * 86_400)
        );
        assert_eq!(
            (&certificate.serial, &certificate.key_id),
            (&vec![7], &made.key().public().id())
        );
        let read =
            Issuer::new(certificate, Key::from_pem(made.key().pem().as_bytes()).unwrap()).unwrap();
        assert_eq!(leaf(&read, "a.consul").unwrap().verify(&[], made.certificate(), NOW), Ok(()));
    }
}

#[test]
fn a_cross_signed_root_is_accepted_by_clients_of_the_old_one() {
    let old = root(&authority("old", &[]), Algorithm::P256);
    let new = root(&authority("new", &[]), Algorithm::P384);
    let bridge = old.cross_sign(&authority("any", &[]), new.certificate()).unwrap();
    let leaf = leaf(&new, "a.consul").unwrap();
    assert!(leaf.verify(&[], old.certificate(), NOW).is_err());
    assert_eq!(leaf.verify(&[bridge], old.certificate(), NOW), Ok(()));
}

#[test]
fn unusable_input_is_rejected() {
    let issuer = root(&authority("root", &["consul"]), Algorithm::P256);
    let key = || Key::generate(Algorithm::P256).unwrap();
    let outside = leaf(&issuer, "example.com").unwrap();
    assert!(
        outside
            .verify(&[], issuer.certificate(), NOW)
            .unwrap_err()
            .to_string()
            .contains("constraints")
    );
    assert_eq!(leaf(&issuer, "a b"), Err(Error::Name("a b".into())));
    assert_eq!(Issuer::new(outside, key()).unwrap_err(), Error::NotAnAuthority);
    assert_eq!(Issuer::new(issuer.certificate().clone(), key()).unwrap_err(), Error::WrongKey);
    let endless = Terms { not_after: i64::MAX, ..authority("root", &[]) };
    assert_eq!(Issuer::root(&endless, key()).unwrap_err(), Error::Time);
    let public = key().public().der();
    assert!((0..public.len()).all(|length| PublicKey::from_der(&public[..length]).is_err()));
}
