//! Repeats a `place` command that has lost a race with another broker's assignment, so that the
//! command waits for the winning assignment instead of failing.
//!
//! The protocol answers every rejected entry with a conflict, and programs that drive it directly
//! rely on that. A repeated request finds the winner's row, just as a later call would.
//!
//! If a snapshot skips the entry, the `place` still ends as superseded, because that answer cannot
//! be told from a failed `acquire`.

use crate::channel::core::Core;
use crate::channel::core::replies::ReplyTo;
use crate::ids::BundleId;
use crate::protocol::{Action, Answer, Request};
use crate::state::Rejection;
use std::sync::Arc;
use std::time::Duration;

/// Submits a `place` without an expected version. All its attempts share the timeout `within`.
pub(super) fn place(
    core: &Arc<Core>,
    bundle: BundleId,
    within: Option<Duration>,
    reply_to: ReplyTo,
) {
    let request = Request::Bundle {
        bundle: bundle.clone(),
        expected: None,
        action: Action::Assign { destination: None },
    };
    let began = core.clock.now();
    let reply = {
        let core = Arc::clone(core);
        move |answer| match answer {
            Answer::Conflict {
                rejection: Rejection::StaleVersion { .. },
                ..
            } => {
                let timeout = within.unwrap_or_else(|| core.protocol.read().command_limit());
                let left = began.after(timeout).since(core.clock.now());
                place(&core, bundle, Some(left), reply_to);
            }
            answer => reply_to.send(answer),
        }
    };
    core.submit(request, within, ReplyTo::Internal(Box::new(reply)));
}
