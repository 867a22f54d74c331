//! The training load for keys: `PUT` and `GET /v1/kv/`.

use crate::http;

/// The number of keys, which are written repeatedly and then read.
pub const KEYS: u64 = 5_000;

/// The length of a value.
const VALUE: usize = 128;

fn key(number: u64) -> String {
    format!("bench/app-{:05}", number % KEYS)
}

/// Differs with each pass over the keys, so that each write changes the value.
fn value(number: u64) -> [u8; VALUE] {
    let mut value = [b'x'; VALUE];
    let text = format!("{number} ");
    value[..text.len()].copy_from_slice(text.as_bytes());
    value
}

/// Appends the request that sets a key to another value than it had.
pub fn put_request(number: u64, out: &mut Vec<u8>) {
    http::put(out, &format!("/v1/kv/{}", key(number)), &value(number));
}

/// Appends the request that reads a key.
pub fn get_request(number: u64, out: &mut Vec<u8>) {
    http::get(out, &format!("/v1/kv/{}", key(number)));
}
