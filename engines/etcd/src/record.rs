//! Writes a record of the log exactly once, if its conditions hold.

use crate::fault::Fault;
use crate::keys::Keys;
use crate::link::Link;
use deedbook::ids::Position;
use deedbook::log::sealed::seal;
use deedbook::log::{Member, Payload};
use etcd_client::{Compare, CompareOp, GetOptions, Txn, TxnOp, TxnOpResponse};

/// The outcome of writing a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Written {
    /// It was written now.
    Now(Position),
    /// An earlier attempt had written it.
    Before(Position),
    /// It is not in the log, because a condition does not hold.
    Refused,
}

/// The conditions for writing a record, and what to write with it.
#[derive(Debug, Default)]
pub(crate) struct Terms {
    pub(crate) when: Vec<Compare>,
    pub(crate) with: Vec<TxnOp>,
}

/// Writes a record under its key, in a single transaction. The transaction can be repeated: if the
/// key exists, an earlier attempt has written it.
pub(crate) async fn write(
    link: &Link,
    keys: &Keys,
    key: &str,
    value: Vec<u8>,
    terms: Terms,
) -> Result<Written, Fault> {
    let mut when = terms.when;
    when.push(Compare::create_revision(key, CompareOp::Equal, 0));
    let mut then = terms.with;
    then.push(TxnOp::put(key, value, None));
    let look = TxnOp::get(key, Some(GetOptions::new().with_keys_only()));
    let txn = Txn::new().when(when).and_then(then).or_else([look]);
    let answer = match link.txn(&txn).await {
        // etcd refused the transaction without looking at it, so the record may still exist.
        Err(Fault::Full) => return find(link, keys, key).await?.ok_or(Fault::Full),
        answer => answer?,
    };
    if answer.succeeded() {
        let header = answer.header().ok_or(Fault::Unreadable)?;
        return Ok(Written::Now(keys.position(header.revision())));
    }
    let responses = answer.op_responses();
    let Some(TxnOpResponse::Get(found)) = responses.first() else {
        return Err(Fault::Unreadable);
    };
    Ok(found.kvs().first().map_or(Written::Refused, |kv| {
        Written::Before(keys.position(kv.create_revision()))
    }))
}

/// Looks for a record that an earlier attempt has written.
async fn find(link: &Link, keys: &Keys, key: &str) -> Result<Option<Written>, Fault> {
    let found = link.get(key, &GetOptions::new().with_keys_only()).await?;
    let found = found.kvs().first();
    Ok(found.map(|kv| Written::Before(keys.position(kv.create_revision()))))
}

/// Writes a membership record. Also notes its position, so that the list of members can say how
/// much of the log it includes.
pub(crate) async fn write_member(
    link: &Link,
    keys: &Keys,
    name: &str,
    member: Member,
    mut terms: Terms,
) -> Result<Option<Position>, Fault> {
    let payload = Payload::Member(member);
    let value = seal(&payload).map_err(|_| Fault::InvalidRequest)?;
    terms.with.push(TxnOp::put(keys.at("changed"), "", None));
    match write(link, keys, &keys.log(name), value, terms).await? {
        Written::Now(position) | Written::Before(position) => Ok(Some(position)),
        Written::Refused => Ok(None),
    }
}
