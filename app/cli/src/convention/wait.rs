//! `-wait[=DURATION]`, and its older form `-wait -timeout=DURATION`. Each command that waits takes both.

use super::{change_flag, with_optional_value};
use crate::flags::go_bool;
use crate::line::Line;
use crate::line::find_flag;
use crate::status;
use clap::{Arg, Command};

/// The commands that wait without being asked, and whose time limit is `-timeout`.
const ALWAYS_WAITING: &[&str] = &["converge", "lock"];

/// The command whose `-wait` is a boolean, and whose time limit is `-timeout`.
const DRAIN: &str = "drain";

/// The time limit that stands for not waiting, because `lock` takes zero as no limit.
const NO_TIME: &str = "1ms";

pub(super) fn extend(path: &str, command: Command) -> Command {
    if ALWAYS_WAITING.contains(&path) {
        let wait = with_optional_value("wait").value_name("DURATION");
        return command.arg(wait.help("Wait at most this long, as with -timeout"));
    }
    if path == DRAIN {
        return change_flag(command, "wait", |wait| wait.value_name("DURATION"));
    }

    match (find_flag(&command, "wait"), find_flag(&command, "timeout")) {
        (Some(wait), None) => {
            let timeout = Arg::new("timeout").long("timeout").value_name("DURATION").hide(true);
            let timeout = timeout.requires(wait.get_id().clone());
            command.arg(timeout)
        }
        // The `-timeout` of `route set` is a property of the route.
        _ => command,
    }
}

pub(super) fn rewrite(line: &mut Line<'_>) {
    let Some(wait) = line.flag("wait") else { return };
    let value = wait.value.map(str::to_owned);

    if ALWAYS_WAITING.iter().any(|command| line.is(command)) {
        as_timeout(line, value.as_deref());
    } else if line.is(DRAIN) {
        as_boolean(line, value.as_deref());
    } else if line.definition("wait").is_some() {
        as_duration(line, value.as_deref());
    }
}

fn as_timeout(line: &mut Line<'_>, value: Option<&str>) {
    line.remove("wait");
    let Some(value) = value else { return };

    let is_zero = status::duration(value).is_ok_and(|limit| limit.is_zero());
    match go_bool(value) {
        Ok(true) => {}
        Err(_) if !is_zero => line.set("timeout", Some(value)),
        Ok(false) | Err(_) => line.set("timeout", Some(NO_TIME)),
    }
}

fn as_boolean(line: &mut Line<'_>, value: Option<&str>) {
    if value.is_some_and(|value| go_bool(value).is_err()) {
        line.set("wait", None);
        line.set("timeout", value);
    }
}

fn as_duration(line: &mut Line<'_>, value: Option<&str>) {
    let mut limit = None;
    if line.definition("timeout").is_some_and(Arg::is_hide_set) {
        limit = line.flag("timeout").and_then(|flag| flag.value).map(str::to_owned);
    }
    if limit.is_some() {
        line.remove("timeout");
    }

    // "0" is both a duration and a boolean, and has always been the duration here.
    let value = value.unwrap_or("true");
    match (status::duration(value), go_bool(value)) {
        (Err(_), Ok(false)) => line.remove("wait"),
        (Err(_), Ok(true)) => line.set("wait", limit.as_deref()),
        _ if limit.is_some() => line.set("wait", limit.as_deref()),
        _ => {}
    }
}
