//! Reads the operator's templates from files.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

/// The longest template that is read.
const MAX_TEMPLATE: u64 = 1 << 20;

/// The templates of a directory.
#[derive(Debug, Default)]
pub struct Directory {
    /// The texts by the names of their files.
    pub files: BTreeMap<String, String>,
    /// The files that cannot be read, or the directory itself.
    pub unreadable: Vec<(PathBuf, io::Error)>,
}

impl Directory {
    /// Reads the files whose names begin with `HAPROXY_`.
    pub fn read(path: &Path) -> Directory {
        let mut directory = Directory::default();
        let entries = match std::fs::read_dir(path) {
            Ok(entries) => entries,
            Err(error) => {
                return Directory { unreadable: vec![(path.to_owned(), error)], ..directory };
            }
        };

        let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
        for name in names.filter(|name| name.starts_with("HAPROXY_")) {
            let file = path.join(&name);
            match read_template(&file) {
                Ok(text) => drop(directory.files.insert(name, text)),
                Err(error) => directory.unreadable.push((file, error)),
            }
        }

        directory.unreadable.sort_by(|(one, _), (other, _)| one.cmp(other));
        directory
    }
}

fn read_template(path: &Path) -> io::Result<String> {
    if std::fs::metadata(path)?.len() > MAX_TEMPLATE {
        return Err(io::Error::other(format!("it is longer than {MAX_TEMPLATE} bytes")));
    }

    algorithms::text::read(std::fs::File::open(path)?)
}
