//! A group of appends: turns submissions into one frame and a result for each.

use super::format::FRAME_PAYLOAD_BYTES_MAX;
use super::frame::FrameBuilder;
use super::known::KnownIds;
use crate::ids::{Position, SessionToken};
use crate::log::batch::ResultRun;
use crate::log::codec::{Dictionary, Mark};
use crate::log::{
    AppendError, AppendRefused, AppendResult, AppendResults, Appended, Guard, Indeterminate,
    Member, Members, Payload, ReadError,
};
use crate::pending::Completer;
use prefetch_index::prefetch_index;
use std::collections::VecDeque;

/// A group is closed once its records take this many bytes.
const GROUP_BYTES: usize = FRAME_PAYLOAD_BYTES_MAX / 2;

/// The most submissions for which a new group reserves room.
const ROOM_MAX: usize = 1024;

/// How many submissions are looked at ahead.
const PREFETCH_COUNT: usize = 32;

/// A submitted payload.
#[derive(Debug)]
pub(super) struct Submission {
    pub(super) payload: Payload,
    pub(super) guard: Guard,
    /// Of a batch only the last submission has one.
    pub(super) reply: Option<Reply>,
}

/// Where results go.
#[derive(Debug)]
pub(super) enum Reply {
    One(Completer<AppendResult>),
    /// It gets all results since the reply before it.
    Batch(Completer<AppendResults>),
}

impl Reply {
    /// Makes a thread that waits for it the driver; false if none waits.
    pub(super) fn choose_driver(&self) -> bool {
        match self {
            Self::One(answer) => answer.choose_driver(),
            Self::Batch(answer) => answer.choose_driver(),
        }
    }
}

/// What the writer remembers to check and encode further appends.
#[derive(Debug, Default)]
pub(super) struct Memory {
    /// The names that the current segment introduced.
    pub(super) dictionary: Dictionary,
    /// The entries that are in the log.
    pub(super) known: KnownIds,
    /// The live sessions and the leader.
    pub(super) members: Members,
    /// The position from which on the content of the log is uncertain, and why.
    pub(super) doubt: Option<(Position, Indeterminate)>,
    /// Why it is unknown which entries of the sessions below this one are in the log.
    pub(super) unreadable: Option<(SessionToken, ReadError)>,
    /// The results so far of a batch that goes on in the next group.
    pub(super) unanswered: Vec<ResultRun>,
}

/// The payloads of a group, and how many bytes they take in the log.
#[derive(Clone, Debug)]
pub(super) struct Written {
    pub(super) payloads: Vec<Payload>,
    pub(super) bytes: usize,
}

/// Submissions that are answered together.
#[derive(Debug)]
pub(super) struct Group {
    /// The position of its first record.
    first: Position,
    /// The payloads to write, at `first` and the positions behind it.
    written: Vec<Payload>,
    bytes: usize,
    results: Vec<ResultRun>,
    /// Whether the last result is that of the last payload, and its batch goes on.
    is_run_open: bool,
    /// Each reply, and how many results there are up to it.
    replies: Vec<(Reply, usize)>,
    undo: Undo,
}

/// How to forget a group that did not get into the log.
#[derive(Debug)]
struct Undo {
    names: Mark,
    members: Option<Members>,
}

/// Why a group takes no more submissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Full {
    /// No submission is left, or the group is large enough.
    Enough,
    /// The segment has no space for the next record.
    Segment,
}

impl Group {
    /// A group that begins at `first`. `waiting` is the number of submissions in the queue.
    pub(super) fn begin(first: Position, waiting: usize, memory: &mut Memory) -> Self {
        // If submissions are large a group takes few of them, however many wait.
        let room = waiting.min(ROOM_MAX);
        let undo = Undo {
            names: memory.dictionary.mark(),
            members: None,
        };
        Self {
            first,
            written: Vec::with_capacity(room),
            results: std::mem::take(&mut memory.unanswered),
            is_run_open: false,
            bytes: 0,
            replies: Vec::new(),
            undo,
        }
    }

    /// The position of its first record.
    pub(super) fn first(&self) -> Position {
        self.first
    }

    /// The position behind its last record.
    pub(super) fn end(&self) -> Position {
        Position::new(self.first.get() + self.written.len() as u64)
    }

    /// Takes the payloads that it wrote.
    pub(super) fn take_written(&mut self) -> Written {
        self.written.shrink_to_fit();
        Written {
            payloads: std::mem::take(&mut self.written),
            bytes: self.bytes,
        }
    }

    /// Takes submissions from the front of the queue, as long as the frame stays within
    /// `frame_bytes_max`.
    pub(super) fn take(
        &mut self,
        queue: &mut VecDeque<Submission>,
        memory: &mut Memory,
        frame: &mut FrameBuilder,
        frame_bytes_max: usize,
    ) -> Full {
        while let Some(submission) = pop_prefetching(queue, &mut memory.dictionary) {
            if let Some(result) = judge(&submission, memory) {
                self.decide(submission.reply, result);
                continue;
            }
            let dictionary = &mut memory.dictionary;
            let names = dictionary.mark();
            match frame.push(frame_bytes_max, |bytes| {
                dictionary.encode_into(&submission.payload, bytes)
            }) {
                Ok(true) => {}
                Ok(false) => {
                    dictionary.roll_back(names);
                    queue.push_front(submission);
                    return Full::Segment;
                }
                Err(error) => {
                    self.decide(
                        submission.reply,
                        Err(AppendRefused::not_encoded(error).into()),
                    );
                    continue;
                }
            }
            let (position, payload, already) = (self.end(), submission.payload, false);
            self.remember(position, &payload, memory);
            self.written.push(payload);
            self.bytes = frame.payload_bytes();
            match self.results.last_mut().filter(|_| self.is_run_open) {
                Some((_, count)) => *count += 1,
                None => self.results.push((Ok(Appended { position, already }), 1)),
            }
            self.is_run_open = submission.reply.is_none();
            self.add_reply(submission.reply);
            if self.bytes >= GROUP_BYTES {
                break;
            }
        }
        Full::Enough
    }

