//! Protects a private key by a secret that a person has chosen, so that the key can be part of a backup.
//!
//! The text is `pbkdf2-sha256.aes-256-gcm:ITERATIONS:BASE64`. Its bytes are a salt, a nonce, and the key's PEM with the
//! tag of the cipher. The iterations are stated, so that a later version can raise them and still open older backups.
//!
//! A note can follow the PEM as a last line without a line break. The parser of PEM skips it.
//!
//! Source: RFC 8018; OWASP, "Password Storage Cheat Sheet", for the number of iterations.

use crate::{Error, Key};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::pbkdf2::{self, PBKDF2_HMAC_SHA256};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use std::num::NonZeroU32;

const SCHEME: &str = "pbkdf2-sha256.aes-256-gcm";
const SALT_BYTES: usize = 16;

const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).expect("it is not zero");

/// Marks a secret from [`random_secret`]. Nobody can guess its 256 bits, so it needs no stretching.
const RANDOM_PREFIX: &str = "recovery1_";
const RANDOM_BYTES: usize = 32;

/// A text with more iterations is refused, because it would keep a server busy for minutes.
const MAX_ITERATIONS: u32 = 20_000_000;

/// Generates a secret for [`Key::seal`].
pub fn random_secret() -> Result<String, Error> {
    let mut bytes = [0; RANDOM_BYTES];
    aws_lc_rs::rand::fill(&mut bytes)
        .map_err(|_| Error::Signing("the system has no random numbers".to_owned()))?;

    Ok(RANDOM_PREFIX.to_owned() + &hex::encode(bytes))
}

/// How many iterations make guessing this secret too slow.
pub fn iterations_for(secret: &str) -> NonZeroU32 {
    match secret.strip_prefix(RANDOM_PREFIX) {
        Some(digits) if digits.len() == 2 * RANDOM_BYTES => NonZeroU32::MIN,
        _ => ITERATIONS,
    }
}

impl Key {
    /// Encrypts the key, and a note of one line. With a secret that a person has chosen, that takes a fraction of a
    /// second on purpose, and so does each guess of the secret.
    pub fn seal(&self, note: &str, secret: &str) -> Result<String, Error> {
        let failed = |_| Error::Signing("the key cannot be encrypted".to_owned());

        let mut salt = [0; SALT_BYTES];
        let mut nonce = [0; NONCE_LEN];
        aws_lc_rs::rand::fill(&mut salt).map_err(failed)?;
        aws_lc_rs::rand::fill(&mut nonce).map_err(failed)?;

        let mut bytes = (self.pem() + note).into_bytes();
        let iterations = iterations_for(secret);
        cipher(secret, &salt, iterations)
            .seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), Aad::empty(), &mut bytes)
            .map_err(failed)?;

        let encoded = STANDARD.encode([&salt[..], &nonce, &bytes].concat());
        Ok(format!("{SCHEME}:{iterations}:{encoded}"))
    }

    /// Decrypts what [`Key::seal`] has returned.
    pub fn unseal(sealed: &str, secret: &str) -> Result<Key, Error> {
        Key::from_pem(decrypt(sealed, secret)?.as_bytes())
    }

    /// Decrypts the note that was sealed with a key. It is empty if there was none.
    pub fn unseal_note(sealed: &str, secret: &str) -> Result<String, Error> {
        let text = decrypt(sealed, secret)?;
        let (_key, note) = text.rsplit_once('\n').ok_or(Error::NotSealed)?;

        Ok(note.to_owned())
    }
}

fn decrypt(sealed: &str, secret: &str) -> Result<String, Error> {
    let [SCHEME, iterations, encoded] = Vec::from_iter(sealed.split(':'))[..] else {
        return Err(Error::NotSealed);
    };
    let iterations = iterations.parse().ok().filter(|it: &NonZeroU32| it.get() <= MAX_ITERATIONS);
    let iterations = iterations.ok_or(Error::NotSealed)?;

    let bytes = STANDARD.decode(encoded).map_err(|_| Error::NotSealed)?;
    let (salt, rest) = bytes.split_at_checked(SALT_BYTES).ok_or(Error::NotSealed)?;
    let (nonce, encrypted) = rest.split_first_chunk().ok_or(Error::NotSealed)?;

    let mut encrypted = encrypted.to_vec();
    let plain = cipher(secret, salt, iterations)
        .open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::empty(), &mut encrypted)
        .map_err(|_| Error::WrongSecret)?;

    String::from_utf8(plain.to_vec()).map_err(|_| Error::NotSealed)
}

/// Derives a key of 256 bits from a secret. Returns `None` if there are so many iterations that it would take minutes.
pub fn derive_key(secret: &str, salt: &[u8], iterations: NonZeroU32) -> Option<[u8; 32]> {
    (iterations.get() <= MAX_ITERATIONS).then(|| stretch(secret, salt, iterations))
}

fn stretch(secret: &str, salt: &[u8], iterations: NonZeroU32) -> [u8; 32] {
    let mut key = [0; 32];
    pbkdf2::derive(PBKDF2_HMAC_SHA256, iterations, salt, secret.as_bytes(), &mut key);
    key
}

fn cipher(secret: &str, salt: &[u8], iterations: NonZeroU32) -> LessSafeKey {
    let key = stretch(secret, salt, iterations);

    LessSafeKey::new(
        UnboundKey::new(&AES_256_GCM, &key).expect("the key has the length of the cipher"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Algorithm;

    #[test]
    fn only_a_generated_secret_is_not_stretched() {
        assert_eq!(iterations_for(&random_secret().unwrap()).get(), 1);
        assert_eq!(iterations_for("recovery1_horse"), ITERATIONS);
        assert_eq!(iterations_for(&"ab".repeat(RANDOM_BYTES)), ITERATIONS);
    }

    #[test]
    fn only_its_secret_opens_a_sealed_key() {
        let key = Key::generate(Algorithm::P256).unwrap();
        let sealed = key.seal("a note", "correct horse").unwrap();
        let opened = |sealed: &str, secret| Key::unseal(sealed, secret).map(|key| key.pem());

        assert_eq!(opened(&sealed, "correct horse"), Ok(key.pem()));
        assert_eq!(Key::unseal_note(&sealed, "correct horse").as_deref(), Ok("a note"));
        assert_eq!(opened(&sealed, "wrong horse"), Err(Error::WrongSecret));

        for damaged in [
            "",
            &sealed[..40],
            &sealed.replace(":600000:", ":0:"),
            &sealed.replace(":600000:", ":4000000000:"),
        ] {
            assert_eq!(opened(damaged, "correct horse"), Err(Error::NotSealed), "{damaged}");
        }
    }
}
