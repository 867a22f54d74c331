//! Reads the files of a client certificate and its key.
//!
//! `kube` would join them without a line break, and skip the blocks that it then cannot read. So it gets them as clean PEM.

use super::ApiError;
use base64::prelude::{BASE64_STANDARD, Engine};
use kube::config::AuthInfo;
use pki::pem;

/// Replaces the paths by the content of their files. Data in the kubeconfig itself has precedence, as in kubectl.
pub(super) fn load(user: &mut AuthInfo) -> Result<(), ApiError> {
    if user.client_certificate_data.is_none()
        && let Some(path) = user.client_certificate.take()
    {
        let chain = read(&path, pem::certificates)?;
        let chain = String::from_iter(chain.iter().map(|der| pem::encode("CERTIFICATE", der)));
        user.client_certificate_data = Some(BASE64_STANDARD.encode(chain));
    }

    if user.client_key_data.is_none()
        && let Some(path) = user.client_key.take()
    {
        let key = read(&path, pki::Key::from_pem)?;
        user.client_key_data = Some(BASE64_STANDARD.encode(key.pem()).into());
    }
    Ok(())
}

fn read<T, E: std::fmt::Display>(
    path: &str,
    parse: fn(&[u8]) -> Result<T, E>,
) -> Result<T, ApiError> {
    let bytes = std::fs::read(path).map_err(|error| ApiError::new(format!("{path}: {error}")))?;

    parse(&bytes).map_err(|error| ApiError::new(format!("{path}: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEAF: &str = include_str!("../../../../testing/fixtures/tls/server.pem");
    const ISSUER: &str = include_str!("../../../../testing/fixtures/tls/authority.pem");

    #[test]
    #[ignore = "full tier: the client of Kubernetes"]
    fn the_library_gets_a_chain_with_its_line_breaks() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, [LEAF.trim(), ISSUER.trim()].concat()).unwrap();
        let client_certificate = Some(file.path().display().to_string());
        let mut user = AuthInfo { client_certificate, ..AuthInfo::default() };

        load(&mut user).unwrap();

        let clean = BASE64_STANDARD.encode([LEAF, ISSUER].concat());
        assert_eq!(user.client_certificate_data, Some(clean));
    }
}
