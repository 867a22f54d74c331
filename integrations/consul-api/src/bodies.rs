//! Parses the bodies of writes to the catalog without a request.
//!
//! The fuzzer uses it.

use super::definitions::trimmed;
use super::{register, txn};
use crate::InputError;
use catalog::{Command, Token, View};
use gocompat::json::Json;

/// The commands that the body of `catalog/register` results in. The error is Consul's text.
pub fn catalog(json: &Json) -> Result<Vec<Command>, InputError> {
    register::commands_of(json).map_err(trimmed)
}

/// The command that the body of `txn` results in for this view. The error is Consul's text, or a list of
/// them.
pub fn transaction(body: &[u8], view: &View) -> Result<Command, InputError> {
    txn::command_of(body, view, &view.authorizer(&Token::default()))
}
