//! Who made a change. The log has only the accessor of an author's token; people know the token by its description.

use catalog::why::Trace;
use catalog::{HistoryEntry, Interest};
use model::acl::Kind;
use model::{Index, Origin};
use rutter_http::read::{ReadInput, time_text};

/// A description may have 16 KiB, and a response 10,000 authors.
const MAX_CHARACTERS: usize = 100;

/// The author and time of the log entry with this index, or else how far back the history reaches.
pub fn trace(input: &ReadInput, index: Index) -> api::Trace {
    match input.view.trace(index) {
        Trace::Known(index, entry) => trace_of_entry(input, index, &entry),
        Trace::Beyond(index, window) => {
            let beyond = match input.view.require(Interest::History) {
                Ok(()) => window.to_string(),
                Err(_) => "only the servers have the history".to_owned(),
            };
            api::Trace { index: index.0, beyond: Some(beyond), ..Default::default() }
        }
    }
}

/// The author and time of an entry of the history.
pub fn trace_of_entry(input: &ReadInput, index: Index, entry: &HistoryEntry) -> api::Trace {
    let author = &entry.author;
    let origin = match author.origin {
        Origin::Http => api::Origin::Http,
        Origin::Agent => api::Origin::Agent,
        Origin::Leader => api::Origin::Leader,
    };

    api::Trace {
        index: index.0,
        time: Some(time_text(entry.time)),
        actor: Some(author.actor.to_string()),
        actor_description: description(input, &author.actor),
        origin: Some(origin),
        remote: Some(author.remote.to_string()),
        request: Some(author.request.to_string()),
        beyond: None,
    }
}

/// The beginning of the description of the token with this accessor; `None` if it has none, was deleted, or the caller
/// could not read it from the endpoint for tokens.
fn description(input: &ReadInput, accessor: &str) -> Option<String> {
    let settings = &input.call.context.settings;
    if !input.auth.acl_read() || settings.blocks(format!("/v1/acl/token/{accessor}").as_bytes()) {
        return None;
    }
    let token = input.view.acl(input.tenant()).get(Kind::Token.key(accessor))?.token()?;
    let description: String = token.description.chars().take(MAX_CHARACTERS).collect();
    Some(description).filter(|it| !it.is_empty())
}
