//! The address of a cluster: its servers, its schema and how to log in.

use crate::conninfo::{Environment, Parameters, in_home};
use crate::error::Error;
use crate::tls::Tls;
use std::fmt::{self, Write};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use tokio_postgres::Config;

/// The parameters that are passed to tokio-postgres unchanged, and their defaults. The
/// application's statements have no timeout, so without keepalive probes they would wait up to two
/// hours for a server that has vanished.
const PASSTHROUGH_PARAMETERS: [(&str, &str); 13] = [
    ("application_name", "deedbook"),
    ("channel_binding", ""),
    ("connect_timeout", ""),
    ("dbname", ""),
    ("keepalives", ""),
    ("keepalives_idle", "10"),
    ("keepalives_interval", "5"),
    ("keepalives_retries", ""),
    ("load_balance_hosts", ""),
    ("options", ""),
    ("sslnegotiation", ""),
    ("tcp_user_timeout", "30000"),
    ("user", ""),
];

/// A PostgreSQL connection string: `postgres://user:password@host:5432/database?schema=orders`, or
/// `host=db dbname=shop schema=orders`.
///
/// `schema` names the cluster (default `deedbook`). The other parameters, the `PG*` variables,
/// `.pgpass` and service files work as in libpq; [the guide](../deedbook/guide/postgres/index.html)
/// lists the differences. Of several hosts, the writable one is chosen.
///
/// An address prints as a URL without its password.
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
    /// The settings for each host, in the given order, without the password and the TLS mode.
    pub(crate) hosts: Vec<Config>,
    pub(crate) password: Option<Vec<u8>>,
    pub(crate) passfile: Option<PathBuf>,
    pub(crate) tls: Tls,
    pub(crate) target: Target,
    /// Whether the parameter `tcp_user_timeout` was set explicitly, rather than taken from this
    /// crate's defaults.
    pub(crate) has_user_timeout: bool,
    /// The name of the cluster's schema, as a quoted SQL identifier.
    pub(crate) schema: String,
    redacted: String,
}

/// The kind of server to accept, from the parameter `target_session_attrs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Any,
    Writable,
    ReadOnly,
}

impl FromStr for Address {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let variable = |name: &str| {
            let value = match name {
                // A service may run without the variable. libpq still finds its `root.crt`.
                "HOME" => std::env::home_dir()?.into_os_string().into_string().ok(),
                _ => std::env::var(name).ok(),
            };
            value.filter(|value| !value.is_empty())
        };
        Self::parse(text, &variable)
    }
}

impl Address {
    pub(crate) fn parse(text: &str, environment: Environment<'_>) -> Result<Self, Error> {
        let (mut parameters, redacted) = Parameters::parse(text)?;
        parameters.complete(environment)?;
        if parameters
            .get("gssencmode")
            .is_some_and(|mode| mode == "require")
        {
            return Err(Error::address(
                "gssencmode=require is not supported; use sslmode",
            ));
        }
        let encoding = parameters.get("client_encoding").unwrap_or_default();
        if !["", "auto", "utf8", "utf-8"].contains(&&*encoding.to_ascii_lowercase()) {
            return Err(Error::address("client_encoding must be UTF8"));
        }
        let target = match parameters.get("target_session_attrs").as_deref() {
            None | Some("any" | "prefer-standby") => Target::Any,
            Some("read-write" | "primary") => Target::Writable,
            Some("read-only" | "standby") => Target::ReadOnly,
            Some(_) => return Err(Error::invalid("target_session_attrs")),
        };
        let passfile = parameters.get("passfile").map(|path| PathBuf::from(&*path));
        let password = parameters
            .bytes("password")
            .filter(|bytes| !bytes.is_empty());
        let tls = Tls::new(&parameters, environment)?;
        Ok(Self {
            hosts: hosts(&parameters, &tls)?,
            password: password.map(<[u8]>::to_vec),
            passfile: passfile.or_else(|| in_home(environment, ".pgpass")),
            tls,
            target,
            has_user_timeout: parameters.get("tcp_user_timeout").is_some(),
            schema: quote(parameters.bytes("schema").unwrap_or(b"deedbook"))?,
            redacted,
        })
    }

    pub(crate) fn user(&self) -> Option<&str> {
        self.hosts.first()?.get_user()
    }
}

