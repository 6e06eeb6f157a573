//! The parsers, for the fuzz targets. They see no environment variable, and never connect.

use crate::{Address, Error, passfile};

/// Parses a connection string, ignoring the environment variables.
pub fn parse_address(text: &str) -> Result<Address, Error> {
    Address::parse(text, &|_| None)
}

/// Looks up the first host of an address in the content of a password file.
#[must_use]
pub fn find_password(file: &str, address: &Address) -> Option<String> {
    passfile::find(file, address.hosts.first()?)
}
