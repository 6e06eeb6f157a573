//! The log and the registry, which answer one request of a broker in each action.

use super::{Violation, World};
use crate::exhaustive::brokers::{Brokers, Call, Event};
use crate::exhaustive::scope::name;
use deedbook::ids::{Epoch, SessionToken};
use deedbook::log::{Guard, Member, Payload, SessionEnd};

impl World {
    pub(super) fn append(&mut self, brokers: &mut Brokers, broker: usize) -> Result<(), Violation> {
        let entry = self.processes[broker].appends.remove(0);
        let members = brokers.member_lists.get(self.members);
        let is_accepted = match brokers.payloads.get(entry).1 {
            Guard::None => true,
            Guard::Session(session) => members.is_alive(session),
            Guard::Epoch(epoch) => members.leader().is_some_and(|leader| leader.epoch == epoch),
        };
        if !is_accepted {
            return self.deliver(brokers, broker, Event::Fenced(entry));
        }
        self.log.push(entry);
        Ok(())
    }

    pub(super) fn call(&mut self, brokers: &mut Brokers, broker: usize) -> Result<(), Violation> {
        let members = brokers.member_lists.get(self.members).clone();
        let position = self.next_position().get();
        let answer = match self.processes[broker].calls.remove(0) {
            Call::Register => {
                self.record(
                    brokers,
                    Member::Joined {
                        broker: name(broker),
                    },
                    None,
                );
                Event::Registered(SessionToken::new(position))
            }
            Call::Members(request) => Event::Members(request, self.members),
            Call::Campaign(session) if members.leader().is_none() && members.is_alive(session) => {
                self.record(brokers, Member::Elected { session }, None);
                Event::Campaigned(session, Some(Epoch::new(position)))
            }
            Call::Campaign(session) => Event::Campaigned(session, None),
            Call::Drain(session) => {
                if members
                    .sessions()
                    .get(&session)
                    .is_some_and(|info| !info.draining)
                {
                    self.record(brokers, Member::Draining { session }, None);
                }
                return Ok(());
            }
            Call::Resign(epoch) => {
                if members.leader().is_some_and(|leader| leader.epoch == epoch) {
                    self.record(brokers, Member::Resigned { epoch }, None);
                }
                return Ok(());
            }
            Call::Leave(session) => {
                self.leave(brokers, session, SessionEnd::Closed);
                return Ok(());
            }
        };
        self.deliver(brokers, broker, answer)
    }

    pub(super) fn leave(&mut self, brokers: &mut Brokers, session: SessionToken, end: SessionEnd) {
        if brokers.member_lists.get(self.members).is_alive(session) {
            self.record(brokers, Member::Left { session }, Some((session, end)));
        }
    }

    /// Writes a change of members to the log.
    fn record(
        &mut self,
        brokers: &mut Brokers,
        member: Member,
        end: Option<(SessionToken, SessionEnd)>,
    ) {
        let position = self.next_position();
        let mut members = brokers.member_lists.get(self.members).clone();
        members.apply(position, &member);
        let has_joined = matches!(member, Member::Joined { .. });
        let version = has_joined.then_some((SessionToken::new(position.get()), brokers.version));
        self.members = brokers
            .member_lists
            .add(members.with_rules(version).with_ends(end));
        self.log
            .push(brokers.payloads.add((Payload::Member(member), Guard::None)));
    }
}
