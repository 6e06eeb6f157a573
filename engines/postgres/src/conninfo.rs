//! The syntax of connection strings: URLs and `key=value` lists, as people paste them.
//!
//! No error repeats a value, or a name that could be part of a password.

use crate::error::Error;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::iter::successors;
use std::path::PathBuf;

/// The supported parameters, and the environment variable of each that has one.
const SUPPORTED: &[(&str, &str)] = &[
    ("application_name", "PGAPPNAME"),
    ("channel_binding", "PGCHANNELBINDING"),
    ("client_encoding", ""),
    ("connect_timeout", "PGCONNECT_TIMEOUT"),
    ("dbname", "PGDATABASE"),
    ("fallback_application_name", ""),
    ("gssencmode", "PGGSSENCMODE"),
    ("host", "PGHOST"),
    ("hostaddr", "PGHOSTADDR"),
    ("keepalives", ""),
    ("keepalives_count", ""),
    ("keepalives_idle", ""),
    ("keepalives_interval", ""),
    ("keepalives_retries", ""),
    ("load_balance_hosts", "PGLOADBALANCEHOSTS"),
    ("options", "PGOPTIONS"),
    ("passfile", "PGPASSFILE"),
    ("password", "PGPASSWORD"),
    ("port", "PGPORT"),
    ("schema", ""),
    ("service", "PGSERVICE"),
    ("ssl_max_protocol_version", "PGSSLMAXPROTOCOLVERSION"),
    ("ssl_min_protocol_version", "PGSSLMINPROTOCOLVERSION"),
    ("sslcert", "PGSSLCERT"),
    ("sslcrl", "PGSSLCRL"),
    ("sslkey", "PGSSLKEY"),
    ("sslmode", "PGSSLMODE"),
    ("sslnegotiation", "PGSSLNEGOTIATION"),
    ("sslrootcert", "PGSSLROOTCERT"),
    ("sslsni", "PGSSLSNI"),
    ("target_session_attrs", "PGTARGETSESSIONATTRS"),
    ("tcp_user_timeout", ""),
    ("user", "PGUSER"),
];

/// Parameters of other clients' pools, and those of libpq that have no effect here.
const IGNORED: &[&str] = &[
    "connection_limit",
    "gssdelegation",
    "gsslib",
    "krbsrvname",
    "pgbouncer",
    "pool_mode",
    "pool_timeout",
    "socket_timeout",
    "sslcompression",
    "statement_cache_size",
    "supa",
];

/// libpq's environment variables that demand a check that this client cannot make.
const UNSUPPORTED_VARIABLES: [&str; 3] = ["PGREQUIREAUTH", "PGREQUIREPEER", "PGSSLCRLDIR"];

/// The limit on the layers of quotes and prefixes around a pasted connection string.
/// `export NAME="jdbc:..."` and `psql -d '...'` have fewer.
const WRAPPERS_MAX: usize = 8;

/// The characters that are percent-encoded in the value of a URL parameter.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b',');

