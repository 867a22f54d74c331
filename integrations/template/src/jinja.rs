//! Templates in Jinja, by minijinja. They have the queries of consul-template and the data of nixy and bamboo as
//! functions, with the same fields.

use super::error::RenderError;
use super::marathon::{bamboo, nixy};
use super::reading::Reading;
use super::source;
use algorithms::sync::lock;
use gocompat::template::{self as go, Arguments, Dialect, Host, Limits, Record};
use minijinja::syntax::SyntaxConfig;
use minijinja::value::{Enumerator, Object, Rest};
use minijinja::{AutoEscape, Environment, Error, ErrorKind, UndefinedBehavior, Value};
use std::io::Write;
use std::sync::Arc;

/// The deepest nesting of macros and included templates; it fits a stack of 2 MiB.
const MAX_RECURSION: usize = 100;

/// The most warnings of one rendering.
const MAX_WARNINGS: usize = 100;

/// The longest id of an app; nginx keeps the length of a part of a location in one byte.
const MAX_APP_ID: usize = 255;

/// Parses a template.
pub fn parse(name: &str, text: &str) -> Result<Environment<'static>, String> {
    let mut environment = Environment::new();
    let syntax = SyntaxConfig::builder()
        .trim_blocks(true)
        .lstrip_blocks(true)
        .keep_trailing_newline(true)
        .build();
    environment.set_syntax(syntax.expect("the delimiters are the default ones"));
    environment.set_auto_escape_callback(|_| AutoEscape::None);
    environment.set_undefined_behavior(UndefinedBehavior::SemiStrict);
    environment.set_fuel(Some(Limits::default().steps as u64));
    environment.set_recursion_limit(MAX_RECURSION);
    environment.add_test("host_name", |name: &str| nixy::is_host_name(name));
    environment.add_test("host", |name: &str| {
        nixy::is_host_name(name) || name.parse::<std::net::IpAddr>().is_ok()
    });
    environment.add_test("app_id", |id: &str| {
        let is_part =
            |part: &str| nixy::is_host_name(&part.replace('_', "a")) && part == part.to_lowercase();
        id.len() <= MAX_APP_ID
            && id.strip_prefix('/').is_some_and(|rest| rest.split('/').all(is_part))
    });
    environment.add_filter("fromjson", |text: &str| {
        go::parse_json(text).map(|value| converted(&value)).map_err(invalid)
    });
    environment.add_function("endpoint", |host: &str, port: i64| match host.contains(':') {
        true => format!("[{host}]:{port}"),
        false => format!("{host}:{port}"),
    });
    environment
        .add_template_owned(name.to_owned(), text.to_owned())
        .map_err(|error| described(&error, name))?;
    Ok(environment)
}

/// The text of the template with this name.
pub fn render(
    parsed: &Environment<'static>,
    name: &str,
    reading: &Reading,
) -> Result<Vec<u8>, RenderError> {
    let mut environment = parsed.clone();
    for function in Dialect::ConsulTemplate.own_functions().filter(|one| one.is_of_host()) {
        let reading = reading.clone();
        let call = Value::from_function(move |Rest(given): Rest<Value>| {
            function.check_count(given.len()).map_err(invalid)?;
            let given: Vec<go::Value> = given.iter().map(|one| one.to_string().into()).collect();
            let value = reading.clone().call(function.name, Arguments(&given));
            value
                .map(|value| converted(&value))
                .map_err(|what| invalid(format!("{}: {what}", function.name)))
        });
        environment.add_global(function.name, call);
    }
    let [a, b, c, d, hosts, warned, files] = [(); 7].map(|()| reading.clone());
    environment
        .add_function("nixy_apps", move |label: Option<&str>| converted(&nixy::apps(&a, label)));
    environment.add_function("bamboo_apps", move || converted(&bamboo::apps(&b)));
    environment.add_function("bamboo_services", move || converted(&bamboo::services(&c)));
    environment
        .add_function("timestamp", move || go::time::format(d.clone().now(), go::time::RFC_3339));
    environment.add_function("addresses", move |host: &str| hosts.addresses(host));
    environment.add_function("warn", move |text: String| {
        let warnings = &mut lock(&warned.reads).warnings;
        warnings.extend(
            (warnings.len() < MAX_WARNINGS)
                .then(|| ("template warns", text.replace(char::is_control, " "))),
        );
        ""
    });
    environment.add_global("xproxy", nixy::xproxy(reading));
    environment.add_global("vars", Value::from_pairs(reading.options.variables.clone()));
    environment.set_loader(move |name| {
        let Some(directory) = source::file(&files.options).and_then(|file| file.parent()) else {
            return Ok(None);
        };
        match files.file(&directory.join(name)) {
            Ok(bytes) => {
                source::decoded(bytes).map(Some).map_err(|what| invalid(format!("{name}: {what}")))
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(invalid(format!("{name}: {error}"))),
        }
    });
    let mut out = Bounded(Vec::new());
    let template = environment.get_template(name);
    let done = template.and_then(|template| template.render_captured_to((), &mut out).map(drop));
    done.map(|()| out.0).map_err(|error| RenderError {
        summary: summary(&error, name),
        with_data: described(&error, name),
    })
}

fn invalid(what: impl Into<String>) -> Error {
    Error::new(ErrorKind::InvalidOperation, what.into())
}

/// The line and the kind of the problem.
fn summary(error: &Error, template: &str) -> String {
    let file = error.name().filter(|name| *name != template).map(|name| format!("{name}: "));
    let line = error.line().map(|line| format!("line {line}: "));
    [file, line, Some(error.kind().to_string())].into_iter().flatten().collect()
}

/// The line, the problem, and its causes.
fn described(error: &Error, template: &str) -> String {
    let detail = error.detail().map(|detail| format!(": {detail}"));
    let cause = std::error::Error::source(error).map(|cause| format!(": {cause}"));
    [Some(summary(error, template)), detail, cause].into_iter().flatten().collect()
}

fn converted(value: &go::Value) -> Value {
    match value {
        go::Value::Nil => ().into(),
        go::Value::Bool(is) => (*is).into(),
        go::Value::Int(number) => (*number).into(),
        // JSON has only floats for Go, but a port must not be written as `80.0`.
        go::Value::Float(number) if (*number as i64) as f64 == *number => (*number as i64).into(),
        go::Value::Float(number) => (*number).into(),
        go::Value::Text(text) => (&**text).into(),
        go::Value::Bytes(bytes) => Value::from_bytes(bytes.to_vec()),
        go::Value::List(list) => list.items.iter().map(converted).collect::<Vec<_>>().into(),
        go::Value::Map(map) => Value::from_pairs(
            map.entries().iter().map(|(key, value)| (key.to_string(), converted(value))),
        ),
        go::Value::Record(shared) => Value::from_object(Fields(shared.0.clone())),
    }
}

struct Fields(Record);

impl Object for Fields {
    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        self.0.field(key.as_str()?).as_ref().map(converted)
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Str(self.0.shape.fields)
    }
}

impl std::fmt::Debug for Fields {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(self.0.shape.name)
    }
}

/// The text, up to the same length as that of a Go template.
struct Bounded(Vec<u8>);

impl Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let most = Limits::default().text_bytes;
        if self.0.len() + bytes.len() > most {
            return Err(std::io::Error::other(format!("the text is longer than {most} bytes")));
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}
