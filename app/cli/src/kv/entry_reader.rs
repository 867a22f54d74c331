//! Reads the entries that `kv import` is given as an argument, in a file or on stdin.

use super::entry::Entry;
use super::list_splitter::ListSplitter;
use super::open;
use algorithms::text::{Decoder, Rest};
use std::fs::File;
use std::io::{self, Cursor, Read, Seek, SeekFrom};
use std::os::fd::AsFd;

/// The number of bytes read at a time.
const CHUNK: usize = 64 << 10;

/// The input.
enum Input {
    Argument(Cursor<Vec<u8>>),
    /// A regular file, which can be read twice, and the offset to start from.
    File(File, u64),
    /// A pipe or terminal, which can be read only once.
    Stream(File),
}

/// Reads a JSON array of entries in chunks.
pub struct EntryReader {
    input: Input,
    /// `None` after the end of the input.
    decoder: Option<Decoder>,
    list: ListSplitter,
    /// The number of bytes read so far.
    pub bytes_read: u64,
}

impl EntryReader {
    /// Opens the input that an argument names: `@FILE`, `-` for stdin, or the data itself.
    pub fn open(argument: &str) -> Result<EntryReader, String> {
        let input = if let Some(file) = argument.strip_prefix('@') {
            Input::of(open(file)?)
        } else if argument == "-" {
            let stdin = io::stdin().as_fd().try_clone_to_owned();
            Input::of(stdin.map_err(|error| format!("Failed to read stdin: {error}"))?.into())
        } else {
            Input::Argument(Cursor::new(argument.as_bytes().to_vec()))
        };
        let decoder = Some(Decoder::default());
        Ok(EntryReader { input, decoder, list: ListSplitter::default(), bytes_read: 0 })
    }

    /// The length of the input, if it is known.
    pub fn length(&self) -> Option<u64> {
        match &self.input {
            Input::Argument(data) => Some(data.get_ref().len() as u64),
            Input::File(file, from) => Some(file.metadata().ok()?.len().saturating_sub(*from)),
            Input::Stream(_) => None,
        }
    }

    /// Parses all the input and rewinds, so that nothing is written if it is damaged. Input that can be read only once is
    /// not checked.
    pub fn check(&mut self) -> Result<(), String> {
        if matches!(self.input, Input::Stream(_)) {
            return Ok(());
        }
        while self.next()?.is_some() {}
        let back = match &mut self.input {
            Input::Argument(data) => data.seek(SeekFrom::Start(0)),
            Input::File(file, from) => file.seek(SeekFrom::Start(*from)),
            Input::Stream(_) => Ok(0),
        };
        back.map_err(|error| error.to_string())?;
        self.decoder = Some(Decoder::default());
        self.list = ListSplitter::default();
        self.bytes_read = 0;
        Ok(())
    }

    /// The entries that the next chunk completes, often none; `None` at the end of the input.
    pub fn next(&mut self) -> Result<Option<Vec<Entry>>, String> {
        let Some(decoder) = &mut self.decoder else { return self.list.end().map(|()| None) };

        let chunk = self.input.read_chunk().map_err(|error| error.to_string())?;
        self.bytes_read += chunk.len() as u64;

        let rest = if chunk.is_empty() { Rest::None } else { Rest::Follows };
        let text = decoder.feed(&chunk, rest).map_err(|error| error.to_string())?;
        if rest == Rest::None {
            self.decoder = None;
        }

        let mut entries = Vec::new();
        let number = self.list.count();
        self.list.feed(text.as_bytes(), &mut |object| {
            let entry = Entry::read(object);
            let number = number + entries.len() as u64 + 1;
            entries.push(entry.map_err(|error| format!("entry {number}: {error}"))?);
            Ok(())
        })?;
        Ok(Some(entries))
    }
}

impl Input {
    fn of(mut file: File) -> Input {
        let is_regular = file.metadata().is_ok_and(|about| about.is_file());
        match file.stream_position() {
            Ok(from) if is_regular => Input::File(file, from),
            _ => Input::Stream(file),
        }
    }

    /// The result of one read, at most one chunk.
    fn read_chunk(&mut self) -> io::Result<Vec<u8>> {
        let from: &mut dyn Read = match self {
            Input::Argument(data) => data,
            Input::File(file, _) | Input::Stream(file) => file,
        };
        let mut chunk = vec![0; CHUNK];
        loop {
            match from.read(&mut chunk) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                read => {
                    chunk.truncate(read?);
                    return Ok(chunk);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Write;

    fn keys(reader: &mut EntryReader) -> Result<Vec<String>, String> {
        let mut keys = Vec::new();
        while let Some(entries) = reader.next()? {
            keys.extend(entries.into_iter().map(|entry| entry.key));
        }
        Ok(keys)
    }

    #[test]
    fn a_file_is_checked_and_then_read_from_its_start() {
        let mut file = tempfile::NamedTempFile::new().expect("a file");
        let rows: Vec<String> = (0..20_000).map(|n| format!("{{\"key\":\"{n}\"}}")).collect();
        write!(file, "\u{feff}[{}]", rows.join(",")).expect("written");
        let argument = format!("@{}", file.path().display());
        let mut reader = EntryReader::open(&argument).expect("is there");
        reader.check().expect("is well");
        assert_eq!(keys(&mut reader).map(|keys| keys.len()), Ok(20_000));
        assert_eq!(Some(reader.bytes_read), reader.length());
        file.as_file().set_len(100_000).expect("cut");
        let error = EntryReader::open(&argument).expect("is there").check().expect_err("cut off");
        assert!(error.ends_with("not the end of the data"), "{error}");
    }

    #[test]
    fn an_error_names_the_number_of_the_entry() {
        let mut reader =
            EntryReader::open("[{\"key\":\"a\"},{\"Key\":\"b\"}]").expect("an argument");
        assert_eq!(keys(&mut reader), Ok(vec!["a".to_owned(), "b".to_owned()]));
        let mut reader = EntryReader::open("[{\"key\":\"a\"},{\"key\":1}]").expect("an argument");
        assert_eq!(reader.check(), Err("entry 2: key must be a string".to_owned()));
        let mut reader = EntryReader::open("x").expect("an argument");
        let error = "the list of keys must begin with [, not \"x\"";
        assert_eq!(reader.check(), Err(error.to_owned()));
    }
}