/// Looks up an environment variable. An empty one counts as unset.
pub(crate) type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The parameters of a connection string, by their names in libpq.
#[derive(Default)]
pub(crate) struct Parameters(BTreeMap<&'static str, Vec<u8>>);

impl Parameters {
    /// Parses a connection string. Returns its parameters, and the string as a URL without its
    /// password.
    pub(crate) fn parse(text: &str) -> Result<(Self, String), Error> {
        let unwrapped = successors(Some(text), |text| unwrap(text)).take(WRAPPERS_MAX);
        // What follows it is a password, which must not be unwrapped and read as parameters.
        if text.contains("PGPASSWORD=") {
            return Err(Error::address(
                "set PGPASSWORD in the environment, and give only the address",
            ));
        }
        let text = trim(unwrapped.last().unwrap_or(text));
        let scheme = text
            .split_once("://")
            .filter(|(scheme, _)| !scheme.contains('='));
        let Some((scheme, rest)) = scheme else {
            return Self::parse_url("postgres", &format!("?{}", query_of(text)?));
        };
        // SQLAlchemy appends its driver, as in postgresql+psycopg.
        match scheme.split('+').next().unwrap_or_default() {
            scheme @ ("postgres" | "postgresql") => Self::parse_url(scheme, rest),
            _ => Err(Error::address("it must begin with postgres://")),
        }
    }

    fn parse_url(scheme: &str, rest: &str) -> Result<(Self, String), Error> {
        let has_query = |text: &str| {
            let (_, query) = text.split_once('?').unwrap_or_default();
            let mut names = query.split('&').filter_map(|pair| pair.split_once('='));
            names.any(|(name, _)| is_known(&name.to_ascii_lowercase()))
        };
        let login = rest.split_once('@').filter(|(login, _)| !has_query(login));
        let (login, rest) = login.unwrap_or(("", rest));
        let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
        // Otherwise a part of the password could be taken for a host or a database, and printed.
        if login.contains('/') || place.contains('@') {
            return Err(Error::address(
                "write @, / and ? in names and passwords as %40, %2F and %3F",
            ));
        }
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let (servers, database) = place.split_once('/').unwrap_or((place, ""));
        let (hosts, ports): (Vec<_>, Vec<_>) = servers.split(',').map(host_and_port).unzip();
        let mut parameters = Self::default();
        for (name, value) in [
            ("user", user),
            ("password", password),
            ("host", &hosts.join(",")),
            ("port", &ports.join(",")),
            ("dbname", database),
        ] {
            if value.contains(|letter| letter != ',') {
                parameters.set(name, percent_decode_str(value).collect())?;
            }
        }
        let shown = parameters.set_query(query)?;
        let at = if login.is_empty() { "" } else { "@" };
        let mark = if shown.is_empty() { "" } else { "?" };
        let redacted = format!("{scheme}://{user}{at}{place}{mark}{}", shown.join("&"));
        let decoded = percent_decode_str(&redacted).decode_utf8_lossy();
        let decoded = decoded.to_ascii_lowercase();
        let hides_more = decoded.contains("password=") || decoded.contains("pwd=");
        if hides_more || decoded.matches("://").count() > 1 || decoded.contains(char::is_control) {
            return Err(Error::address(
                "give one address, begin its parameters with ?, and separate them with &",
            ));
        }
        Ok((parameters, redacted))
    }

    /// Sets the parameters in a URL's query. Returns its `name=value` pairs except the password,
    /// for display.
    fn set_query<'a>(&mut self, query: &'a str) -> Result<Vec<&'a str>, Error> {
        let mut given = Self::default();
        let mut shown = Vec::new();
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            let name = percent_decode_str(name).decode_utf8_lossy();
            if !is_known(&name) && given.0.contains_key("password") {
                return Err(Error::address(
                    "an unknown parameter follows the password; write & in a password as %26",
                ));
            } else if !is_known(&name) && query.contains('@') {
                return Err(Error::address(
                    "it has an unknown parameter; write @ and ? in a password as %40 and %3F",
                ));
            }
            let mut value: Vec<u8> = percent_decode_str(value).collect();
            if let ("host" | "hostaddr" | "port", Some(earlier)) = (&*name, given.0.get(&*name)) {
                value = [earlier, &b","[..], &value].concat();
            }
            given.set(&name, value)?;
            if name != "password" {
                shown.push(parameter);
            }
        }
        self.0.extend(given.0);
        Ok(shown)
    }

    fn set(&mut self, name: &str, value: Vec<u8>) -> Result<(), Error> {
        match (name, &*value) {
            ("ssl" | "requiressl", b"true" | b"1") => {
                _ = self.0.entry("sslmode").or_insert("require".into())
            }
            ("ssl" | "requiressl", b"false" | b"0") => {}
            ("ssl" | "requiressl", _) => return Err(Error::address("use sslmode instead of ssl")),
            _ if IGNORED.contains(&name) => {}
            _ => {
                let known = SUPPORTED.iter().find(|(known, _)| *known == name);
                self.0
                    .insert(known.ok_or_else(|| unsupported(name))?.0, value);
            }
        }
        Ok(())
    }

    /// Fills in the parameters that the connection string omits: first from the service file, then
    /// from the environment variables.
    pub(crate) fn complete(&mut self, environment: Environment<'_>) -> Result<(), Error> {
        if let Some(name) = UNSUPPORTED_VARIABLES
            .iter()
            .find(|name| environment(name).is_some())
        {
            return Err(Error::address(format!("{name} is not supported; unset it")));
        }
        if environment("PGSSLCERTMODE").is_some_and(|mode| mode != "allow") {
            return Err(Error::address("PGSSLCERTMODE is not supported; unset it"));
        }
        let service = self.get("service").map(Cow::into_owned);
        let mut defaults = match service.or_else(|| environment("PGSERVICE")) {
            Some(service) => Self::of_service(&service, environment)?,
            None => Self::default(),
        };
        for (name, variable) in SUPPORTED
            .iter()
            .filter(|(_, variable)| !variable.is_empty())
        {
            if let Some(value) = environment(variable).filter(|_| !self.0.contains_key(name)) {
                // The server would repeat it, with its password, as the name that it does not know.
                if matches!(*name, "dbname" | "user") && value.contains("://") {
                    return Err(Error::address(format!("{variable} must not be a URL")));
                }
                defaults.0.entry(name).or_insert(value.into());
            }
        }
        if let Some(value) = environment("PGREQUIRESSL") {
            defaults.set("requiressl", value.into())?;
        }
        defaults.0.append(&mut self.0);
        *self = defaults;
        Ok(())
    }

    fn of_service(service: &str, environment: Environment<'_>) -> Result<Self, Error> {
        let own = environment("PGSERVICEFILE").map(PathBuf::from);
        let own = own.or_else(|| in_home(environment, ".pg_service.conf"));
        let shared = environment("PGSYSCONFDIR").map(|path| format!("{path}/pg_service.conf"));
        let header = format!("[{service}]");
        for path in own.into_iter().chain(shared.map(PathBuf::from)) {
            let text = std::fs::read_to_string(path).unwrap_or_default();
            let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
            let mut lines = lines.filter(|line| !line.starts_with('#'));
            if lines.any(|line| line == header) {
                let section = lines.take_while(|line| !line.starts_with('['));
                let mut parameters = Self::default();
                for (name, value) in section.filter_map(|line| line.split_once('=')) {
                    parameters.set(name.trim(), value.trim().into())?;
                }
                return Ok(parameters);
            }
        }
        Err(Error::address(
            "its service is neither in PGSERVICEFILE or ~/.pg_service.conf, nor in PGSYSCONFDIR",
        ))
    }

    pub(crate) fn bytes(&self, name: &str) -> Option<&[u8]> {
        self.0.get(name).map(Vec::as_slice)
    }

    /// Returns the value of a parameter, or `None` if it is absent or empty.
    pub(crate) fn get(&self, name: &str) -> Option<Cow<'_, str>> {
        let value = self.bytes(name).filter(|value| !value.is_empty());
        value.map(String::from_utf8_lossy)
    }
}

