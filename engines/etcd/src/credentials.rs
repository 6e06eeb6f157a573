//! The `user:password@` of an address, which is removed before anything can print it.

use crate::options::Options;
use percent_encoding::percent_decode_str;
use std::fmt;

#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Credentials {
    user: String,
    password: String,
}

impl Credentials {
    /// Removes the credentials from an endpoint, which may have a scheme.
    pub(crate) fn take_from(endpoint: &mut String) -> Option<Self> {
        let end = endpoint.rfind('@')?;
        let schemes = ["http://", "https://"];
        let scheme = schemes
            .into_iter()
            .find(|scheme| endpoint.starts_with(scheme));
        let mut login: String = endpoint.drain(scheme.map_or(0, str::len)..=end).collect();
        login.pop();
        let (user, password) = login.split_once(':')?;
        let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
        Some(Self {
            user: decode(user),
            password: decode(password),
        })
    }

    /// Sets the user and password in `options`, unless the options already have a user.
    pub(crate) fn add_to(self, options: &mut Options) {
        options.user.get_or_insert((self.user, self.password));
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials")
            .field("user", &self.user)
            .finish_non_exhaustive()
    }
}

/// Returns a redacted address for messages if `prefix` contains an `@`, and otherwise `None`.
/// `app:12/word@db/` is a valid host, port and prefix, but may be a login whose password has an
/// unescaped `/`.
pub(crate) fn redacted_address(prefix: &str) -> Option<String> {
    let (_, rest) = prefix.rsplit_once('@')?;
    Some(format!("etcd://***@{rest}"))
}
