//! The connection URL of a cluster.

use crate::error::Error;
use crate::tls::Tls;
use percent_encoding::percent_decode_str;
use std::fmt;
use std::str::FromStr;
use tokio_postgres::Config;
use tokio_postgres::config::TargetSessionAttrs;

/// Parameters that the URL may override. The application's statements have no timeout, so without
/// probes they would wait up to two hours for a server that has vanished.
const DEFAULTS: &str =
    "application_name=deedbook&keepalives_idle=10&keepalives_interval=5&tcp_user_timeout=30000";

/// A PostgreSQL connection URL: `postgres://user:password@host:5432/database?schema=orders`.
///
/// `schema` names the cluster (default `deedbook`). `sslmode`, `sslrootcert`, `sslcert` and
/// `sslkey` work as in libpq, and the other parameters are those of [`tokio_postgres::Config`].
/// Without a password, `PGPASSWORD` is used. Of several hosts, the writable one is chosen.
///
/// An address prints without its password.
///
/// # Examples
///
/// ```
/// let address: deedbook_postgres::Address = "postgres://app:secret@db/shop?schema=eu".parse()?;
/// assert_eq!(address.to_string(), "postgres://app@db/shop?schema=eu");
/// # Ok::<(), deedbook_postgres::Error>(())
/// ```
#[derive(Clone)]
pub struct Address {
    /// The settings for each host, in the order of the URL.
    pub(crate) hosts: Vec<Config>,
    pub(crate) tls: Tls,
    /// A quoted identifier.
    pub(crate) schema: String,
    redacted: String,
}

impl FromStr for Address {
    type Err = Error;

    fn from_str(url: &str) -> Result<Self, Error> {
        let (scheme, rest) = url
            .split_once("://")
            .filter(|(scheme, _)| matches!(*scheme, "postgres" | "postgresql"))
            .ok_or_else(|| Error::address("it must begin with postgres://"))?;
        let (login, rest) = rest.rsplit_once('@').unwrap_or(("", rest));
        // Otherwise a part of the password could be taken for a host or a database, and printed.
        if login.contains(['@', '/', '?']) {
            return Err(Error::address(
                "write @, / and ? in names and passwords as %40, %2F and %3F",
            ));
        }
        let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (mut tls, mut schema) = (Tls::default(), "deedbook".to_owned());
        let (mut passed, mut shown) = (vec![DEFAULTS], Vec::new());
        let mut is_list = true;
        for parameter in query.split('&').filter(|parameter| !parameter.is_empty()) {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            let [name, value] =
                [name, value].map(|text| percent_decode_str(text).decode_utf8_lossy());
            if name != "password" {
                shown.push(parameter);
            }
            // These refer to all hosts, which the client then tries one after the other.
            is_list &= !matches!(&*name, "host" | "hostaddr" | "port");
            if name == "schema" {
                schema = value.into_owned();
            } else if !tls.set(&name, &value)? {
                passed.push(parameter);
            }
        }
        let url_of = |login: &str, place: &str, parameters: &[&str]| {
            let at = if login.is_empty() { "" } else { "@" };
            let mark = if parameters.is_empty() { "" } else { "?" };
            format!(
                "{scheme}://{login}{at}{place}{mark}{}",
                parameters.join("&")
            )
        };
        let user = login.split_once(':').map_or(login, |(user, _)| user);
        let redacted = url_of(user, place, &shown);
        if redacted.contains("password=") {
            return Err(Error::address(
                "begin the parameters with ?, and separate them with &",
            ));
        }
        let (hosts, database) = place.split_at(place.find('/').unwrap_or(place.len()));
        let of_host = |host| {
            let url = url_of(login, &format!("{host}{database}"), &passed);
            let mut config = configure(&url, &tls)?;
            match config.get_hosts().len().max(config.get_hostaddrs().len()) {
                0 => return Err(Error::address("it needs a host")),
                1 if host == hosts => {}
                _ => _ = config.target_session_attrs(TargetSessionAttrs::ReadWrite),
            }
            Ok(config)
        };
        let hosts = hosts.split(|letter| is_list && letter == ',').map(of_host);
        Ok(Self {
            hosts: hosts.collect::<Result<_, _>>()?,
            tls,
            schema: quote(&schema)?,
            redacted,
        })
    }
}

fn configure(url: &str, tls: &Tls) -> Result<Config, Error> {
    let mut config: Config = url.parse().map_err(|error| {
        // The name of an unknown parameter may be the rest of a password with an ampersand.
        let cause = std::error::Error::source(&error).map(ToString::to_string);
        let cause = cause.filter(|cause| cause.starts_with("invalid value"));
        Error::address(cause.unwrap_or_else(|| "it has an unknown or malformed parameter".into()))
    })?;
    config.ssl_mode(tls.mode());
    if let (None, Ok(password)) = (config.get_password(), std::env::var("PGPASSWORD")) {
        config.password(password);
    }
    Ok(config)
}

/// The name is spliced into function bodies, so only plain identifiers are allowed.
fn quote(schema: &str) -> Result<String, Error> {
    let is_plain = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_');
    if (1..=63).contains(&schema.len()) && schema.bytes().all(is_plain) {
        return Ok(format!("\"{schema}\""));
    }
    Err(Error::address(
        "the schema must be 1 to 63 lower-case letters, digits and underscores",
    ))
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.redacted)
    }
}

impl fmt::Debug for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Address").field(&self.redacted).finish()
    }
}
