//! Reads the configured files of certificates and keys.

use config::tls::Port;
use net::tls::{Certificates, Identity};
use pki::pem;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The largest file; a system's whole list of authorities has a quarter of a megabyte.
const MAX_BYTES: u64 = 8 << 20;

/// The contents of the files of a port.
#[derive(Debug, Clone, Default)]
pub(super) struct Files {
    pub identity: Option<Identity>,
    pub authorities: Vec<Certificates>,
}

/// Reads them. The error names the file.
pub(super) fn read(port: &Port) -> Result<Files, String> {
    let identity = port.identity.as_ref().map(|(chain, key)| {
        Ok::<_, String>(Identity { chain: certificates(chain)?, key: text(key)? })
    });
    let authorities = match (&port.ca_file, &port.ca_path) {
        (Some(file), _) => vec![certificates(file)?],
        (None, Some(directory)) => in_directory(directory)?,
        (None, None) => Vec::new(),
    };
    Ok(Files { identity: identity.transpose()?, authorities })
}

/// The file of the key, if all users may read it.
pub(super) fn open_key(port: &Port) -> Option<&Path> {
    let (_, key) = port.identity.as_ref()?;
    fs::metadata(key).is_ok_and(|it| it.permissions().mode() & 0o004 != 0).then_some(key)
}

fn text(file: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    let shown = file.display();
    let read = File::open(file).and_then(|it| it.take(MAX_BYTES + 1).read_to_end(&mut bytes));
    if read.map_err(|error| format!("cannot read {shown}: {error}"))? as u64 > MAX_BYTES {
        return Err(format!("{shown} is larger than {MAX_BYTES} bytes"));
    }
    Ok(algorithms::text::decode_lossy(&bytes))
}

fn certificates(file: &Path) -> Result<Certificates, String> {
    Ok(Certificates { origin: file.display().to_string(), pem: text(file)? })
}

/// Those files of a directory that have certificates.
fn in_directory(directory: &Path) -> Result<Vec<Certificates>, String> {
    let shown = directory.display();
    let entries =
        fs::read_dir(directory).map_err(|error| format!("cannot read {shown}: {error}"))?;
    let mut files: Vec<_> =
        entries.flatten().map(|entry| entry.path()).filter(|it| it.is_file()).collect();
    files.sort();
    let all = files.iter().filter_map(|file| certificates(file).ok());
    // A damaged certificate counts too, so that it is reported.
    let has_any = |file: &Certificates| pem::each_certificate(file.pem.as_bytes()).next().is_some();
    match all.filter(has_any).collect::<Vec<_>>() {
        none if none.is_empty() => Err(format!("{shown} has no file with a certificate in PEM")),
        all => Ok(all),
    }
}
