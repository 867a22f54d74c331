//! A backend while it is rendered: the values of its placeholders, and the frontend of its own port.

use super::backend;
use super::checks::Check;
use super::head;
use super::hosts;
use super::lookup;
use super::shared::SharedFrontends;
use crate::configuration::Section;
use crate::plan;
use crate::settings::Options;
use marathon_lb::Dialect;
use marathon_lb::EdgeDiagnostic;
use marathon_lb::route::{Auth, LabelRoute, cleaned};
use marathon_lb::templates::{
    self, Pattern, Placeholder, Templates, Value, Values, Words, lines, quote,
};
use std::cell::RefCell;
use std::collections::BTreeMap;

const REDIRECT: &str = "BACKEND_REDIRECT_HTTP_TO_HTTPS";

/// A published port while it is rendered.
pub struct Port<'a> {
    pub backend: plan::Backend<'a>,
    pub options: &'a Options,
    pub templates: &'a Templates,
    /// The templates from its labels.
    own: BTreeMap<&'static str, Pattern>,
    /// Those of them that were written, each with a placeholder that had no value.
    pub written: RefCell<BTreeMap<&'static str, Option<Placeholder>>>,
    /// The words of each entry of its hosts.
    pub hosts: Vec<Words>,
    pub check: Option<Check<'a>>,
    /// The prefixes that it serves.
    pub path: Option<Words>,
    balance: String,
    bind_options: String,
    certificate: String,
    /// A name for its access control lists, from its first host and its backend.
    host_name: String,
    app_name: String,
    app_id: Words,
}

/// What a port adds to the file, except to the shared frontends.
pub struct PortText {
    pub users: String,
    pub frontend: Option<String>,
    pub backend: Section,
    pub unused: Vec<EdgeDiagnostic>,
}

impl<'a> Port<'a> {
    /// An error names a label.
    pub fn new(
        backend: plan::Backend<'a>,
        options: &'a Options,
        templates: &'a Templates,
    ) -> Result<Port<'a>, String> {
        let mut port = Port {
            backend,
            options,
            templates,
            own: BTreeMap::new(),
            written: RefCell::default(),
            hosts: Vec::new(),
            check: Check::new(&backend),
            path: None,
            balance: backend.balance.to_owned(),
            bind_options: String::new(),
            certificate: String::new(),
            host_name: String::new(),
            app_name: cleaned(backend.name),
            app_id: app_id(backend.unit),
        };

