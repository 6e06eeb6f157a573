//! The faults of requests to etcd, and the errors that they become in each part of the library.

use crate::tls::TlsFault;
use deedbook::log::{
    AppendError, AppendRefused, Indeterminate, ReadError, SnapshotError, TrimError,
};
use deedbook::registry;
use etcd_client::Error;
use std::error::Error as _;
use std::io::ErrorKind;
use std::path::Path;

/// Why a request failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// No server answered in time. The requested change may or may not have happened.
    NoAnswer,
    /// No server listens at its port.
    PortClosed,
    /// etcd has reached its quota.
    Full,
    /// The requested revision was compacted: etcd's history does not hold it any more.
    Compacted,
    /// The lease does not exist.
    NoLease,
    /// The user is unknown or has no permission.
    Denied,
    /// Since this client logged in, the users of etcd have changed, or authentication was switched
    /// on or off. The server did nothing.
    StaleToken,
    /// The TLS connection failed.
    Tls(TlsFault),
    /// The connection broke before a response arrived. If that keeps happening, this TLS fault is
    /// the likely cause.
    Broken(TlsFault),
    /// The server does not understand the request.
    InvalidRequest,
    /// A value was not written by this library.
    Unreadable,
}

/// gRPC status codes as numbers. Their type belongs to a crate that only the etcd client depends
/// on.
mod code {
    pub(super) const CANCELLED: i32 = 1;
    pub(super) const UNKNOWN: i32 = 2;
    pub(super) const INVALID_ARGUMENT: i32 = 3;
    pub(super) const NOT_FOUND: i32 = 5;
    pub(super) const PERMISSION_DENIED: i32 = 7;
    pub(super) const RESOURCE_EXHAUSTED: i32 = 8;
    pub(super) const OUT_OF_RANGE: i32 = 11;
    pub(super) const UNIMPLEMENTED: i32 = 12;
    pub(super) const UNAVAILABLE: i32 = 14;
    pub(super) const UNAUTHENTICATED: i32 = 16;
}

impl Fault {
    /// Converts an error of the client. An error counts as no answer if another server, or the same
    /// one later, might answer differently.
    pub(crate) fn from_client_error(error: &Error) -> Self {
        let Error::GRpcStatus(status) = error else {
            return match error {
                Error::InvalidArgs(_) | Error::InvalidUri(_) => Self::InvalidRequest,
                Error::LeaseKeepAliveError(reason) if reason.contains("not found") => Self::NoLease,
                _ => Self::NoAnswer,
            };
        };
        if let Some(fault) = TlsFault::from_error(status) {
            return Self::Tls(fault);
        }
        let message = status.message();
        match status.code() as i32 {
            code::RESOURCE_EXHAUSTED if message.contains("space exceeded") => Self::Full,
            code::OUT_OF_RANGE if message.contains("compacted") => Self::Compacted,
            code::NOT_FOUND if message.contains("lease") => Self::NoLease,
            code::PERMISSION_DENIED | code::UNAUTHENTICATED => Self::Denied,
            code::INVALID_ARGUMENT
                if message.contains("revision of auth store is old")
                    || message.contains("user name is empty") =>
            {
                Self::StaleToken
            }
            code::INVALID_ARGUMENT if message.contains("auth") || message.contains("user") => {
                Self::Denied
            }
            code::INVALID_ARGUMENT | code::UNIMPLEMENTED => Self::InvalidRequest,
            _ if Self::is_auth_disabled(error) => Self::StaleToken,
            _ => Self::NoAnswer,
        }
    }

    /// Like [`Self::from_client_error`], but also guesses the cause of a broken connection.
    pub(crate) fn classify(error: &Error, is_encrypted: bool) -> Self {
        match (Self::from_client_error(error), error) {
            // Only transport errors have a source; the responses of servers have none.
            (Self::NoAnswer, Error::GRpcStatus(status)) if status.source().is_some() => {
                match (status.code() as i32, is_encrypted) {
                    (code::UNAVAILABLE, true) if status.message().contains("handshake eof") => {
                        Self::Broken(TlsFault::ServerPlain)
                    }
                    (code::CANCELLED | code::UNKNOWN, true) => {
                        Self::Broken(TlsFault::ClientRefused)
                    }
                    (code::CANCELLED | code::UNKNOWN, false) => Self::Broken(TlsFault::ClientPlain),
                    _ => Self::NoAnswer,
                }
            }
            (fault, _) => fault,
        }
    }

    /// Whether an outage can cause this. A load balancer without a healthy server closes
    /// connections, which looks like a TLS mismatch.
    pub(crate) const fn may_be_outage(self) -> bool {
        use TlsFault::{ClientPlain, ClientRefused, ServerPlain};
        matches!(
            self,
            Self::NoAnswer
                | Self::PortClosed
                | Self::Broken(_)
                | Self::Tls(ClientPlain | ClientRefused | ServerPlain)
        )
    }

    /// Whether a login failed because authentication is disabled.
    pub(crate) fn is_auth_disabled(error: &Error) -> bool {
        matches!(error, Error::GRpcStatus(status)
            if status.message().contains("authentication is not enabled"))
    }

    /// The matching error kind of the operating system, for the errors of the library.
    pub(crate) const fn kind(self) -> ErrorKind {
        match self {
            Self::NoAnswer | Self::Broken(_) => ErrorKind::TimedOut,
            Self::PortClosed => ErrorKind::ConnectionRefused,
            Self::Full => ErrorKind::StorageFull,
            Self::Compacted | Self::NoLease => ErrorKind::NotFound,
            Self::Denied | Self::StaleToken | Self::Tls(_) => ErrorKind::PermissionDenied,
            Self::InvalidRequest => ErrorKind::InvalidInput,
            Self::Unreadable => ErrorKind::InvalidData,
        }
    }

    pub(crate) fn into_append_error(self, address: &Path) -> AppendError {
        let path = address.to_owned();
        match self {
            Self::NoAnswer | Self::Broken(_) => AppendError::Unknown(Indeterminate::NoAnswer),
            Self::Full => AppendRefused::Full { path }.into(),
            _ => {
                let kind = self.kind();
                AppendRefused::Unavailable { path, kind }.into()
            }
        }
    }

    pub(crate) fn into_read_error(self, address: &Path) -> ReadError {
        ReadError::Unavailable {
            path: address.to_owned(),
            kind: self.kind(),
        }
    }

    pub(crate) fn into_snapshot_error(self, address: &Path) -> SnapshotError {
        let path = address.to_owned();
        match self {
            Self::Full => SnapshotError::Full { path },
            _ => SnapshotError::Unavailable {
                path,
                kind: self.kind(),
            },
        }
    }

    pub(crate) fn into_trim_error(self, address: &Path) -> TrimError {
        TrimError::Unavailable {
            path: address.to_owned(),
            kind: self.kind(),
        }
    }

    pub(crate) fn into_registry_error(self, address: &Path) -> registry::Error {
        registry::Error::Unavailable(self.into_append_error(address))
    }
}