fn hosts(parameters: &Parameters, tls: &Tls) -> Result<Vec<Config>, Error> {
    let common = common(parameters)?;
    let lists = ["host", "hostaddr", "port"].map(|name| parameters.get(name).unwrap_or_default());
    let [names, ips, ports] = lists.each_ref().map(|list| Vec::from_iter(list.split(',')));
    let count = names.len().max(ips.len());
    let fits = |list: &[&str]| list.len() == count || list == [""];
    if !fits(&names) || !fits(&ips) || !(fits(&ports) || ports.len() == 1) {
        return Err(Error::address(
            "host, hostaddr and port must list equally many entries",
        ));
    }
    let host = |index: usize| {
        let entry = |list: &[&'_ str]| {
            list.get(index)
                .or(list.first())
                .map_or("", |entry| entry.trim())
                .to_owned()
        };
        let name = entry(&names);
        let ip = entry(&ips);
        let port = entry(&ports);
        let mut config = common.clone();
        let port = if port.is_empty() {
            Ok(5432)
        } else {
            port.parse()
        };
        config.port(port.map_err(|_| Error::invalid("port"))?);
        if !ip.is_empty() {
            if name.is_empty() && tls.checks_name() {
                return Err(Error::address(
                    "sslmode=verify-full needs a host beside hostaddr; it may be the IP address",
                ));
            }
            config.hostaddr(
                ip.parse::<IpAddr>()
                    .map_err(|_| Error::invalid("hostaddr"))?,
            );
        }
        let given = [&*name, &*ip].into_iter().find(|text| !text.is_empty());
        config.host(given.unwrap_or_else(|| default_host()));
        Ok(config)
    };
    (0..count).map(host).collect()
}

/// Returns the host for an address that names none: libpq's usual socket directory on Unix, and
/// `localhost` elsewhere.
fn default_host() -> &'static str {
    match "/var/run/postgresql" {
        _ if cfg!(not(unix)) => "localhost",
        directory if Path::new(directory).is_dir() => directory,
        _ => "/tmp",
    }
}

/// Returns the settings that all hosts share.
fn common(parameters: &Parameters) -> Result<Config, Error> {
    let mut list = String::new();
    for (name, default) in PASSTHROUGH_PARAMETERS {
        let value = parameters.get(name).or_else(|| match name {
            "application_name" => parameters.get("fallback_application_name"),
            "keepalives_retries" => parameters.get("keepalives_count"),
            _ => None,
        });
        let value = value.as_deref().unwrap_or(default);
        if !value.is_empty() {
            let escaped = value.replace('\\', "\\\\").replace('\'', "\\'");
            let _ = write!(list, "{name}='{escaped}' ");
        }
    }
    list.parse().map_err(|error| {
        let cause = std::error::Error::source(&error).map(ToString::to_string);
        Error::address(cause.unwrap_or_default().replace("_retries", "_count"))
    })
}