        if let Some(labels) = backend.labels {
            port.read_labels(labels)?;
        }
        Ok(port)
    }

    /// Reads the labels whose values HAProxy splits into words.
    fn read_labels(&mut self, route: &LabelRoute) -> Result<(), String> {
        let named = |name: &'static str| {
            move |error: String| format!("label {}: {error}", route.label(name))
        };

        self.path = route.path.as_deref().map(prefixes).transpose().map_err(named("PATH"))?;
        self.balance = quote::normalise(&route.balance).map_err(named("BALANCE"))?;
        check_conditions(route)?;

        for (name, text) in &route.templates {
            self.own.insert(name, templates::parse_label(name, text).map_err(named(name))?);
        }
        if let Some(options) = &route.bind_options {
            self.bind_options = spaced(&quote::normalise(options).map_err(named("BIND_OPTIONS"))?);
        }
        if let Some(file) = &route.certificate {
            self.certificate = spaced(&quote::join(["ssl", "crt", file]));
        }

        let words = |entry: &String| Words::of_acl(entry.split(' ').map(str::to_owned).collect());
        self.hosts = route.hosts.iter().map(words).collect();
        self.host_name = acl_name(route, &self.app_name);
        Ok(())
    }

    /// Renders it. On an error the shared frontends are unchanged.
    pub fn render(&self, shared: &mut SharedFrontends<'_>) -> Result<PortText, String> {
        let values = self.values();
        let mut users = self.backend.logins.to_owned();
        if self.backend.auth.is_some() {
            self.write("USERLIST_HEAD", &values, &mut users)?;
        }
        let frontend =
            self.backend.frontend.map(|name| self.frontend(name, &values)).transpose()?;
        let backend = backend::section(self, &values)?;

        // Without labels, only the map of routes leads here from the shared frontends.
        let Some(route) = self.backend.labels else {
            return Ok(PortText { users, frontend, backend, unused: Vec::new() });
        };
        if route.is_http || !self.hosts.is_empty() {
            let rules = hosts::rules(self, shared.is_first_http_port(route))?;
            shared.add(route, self.bind_options(), rules);
        }
        Ok(PortText { users, frontend, backend, unused: super::unused::labels(self, route) })
    }

    fn frontend(&self, name: &str, values: &Values<'_>) -> Result<String, String> {
        // The text must stay the same when the port is switched to another backend.
        let mut values = values.clone();
        values.set(Placeholder::Backend, Value::Word(name));

        let mut out = String::with_capacity(160);
        self.write("FRONTEND_HEAD", &values, &mut out)?;
        if lines::directives(&out).next().is_none() {
            return Ok(String::new());
        }
        if !self.backend.is_http {
            head::use_defaults_for_tcp(&mut out, self.templates);
        }
        if self.redirects_to_https() && !self.redirects_hosts() {
            self.own_redirect(&values, &mut out)?;
        }
        match self.backend.key {
            Some(key) => out.push_str(&lookup::port_rules(key, self.backend.is_http, self.options)),
            None => self.write("FRONTEND_BACKEND_GLUE", &values, &mut out)?,
        }
        Ok(out)
    }

    fn redirects_to_https(&self) -> bool {
        self.backend.labels.is_some_and(|labels| labels.redirects_to_https)
    }

    /// Whether port 80 redirects requests for the hosts. servicerouter's template is for the app's own frontend.
    pub fn redirects_hosts(&self) -> bool {
        let is_own = self.options.router.dialect == Dialect::Servicerouter
            && (self.hosts.is_empty() || self.templates.replacement(REDIRECT).is_some());
        self.redirects_to_https() && !is_own
    }

    /// servicerouter's redirect. A second `bind *:80` would get half of the connections for all hosts.
    fn own_redirect(&self, values: &Values<'_>, out: &mut String) -> Result<(), String> {
        if self.templates.replacement(REDIRECT).is_some() {
            return self.write(REDIRECT, values, out);
        }
        if self.backend.bind_address != "*" {
            out.push_str(&format!("  bind {}:80\n", self.backend.bind_address));
        }
        out.push_str("  redirect scheme https if !{ ssl_fc }\n");
        Ok(())
    }

    /// Writes the template of this name: that of the label, if there is one.
    pub fn write(
        &self,
        name: &'static str,
        values: &Values<'_>,
        out: &mut String,
    ) -> Result<(), String> {
        let own = self.own.get(name);
        let begin = out.len();
        let pattern = own.unwrap_or_else(|| self.templates.get(name));
        pattern.write(out, values).map_err(|error| format!("{}: {error}", self.origin(name)))?;
        self.written.borrow_mut().extend(own.map(|own| (name, own.missing(values))));
        let is_name =
            |it: &Words| it.flags.is_empty() && !it.values.iter().any(|host| host.contains(':'));
        let changed = match values.get(Placeholder::Hostname) {
            _ if self.is_custom(name) => templates::modernised(&out[begin..]),
            // A host with a port is compared with the whole header.
            Value::Words(host) if !is_name(host) => out[begin..].replace(",field(1,:)", ""),
            _ => return Ok(()),
        };
        out.replace_range(begin.., &changed);
        Ok(())
    }

    /// Where a template is from, for messages.
    pub fn origin(&self, name: &str) -> String {
        match self.backend.labels {
            Some(labels) if self.replaces(name) => format!("label {}", labels.label(name)),
            _ => format!("template HAPROXY_{name}"),
        }
    }

    /// Whether a label or the operator replaces the template.
    pub fn is_custom(&self, name: &str) -> bool {
        self.replaces(name) || self.templates.replacement(name).is_some()
    }

    /// Whether templates may keep clients on their tasks in any mode.
    pub fn has_own_backend(&self) -> bool {
        self.is_custom("BACKEND_HEAD") || self.is_custom("BACKEND_STICKY_OPTIONS")
    }

    /// The words of `HAPROXY_{n}_BIND_OPTIONS`, after a space.
    pub fn bind_options(&self) -> &str {
        &self.bind_options
    }

    /// Whether a label replaces the template.
    pub fn replaces(&self, name: &str) -> bool {
        self.own.contains_key(name)
    }

    /// The authentication that the shared frontends require.
    ///
    /// Where the backend asks for the password, they ask too only if one of their templates for passwords is replaced,
    /// because that template may have further restrictions.
    pub fn frontend_auth(&self) -> Option<&Auth> {
        let auth = self.backend.auth?;

        let mut replaced = self
            .own
            .keys()
            .copied()
            .chain(self.options.router.templates.keys().map(String::as_str));
        let is_needed =
            !self.options.router.guards_backends || replaced.any(|name| name.contains("_AUTH"));
        is_needed.then_some(auth)
    }

    /// The backend's rule that asks for the port's password, if it has one.
    pub fn password_rule(&self) -> Option<String> {
        let realm = quote::join([self.backend.auth?.realm.as_str()]);
        let backend = self.backend.name;

        Some(format!("  http-request auth realm {realm} unless {{ http_auth(user_{backend}) }}\n"))
    }

    /// The values of all placeholders that are the same in all templates.
    pub fn values(&self) -> Values<'_> {
        use Placeholder::*;
        let backend = &self.backend;
        let mut values = Values::default();
        values.set(AppId, Value::Words(&self.app_id));
        values.set(Backend, Value::Word(backend.name));
        values.set(Balance, Value::Text(&self.balance));
        values.set(
            BindAddr,
            if backend.bind_address.is_empty() {
                Value::Text("")
            } else {
                Value::Word(backend.bind_address)
            },
        );
        values.set(BindOptions, Value::Text(&self.bind_options));
        values.set(CleanedUpAppId, Value::Text(&self.app_name));
        values.set(CleanedUpHostname, Value::Text(&self.host_name));
        values.set(HaproxyDir, Value::Word(self.options.directory.to_str().unwrap_or_default()));
        values.set(Mode, Value::Text(if backend.is_http { "http" } else { "tcp" }));
        values.set(ServicePort, Value::Number(u64::from(backend.port)));
        values.set(SslCert, Value::Text(&self.certificate));
        values.set(SslCertOptions, Value::Text(&self.certificate));
        if let Some(auth) = backend.auth {
            values.set(Realm, Value::Word(&auth.realm));
            values.set(User, Value::Word(&auth.user));
            values.set(Passwd, Value::Word(&auth.password));
        }
        if let Some(path) = &self.path {
            values.set(Path, Value::Words(path));
        }
        if let Some(check) = &self.check {
            check.set(&mut values);
        }
        if let [host] = backend.hosts()
            && !host.contains(' ')
        {
            values.set(Hostname, Value::Word(host));
        }
        values
    }
}

