//! Repeats the calls that a broker would repeat, so that a closed connection or a lost answer fails
//! no test.

use super::subject::{Subject, TIMEOUT};
use crate::clock::{BootClock, Clock};
use crate::ids::{Epoch, SessionToken};
use crate::log::{AppendError, AppendRefused, ReadError, SnapshotError, TrimError};
use crate::registry::Error;
use std::time::Duration;

/// The pause between retries of a failed call to the engine.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// An error of an engine, which can be classified as transient or permanent.
pub(super) trait Failure {
    /// Returns whether a retry of the failed call may succeed.
    fn is_transient(&self) -> bool;
}

impl Failure for AppendError {
    fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Unknown(_) | Self::Refused(AppendRefused::Unavailable { .. })
        )
    }
}

impl Failure for ReadError {
    fn is_transient(&self) -> bool {
        matches!(self, Self::Unavailable { .. })
    }
}

impl Failure for SnapshotError {
    fn is_transient(&self) -> bool {
        matches!(self, Self::Unavailable { .. })
    }
}

impl Failure for TrimError {
    fn is_transient(&self) -> bool {
        matches!(
            self,
            Self::Unavailable { .. } | Self::Snapshot(SnapshotError::Unavailable { .. })
        )
    }
}

impl Failure for Error {
    fn is_transient(&self) -> bool {
        matches!(self, Self::Unavailable(_))
    }
}

/// Repeats a call while its error is transient, and returns that error after the timeout.
pub(super) fn retry<T, E: Failure>(
    pause: impl Fn(Duration),
    mut call: impl FnMut() -> Result<T, E>,
) -> Result<T, E> {
    // The first retry needs no pause, because a closed connection fails only once. The timeout
    // starts at the first failure, because a single call may take that long.
    let mut deadline = None;
    loop {
        let result = call();
        if !result.as_ref().is_err_and(E::is_transient) {
            return result;
        }
        match deadline {
            None => deadline = Some(BootClock.now().after(TIMEOUT)),
            Some(deadline) if BootClock.now() < deadline => pause(RETRY_PAUSE),
            Some(_) => return result,
        }
    }
}

/// A wrapper around the registry under test that retries calls after transient errors.
#[derive(Clone, Copy)]
pub(super) struct RetryingRegistry<'a>(pub(super) &'a Subject);

impl RetryingRegistry<'_> {
    pub(super) fn renew(self, session: SessionToken) -> Result<(), Error> {
        self.0.retry(|| self.0.registry.renew(session))
    }

    /// Campaigns for leadership, and returns the epoch if `session` is elected. If a retry is not
    /// elected, consults the member list, because an earlier attempt may have won and lost its
    /// answer.
    pub(super) fn campaign(self, session: SessionToken) -> Result<Option<Epoch>, Error> {
        let mut attempts = 0;
        let epoch = self.0.retry(|| {
            attempts += 1;
            self.0.registry.campaign(session)
        })?;
        if epoch.is_some() || attempts == 1 {
            return Ok(epoch);
        }
        let leader = self.0.members().leader();
        Ok(leader
            .filter(|leader| leader.session == session)
            .map(|leader| leader.epoch))
    }

    pub(super) fn drain(self, session: SessionToken) -> Result<(), Error> {
        self.0.retry(|| self.0.registry.drain(session))
    }

    pub(super) fn resign(self, epoch: Epoch) -> Result<(), Error> {
        self.0.retry(|| self.0.registry.resign(epoch))
    }

    pub(super) fn leave(self, session: SessionToken) -> Result<(), Error> {
        self.0.retry(|| self.0.registry.leave(session))
    }

    pub(super) fn close_session(self, session: SessionToken) -> Result<(), Error> {
        self.0.retry(|| self.0.registry.close_session(session))
    }

    pub(super) fn expire(self, session: SessionToken) -> Result<(), Error> {
        self.0.retry(|| self.0.registry.expire(session))
    }
}