pub(crate) fn in_home(environment: Environment<'_>, name: &str) -> Option<PathBuf> {
    environment("HOME").map(|home| PathBuf::from(home).join(name))
}

fn is_known(name: &str) -> bool {
    let is_supported = SUPPORTED.iter().any(|(known, _)| *known == name);
    is_supported || IGNORED.contains(&name) || matches!(name, "ssl" | "requiressl")
}

fn is_name(text: &str) -> bool {
    let is_allowed = |letter: char| letter.is_ascii_alphanumeric() || "_-.".contains(letter);
    (1..=64).contains(&text.len()) && text.chars().all(is_allowed)
}

fn unsupported(name: &str) -> Error {
    if is_name(name) {
        return Error::address(format!("the parameter {name} is unknown or not supported"));
    }
    Error::address("it has a malformed parameter")
}

fn trim(text: &str) -> &str {
    text.trim_start_matches('\u{feff}').trim()
}

/// Removes one layer of what surrounds a connection string in a command or a `.env` file.
fn unwrap(text: &str) -> Option<&str> {
    let text = trim(text);
    let prefixes = ["export ", "psql ", "-d ", "jdbc:"];
    let after_prefix = prefixes.iter().find_map(|prefix| text.strip_prefix(prefix));
    let in_quotes = || {
        let unquote = |quote| text.strip_prefix(quote)?.strip_suffix(quote);
        ['"', '\'', '`'].into_iter().find_map(unquote)
    };
    let assigned = || {
        let (name, value) = text.split_once('=')?;
        let is_variable = name.trim_end().chars().all(|c| !c.is_ascii_lowercase());
        let is_address = is_variable || value.contains("://");
        (is_name(name.trim_end()) && !is_known(name.trim_end()) && is_address).then_some(value)
    };
    after_prefix.or_else(in_quotes).or_else(assigned)
}

/// Converts a `key=value` list to the query of a URL.
fn query_of(mut text: &str) -> Result<String, Error> {
    let malformed =
        || Error::address("it must begin with postgres://, or be a list of key=value pairs");
    let mut query = Vec::new();
    loop {
        let (name, rest) = text.split_once('=').ok_or_else(malformed)?;
        let name = name.trim();
        let rest = rest.trim_start();
        let is_quoted = rest.starts_with('\'');
        let mut letters = rest.chars();
        let mut value = String::new();
        if is_quoted {
            letters.next();
        }
        loop {
            match letters.next() {
                Some('\\') => value.extend(letters.next()),
                Some('\'') if is_quoted => break,
                Some(letter) if is_quoted || !letter.is_whitespace() => value.push(letter),
                None if is_quoted => return Err(Error::address("a quote is not closed")),
                _ => break,
            }
        }
        if !is_name(name) {
            return Err(malformed());
        }
        query.push(format!("{name}={}", utf8_percent_encode(&value, RESERVED)));
        text = letters.as_str().trim_start();
        if text.is_empty() {
            return Ok(query.join("&"));
        }
    }
}

fn host_and_port(server: &str) -> (&str, &str) {
    match server
        .strip_prefix('[')
        .and_then(|rest| rest.split_once(']'))
    {
        Some((host, rest)) => (host, rest.strip_prefix(':').unwrap_or(rest)),
        None => server.split_once(':').unwrap_or((server, "")),
    }
}
