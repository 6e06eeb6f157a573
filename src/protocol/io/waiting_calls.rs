//! The registry calls that wait while an earlier one runs.

use super::event::RegistryCall;
use std::collections::VecDeque;

/// A queue in which each call waits at most once.
///
/// The protocol repeats calls on timers, and a slow or silent registry ends them at a lower rate.
/// If all were kept, a broker would have to work through that backlog before it could serve again.
#[derive(Debug, Default)]
pub(crate) struct WaitingCalls(VecDeque<RegistryCall>);

impl WaitingCalls {
    pub(crate) fn push(&mut self, call: RegistryCall) {
        // A member list must show the effects of all earlier calls, so the newest request stays.
        // Its answer also serves the older ones.
        let is_list = |call: &RegistryCall| matches!(call, RegistryCall::Members(_));
        if is_list(&call) {
            self.0.retain(|waiting| !is_list(waiting));
        }
        if !self.0.contains(&call) {
            self.0.push_back(call);
        }
    }

    pub(crate) fn pop(&mut self) -> Option<RegistryCall> {
        self.0.pop_front()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::SessionToken;
    use RegistryCall::{Drain, Leave, Members};

    fn made(calls: &[RegistryCall]) -> Vec<RegistryCall> {
        let mut waiting = WaitingCalls::default();
        calls.iter().for_each(|call| waiting.push(*call));
        std::iter::from_fn(|| waiting.pop()).collect()
    }

    #[test]
    fn repeated_call_keeps_its_place_and_other_sessions_keep_their_calls() {
        let [a, b] = [1, 2].map(SessionToken::new);
        assert_eq!(
            made(&[Drain(a), Drain(b), Leave(a), Drain(a)]),
            [Drain(a), Drain(b), Leave(a)]
        );
    }

    #[test]
    fn newest_list_follows_the_calls_before_it() {
        let drain = Drain(SessionToken::new(1));
        assert_eq!(made(&[Members(1), drain, Members(2)]), [drain, Members(2)]);
    }
}
