//! What the responses of our own endpoints share.

use model::Index;
use rutter_http::answer::json;
use rutter_http::read::{Body, ReadInput, ReadOutput};
use serde::Serialize;
use std::time::Duration;

/// The result of a read that has the index of its view. No change wakes a request that waits for it.
pub fn of_view<T: Serialize + ?Sized>(input: &ReadInput, shape: &T) -> ReadOutput {
    let index = input.view.index().max(Index(1));
    ReadOutput { body: Body::Json(json(shape)), index, watches: Vec::new(), filtered: false }
}

/// Seconds with one decimal place.
pub fn seconds(time: Duration) -> f64 {
    (time.as_secs_f64() * 10.0).round() / 10.0
}

/// A text, or its first `longest` bytes and an ellipsis.
pub fn shortened(text: &str, longest: usize) -> String {
    match text.len() <= longest {
        true => text.to_owned(),
        false => format!("{}…", &text[..text.floor_char_boundary(longest)]),
    }
}