    /// Gives its result to a submission that is not written.
    fn decide(&mut self, reply: Option<Reply>, result: AppendResult) {
        self.results.push((result, 1));
        self.is_run_open = false;
        self.add_reply(reply);
    }

    fn add_reply(&mut self, reply: Option<Reply>) {
        if let Some(reply) = reply {
            self.replies.push((reply, self.results.len()));
        }
    }

    fn remember(&mut self, position: Position, payload: &Payload, memory: &mut Memory) {
        match payload {
            Payload::Entry(entry) => memory.known.insert(entry.id(), position),
            Payload::Member(member) => {
                let members = &mut memory.members;
                self.undo.members.get_or_insert_with(|| members.clone());
                members.apply(position, member);
            }
        }
    }

    /// Moves the group to a new segment, which knows no names yet.
    pub(super) fn move_on(&mut self, memory: &mut Memory) {
        memory.dictionary = Dictionary::default();
        self.undo.names = memory.dictionary.mark();
    }

    /// Drops the group, which is not and will not be in the log: the writer forgets all that it
    /// learned from it.
    pub(super) fn fail(&mut self, memory: &mut Memory, refusal: &AppendRefused) {
        memory.dictionary.roll_back(self.undo.names);
        memory.known.keep(Position::ZERO..self.first);
        if let Some(members) = self.undo.members.take() {
            memory.members = members;
        }
        self.retract(&refusal.clone().into());
    }

    /// Marks the group as uncertain: it was written, and may or may not be durable.
    pub(super) fn doubt(&mut self, memory: &mut Memory, doubt: Indeterminate) {
        memory.doubt.get_or_insert((self.first, doubt.clone()));
        self.retract(&doubt.into());
    }

    fn retract(&mut self, error: &AppendError) {
        self.written.clear();
        for (result, _) in &mut self.results {
            // A repeated append keeps its result if its first attempt is older than this group.
            if matches!(result, Ok(appended) if appended.position >= self.first) {
                *result = Err(error.clone());
            }
        }
    }

    /// Decides the results of submissions without writing them.
    pub(super) fn refuse(
        &mut self,
        submissions: impl IntoIterator<Item = Submission>,
        memory: &Memory,
        error: &AppendError,
    ) {
        for submission in submissions {
            let result = judge(&submission, memory).unwrap_or_else(|| Err(error.clone()));
            self.decide(submission.reply, result);
        }
    }

    /// Leaves the results of an unfinished batch to the next group.
    pub(super) fn finish(&mut self, memory: &mut Memory) {
        let answered = self.replies.last().map_or(0, |(_, count)| *count);
        memory.unanswered = self.results.split_off(answered);
    }

    /// Sends all results. This runs the wakers of the waiting tasks: hold no lock.
    pub(super) fn answer(self) {
        let (mut results, mut sent) = (self.results.into_iter(), 0);
        for (reply, count) in self.replies {
            match reply {
                Reply::One(answer) => {
                    let (result, _) = results.next().expect("each reply has a result");
                    answer.complete(result);
                }
                Reply::Batch(answer) => {
                    answer.complete(AppendResults(results.by_ref().take(count - sent).collect()))
                }
            }
            sent = count;
        }
    }

    /// Whether there is nothing to write.
    pub(super) fn is_empty(&self) -> bool {
        self.written.is_empty()
    }
}

/// Takes the first submission, and begins to bring what later ones need into the CPU cache.
#[inline(always)]
fn pop_prefetching(
    queue: &mut VecDeque<Submission>,
    dictionary: &mut Dictionary,
) -> Option<Submission> {
    if let Some(Payload::Entry(entry)) = queue.get(PREFETCH_COUNT).map(|later| &later.payload) {
        // Both ends of the first change, which may lie in two lines of the cache.
        prefetch_index(entry.changes(), 0);
        prefetch_index(entry.changes(), 1);
    }
    if queue.len() >= PREFETCH_COUNT && queue.len().is_multiple_of(PREFETCH_COUNT) {
        dictionary.prefetch(queue.range(..PREFETCH_COUNT).map(|next| &next.payload));
    }
    queue.pop_front()
}

/// The result of a submission that must not be written; none if it is to be written.
#[inline(always)]
fn judge(submission: &Submission, memory: &Memory) -> Option<AppendResult> {
    if let Payload::Entry(entry) = &submission.payload
        && let Some(position) = memory.known.get(entry.id())
    {
        let already = true;
        return Some(match &memory.doubt {
            Some((first, doubt)) if *first <= position => Err(doubt.clone().into()),
            _ => Ok(Appended { position, already }),
        });
    }
    if !submission.guard.holds(&memory.members) {
        return Some(Err(AppendRefused::Fenced.into()));
    }
    let (opened, error) = memory.unreadable.as_ref()?;
    is_older(submission, *opened).then(|| Err(Indeterminate::Unreadable(error.clone()).into()))
}

/// Whether it is an entry of a session before this one.
pub(super) fn is_older(submission: &Submission, session: SessionToken) -> bool {
    matches!(&submission.payload, Payload::Entry(entry) if entry.author.session < session)
}

/// The record that ends all sessions of earlier openings.
pub(super) fn opened(answer: Completer<AppendResult>) -> Submission {
    Submission {
        payload: Payload::Member(Member::Opened),
        guard: Guard::None,
        reply: Some(Reply::One(answer)),
    }
}
