//! The keys of `sink "template"`, with consul-template's names where it has the same ones.

use gocompat::settings::{Key, Settings};
use gocompat::template::Dialect;
use os::SecretCommand;
use sinks::Configured;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

const SOURCE: Key = Key::text_or("source", "the file of the template, or `builtin:NAME`", "");
const CONTENTS: Key = Key::text_or("contents", "the template itself, instead of `source`", "");
pub const DESTINATION: Key = Key::text("destination", "the file that is written");
const SYNTAX: Key = Key::text_or(
    "syntax",
    "`jinja`, `consul-template`, `nixy`, `bamboo`, or `auto` to recognise it",
    "auto",
);
const CHECK: Key =
    Key::text_or("check", "the shell command that validates a new file; `{{.}}` is its path", "");
const RELOAD: Key =
    Key::text_or("reload", "the shell command that runs after the file has changed", "");
const COMMAND_TIMEOUT: Key = Key::duration(
    "command_timeout",
    "the time after which each of these commands is killed",
    Duration::from_secs(30),
    Duration::from_millis(100),
    HOUR,
);
const WAIT: Key = Key::text_or(
    "wait",
    "`MIN:MAX`: a change is rendered when no other has followed for MIN, or after MAX, which is 4 × MIN if left out; `1s` with `reload`, else `0s`",
    "",
);
const RELOAD_INTERVAL: Key = Key::duration(
    "reload_interval",
    "the least time between two reloads",
    Duration::from_secs(5),
    Duration::ZERO,
    HOUR,
);
const RELOAD_DELAY: Key = Key::duration(
    "reload_delay",
    "how long after `reload` the program may still use the previous file; rollouts wait for it",
    Duration::from_secs(1),
    Duration::ZERO,
    HOUR,
);
const PERMS: Key = Key::text_or(
    "perms",
    "the mode of the file in octal; otherwise it stays, and is `0644` for a new file",
    "",
);
const USER: Key =
    Key::text_or("user", "the name or number of the file's owner; otherwise it stays", "");
const GROUP: Key = Key::text_or("group", "the name or number of the file's group", "");
const BACKUP: Key =
    Key::truth("backup", "whether the previous file is kept, with `.bak` after its name", false);
const CREATE_DEST_DIRS: Key =
    Key::truth("create_dest_dirs", "whether missing directories are created", true);
const ERROR_ON_MISSING_KEY: Key = Key::truth(
    "error_on_missing_key",
    "whether `.Key` of a map without this key is an error in a Go template",
    false,
);
const LEFT_DELIMITER: Key =
    Key::text_or("left_delimiter", "what an action of a Go template begins with", "{{");
const RIGHT_DELIMITER: Key = Key::text_or("right_delimiter", "what it ends with", "}}");
const VARIABLES: Key = Key::texts_or(
    "variables",
    "each as `NAME=VALUE`: `vars.NAME` in Jinja, and for `env` before the environment",
    &[],
);
const DATACENTER: Key = Key::text_or(
    "datacenter",
    "the datacenter of apps, and of queries without `@NAME`; otherwise the agent's datacenter",
    "",
);
const REALM: Key = Key::text_or(
    "realm",
    "for nixy's apps: only those whose label `NIXY_REALM` has this value",
    "",
);
const XPROXY: Key = Key::text_or("xproxy", "nixy's `.Xproxy`; otherwise the name of the host", "");
const LISTEN: Key = Key::text_or(
    "listen",
    "the address and port of nixy's or bamboo's HTTP API, by `syntax`; a change needs a restart",
    "",
);

pub const KEYS: &[Key] = &[
    SOURCE,
    CONTENTS,
    DESTINATION,
    SYNTAX,
    CHECK,
    RELOAD,
    COMMAND_TIMEOUT,
    WAIT,
    RELOAD_INTERVAL,
    RELOAD_DELAY,
    PERMS,
    USER,
    GROUP,
    BACKUP,
    CREATE_DEST_DIRS,
    ERROR_ON_MISSING_KEY,
    LEFT_DELIMITER,
    RIGHT_DELIMITER,
    VARIABLES,
    DATACENTER,
    REALM,
    XPROXY,
    LISTEN,
    sinks::permissions::TOKEN,
];

/// The language of a template.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Syntax {
    Jinja,
    Go(Dialect),
}

impl Syntax {
    pub fn name(self) -> &'static str {
        match self {
            Syntax::Jinja => "jinja",
            Syntax::Go(dialect) => dialect.name(),
        }
    }
}

/// The values of a block.
#[derive(Debug)]
pub struct Options {
    pub source: String,
    pub contents: String,
    pub destination: PathBuf,
    /// `None` if it is recognised.
    pub syntax: Option<Syntax>,
    pub check: SecretCommand,
    pub reload: SecretCommand,
    pub command_timeout: Duration,
    /// The quiet period, and the longest time that a change waits for one.
    pub wait: (Duration, Duration),
    pub reload_interval: Duration,
    pub reload_delay: Duration,
    pub mode: Option<u32>,
    pub user: String,
    pub group: String,
    pub keeps_backup: bool,
    pub creates_directories: bool,
    pub is_strict: bool,
    pub delimiters: (String, String),
    pub variables: BTreeMap<String, String>,
    pub datacenter: String,
    pub realm: String,
    pub xproxy: String,
    pub listen: Option<(Dialect, SocketAddr)>,
}

