//! Makes a response on the caller's thread, and encodes the parts that it needs on the way.
//!
//! This is for callers other than the sockets: they explain or test a response, and have no reader to fetch rows from.

use crate::answer::{self, Context, Detour, Reply};
use crate::encoded::{EncodedView, Part};
use crate::pick::Scratch;
use crate::slow::ROW_ROUNDS;
use dnswire::Question;
use std::borrow::Cow;
use std::sync::Arc;

/// As [`answer::question_into`], but it calls `obtain` for each missing part. It also returns the rows that it has used.
pub(crate) fn respond<'e>(
    context: Context<'e>,
    question: &Question<'_>,
    out: &mut [u8],
    scratch: &mut Scratch,
    obtain: impl Fn(&Part) -> Option<Arc<EncodedView>>,
) -> Result<(Reply, Cow<'e, EncodedView>), Detour<'static>> {
    let mut encoded = Cow::Borrowed(context.encoded);
    // The same numbers select the same alias in each round.
    let random = *scratch.random();

    let mut rounds = 0;
    loop {
        *scratch.random() = random;
        let context = Context { encoded: &encoded, ..context };
        let detour = match answer::question_into(context, question, out, scratch) {
            Ok(reply) => return Ok((reply, encoded)),
            Err(detour) => detour.into_owned(),
        };

        rounds += 1;
        let parts = detour.parts(scratch);
        if parts.is_empty() || rounds > ROW_ROUNDS {
            return Err(detour);
        }

        for part in parts {
            let Some(with_part) = obtain(&part) else { return Err(detour) };
            encoded.to_mut().adopt(&part, &with_part);
        }
    }
}