/// Reads `HAPROXY_{n}_PATH`: the arguments of `path_beg`.
fn prefixes(text: &str) -> Result<Words, String> {
    let words = Words::of_acl(quote::words(text)?);
    if words.values.is_empty() && !words.flags.iter().any(|flag| flag == "-f") {
        return Err("it has no path; use one such as /api".to_owned());
    }
    Ok(words)
}

/// Refuses an `.if` that could end in the lines of another app: HAProxy would skip those between without a word.
fn check_conditions(route: &LabelRoute) -> Result<(), String> {
    let depth = |text: &str| {
        lines::directives(text).try_fold(0usize, |depth, (name, _)| {
            match lines::unquoted(name).as_str() {
                ".if" => Some(depth + 1),
                ".endif" => depth.checked_sub(1),
                _ => Some(depth),
            }
        })
    };
    match route.templates.iter().find(|(_, text)| depth(text) != Some(0)) {
        Some((name, _)) => {
            Err(format!("label {}: each `.if` needs one `.endif`", route.label(name)))
        }
        None => Ok(()),
    }
}

/// `{cleanedUpHostname}`. Marathon-LB's lacks the port, and is used where a label spells it out.
fn acl_name(route: &LabelRoute, backend: &str) -> String {
    let name = [&cleaned(route.hosts.first().map_or("", String::as_str)), "_", backend].concat();
    let short = name.rsplit_once('_').map_or("", |it| it.0);
    let mut words = route.templates.values().flat_map(|text| text.split([' ', '\n', '!']));
    if words.any(|word| word.strip_prefix("host_") == Some(short)) {
        short.to_owned()
    } else {
        name
    }
}

/// The app's id as the value of an `acl`, where HAProxy would read a leading `-` as an option.
fn app_id(id: &str) -> Words {
    let flags = if id.starts_with('-') { vec!["--".to_owned()] } else { Vec::new() };
    Words { flags, values: vec![id.to_owned()] }
}

/// The text with a space before it, unless it is empty.
pub fn spaced(text: &str) -> String {
    if text.is_empty() { String::new() } else { format!(" {text}") }
}