/// The API of nixy or bamboo for one sink.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Api {
    /// The name of the sink.
    pub sink: String,
    /// Whose API it is.
    pub dialect: Dialect,
    /// The configured address.
    pub address: SocketAddr,
}

/// The APIs that these sinks need.
pub fn apis(sinks: &[Configured]) -> impl Iterator<Item = Api> {
    sinks.iter().filter(|sink| sink.factory.kind == super::FACTORY.kind).filter_map(|sink| {
        let (dialect, address) = Options::read(&sink.settings).ok()?.listen?;
        Some(Api { sink: sink.name.clone(), dialect, address })
    })
}

impl Options {
    /// The error is the first one.
    pub fn read(settings: &Settings) -> Result<Options, String> {
        let text = |key: &Key| settings.text(key).to_owned();
        if text(&SOURCE).is_empty() == text(&CONTENTS).is_empty() {
            return Err("give either source or contents".to_owned());
        }
        if text(&SOURCE) == text(&DESTINATION) {
            return Err("source and destination are the same file".to_owned());
        }
        let syntax = syntax(settings.text(&SYNTAX))?;
        let has_reload = !text(&RELOAD).is_empty();
        let of_reload = |key| if has_reload { settings.duration(key) } else { Duration::ZERO };
        let variables = settings.texts(&VARIABLES).iter().map(|pair| {
            let split = pair.split_once('=').map(|(name, value)| (name.into(), value.into()));
            split.ok_or_else(|| format!("variables: {pair:?} is not NAME=VALUE"))
        });
        let mode = Some(settings.text(&PERMS)).filter(|text| !text.is_empty()).map(|text| {
            let mode = u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o7777);
            mode.ok_or_else(|| format!("perms {text:?} is no mode; write it like \"0640\""))
        });
        Ok(Options {
            source: text(&SOURCE),
            contents: text(&CONTENTS),
            destination: text(&DESTINATION).into(),
            syntax,
            check: SecretCommand::new(text(&CHECK)),
            reload: SecretCommand::new(text(&RELOAD)),
            command_timeout: settings.duration(&COMMAND_TIMEOUT),
            wait: wait(settings.text(&WAIT), has_reload)?,
            reload_interval: of_reload(&RELOAD_INTERVAL),
            reload_delay: of_reload(&RELOAD_DELAY),
            mode: mode.transpose()?,
            user: text(&USER),
            group: text(&GROUP),
            keeps_backup: settings.truth(&BACKUP),
            creates_directories: settings.truth(&CREATE_DEST_DIRS),
            is_strict: settings.truth(&ERROR_ON_MISSING_KEY),
            delimiters: (text(&LEFT_DELIMITER), text(&RIGHT_DELIMITER)),
            variables: variables.collect::<Result<_, _>>()?,
            datacenter: text(&DATACENTER),
            realm: text(&REALM),
            xproxy: text(&XPROXY),
            listen: listen(settings.text(&LISTEN), syntax)?,
        })
    }
}

fn syntax(name: &str) -> Result<Option<Syntax>, String> {
    let mut all = Dialect::ALL.map(Syntax::Go).into_iter().chain([Syntax::Jinja]);
    match all.find(|syntax| syntax.name() == name) {
        None if name != "auto" => {
            Err(format!("syntax {name:?} is none of auto, jinja, consul-template, nixy, bamboo"))
        }
        found => Ok(found),
    }
}

fn wait(text: &str, has_reload: bool) -> Result<(Duration, Duration), String> {
    let read = |text: &str| {
        let nanos = u64::try_from(gocompat::duration::parse(text.trim()).ok()?).ok()?;
        Some(Duration::from_nanos(nanos)).filter(|time| *time <= HOUR)
    };
    let both = match text.split_once(':') {
        Some((least, most)) => read(least).zip(read(most)),
        None if text.is_empty() => {
            Some((Duration::from_secs(has_reload.into()), Duration::from_secs(4)))
        }
        None => read(text).map(|least| (least, least * 4)),
    };
    let both = both.filter(|(least, most)| least <= most);
    both.ok_or_else(|| {
        format!("wait {text:?} is not MIN or MIN:MAX with MIN ≤ MAX ≤ 1h; write it like \"2s:10s\"")
    })
}

fn listen(text: &str, syntax: Option<Syntax>) -> Result<Option<(Dialect, SocketAddr)>, String> {
    let whole = if text.starts_with(':') { format!("0.0.0.0{text}") } else { text.to_owned() };
    match (syntax, whole.parse()) {
        _ if text.is_empty() => Ok(None),
        (_, Err(_)) => {
            Err(format!("listen {text:?} is no address; write it like \"127.0.0.1:6000\""))
        }
        (Some(Syntax::Go(dialect @ (Dialect::Nixy | Dialect::Bamboo))), Ok(address)) => {
            Ok(Some((dialect, address)))
        }
        _ => Err("listen needs syntax = \"nixy\" or \"bamboo\", whose API it serves".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_manual_has_each_key_with_its_default() {
        let page = include_str!("../../../docs/manual/configuration.md");
        for row in super::KEYS.iter().map(super::Key::row) {
            assert!(page.contains(&row), "configuration.md lacks {row}");
        }
    }
}