/// Quotes a schema name for SQL. The name is spliced into function bodies, so only plain
/// identifiers are allowed.
fn quote(schema: &[u8]) -> Result<String, Error> {
    let is_plain = |byte: &u8| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_');
    if (1..=63).contains(&schema.len()) && schema.iter().all(is_plain) {
        return Ok(format!("\"{}\"", String::from_utf8_lossy(schema)));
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

#[cfg(test)]
mod tests {
    use super::*;
    use tokio_postgres::config::{Host, SslMode};

    fn parse(text: &str, variables: &[(&str, &str)]) -> Result<Address, Error> {
        let variable = |name: &str| {
            let found = variables.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        Address::parse(text, &variable)
    }

    /// Formats an address's user, password, hosts with their ports, and database.
    fn summary(address: &Address) -> String {
        let server = |config: &Config| match &config.get_hosts()[0] {
            Host::Tcp(name) => format!("{name}:{}", config.get_ports()[0]),
            #[cfg(unix)]
            Host::Unix(path) => format!("{}:{}", path.display(), config.get_ports()[0]),
        };
        let servers = Vec::from_iter(address.hosts.iter().map(server)).join(",");
        let first = &address.hosts[0];
        let password = address.password.clone();
        let password = String::from_utf8(password.unwrap_or_default()).unwrap();
        let user = first.get_user().unwrap();
        let database = first.get_dbname().unwrap();
        format!("{user} {password} {servers} {database}")
    }

    #[test]
    fn every_spelling_gives_the_same_address_and_prints_without_the_password() {
        for text in [
            "postgres://app:hunter2@db/shop",
            "\u{feff} \"postgresql://app:hunter2@db:5432/shop\"\r\n",
            "psql 'postgresql://app:hunter2@db/shop?sslmode=require&channel_binding=require'",
            "export DATABASE_URL=\"postgres://app:hunter2@db/shop?pgbouncer=true&ssl=true\"",
            "spring.datasource.url = jdbc:postgresql://db/shop?user=app&password=hunter2",
            "postgresql+psycopg://app:hunter%32@db/shop?connection_limit=5&gssencmode=disable",
            "postgres://app:hunter2@replaced/shop?host=db&target_session_attrs=primary",
            "host=db dbname = shop user='app' password=hunter\\2 keepalives_count=3",
            "DSN='user=app password=hunter2 host=db port=5432 dbname=shop'",
        ] {
            let address = parse(text, &[]).expect(text);
            assert_eq!(summary(&address), "app hunter2 db:5432 shop", "{text}");
            let again = parse(&address.to_string(), &[]).expect(text);
            assert_eq!(summary(&again), "app  db:5432 shop", "{text}");
        }
    }

    #[test]
    fn hosts_users_and_passwords_may_have_special_characters() {
        for (text, expected) in [
            ("postgres://a:p?w@[::1]:1,b/d", "a p?w ::1:1,b:5432 d"),
            ("postgres://h/d?user=a@b&password=c@d", "a@b c@d h:5432 d"),
            ("postgres://a@%2Frun%2Fpg/d", "a  /run/pg:5432 d"),
            ("postgres://a@/d?host=/run/pg&port=1", "a  /run/pg:1 d"),
            ("hostaddr=10.0.0.1 user=a dbname=d", "a  10.0.0.1:5432 d"),
            (
                "host=b,c port=1 user=a dbname=d password='x \\'&'",
                "a x '& b:1,c:1 d",
            ),
        ] {
            assert_eq!(summary(&parse(text, &[]).expect(text)), expected);
        }
    }

    #[test]
    fn connection_string_overrides_service_file_and_environment() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let services = "[other]\nport=1\n[shop]\r\n# port=2\r\nhost=service\r\nuser=service\r\n\
                        [last]\nport=3\n";
        std::fs::write(file.path(), services).unwrap();
        let variables = [
            ("PGSERVICEFILE", file.path().to_str().unwrap()),
            ("PGHOST", "variable"),
            ("PGUSER", "variable"),
            ("PGPASSWORD", "variable"),
            ("PGDATABASE", "variable"),
            ("PGPORT", "4"),
        ];
        let summary = |text| summary(&parse(text, &variables).unwrap());
        assert_eq!(
            summary("postgres://"),
            "variable variable variable:4 variable"
        );
        assert_eq!(
            summary("service=shop user=own"),
            "own variable service:4 variable"
        );
    }

    #[test]
    fn pgrequiressl_forbids_plain_text() {
        let address = parse("host=h", &[("PGREQUIRESSL", "1")]).unwrap();
        assert_eq!(address.tls.modes(), (SslMode::Require, None));
    }

    #[test]
    fn errors_name_the_cause_but_no_part_of_a_password() {
        for (text, cause) in [
            ("postgres://a:hunter2@h/d?currentSchema=x", "currentSchema"),
            (
                "postgres://a:hunter2@h/d?sslpassword=hunter2",
                "sslpassword",
            ),
            (
                "postgres://a:hunter2@h/d?keepalives_count=x",
                "keepalives_count",
            ),
            ("postgres://a:hunter2@h/d?gssencmode=require", "gssencmode"),
            ("postgres://a:x@y?hunter2=z@h/d", "%40"),
            ("postgres://a:hunter2/d", "port"),
            (
                "postgres://h/d?options=x\nB=postgres://a:hunter2@h/d",
                "one address",
            ),
            ("host=h password=a hunter2", "key=value"),
            ("host=h password=a hunter2=b", "unknown"),
            ("host=h password='hunter2", "quote"),
            ("host=h,password=hunter2", "separate"),
            ("dbname=postgres://a:hunter2@h/d", "one address"),
            ("host=a,b,c port=1,2", "equally many"),
            ("service=absent", "PGSERVICEFILE"),
        ] {
            let message = parse(text, &[]).expect_err(text).to_string();
            assert!(
                message.contains(cause) && !message.contains("hunter2"),
                "{message}"
            );
        }
        let nested = parse("host=h", &[("PGDATABASE", "postgres://a:hunter2@h/d")]);
        assert!(nested.unwrap_err().to_string().contains("PGDATABASE"));
    }
}
