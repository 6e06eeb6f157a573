//! The reasons of a plan, as text that an operator can act on.

/// Serializes reasons as an object: `rule` is the short name, `text` the message.
macro_rules! serialize_reasons {
    ($($reason:ty),+ $(,)?) => {
        $(impl serde::Serialize for $reason {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                use serde::ser::SerializeStruct;
                let mut object = serializer.serialize_struct("Reason", 2)?;
                object.serialize_field("rule", self.rule())?;
                object.serialize_field("text", &self.to_string())?;
                object.end()
            }
        })+
    };
}

mod deny;
mod keep;
mod measure;
mod stop;
mod trigger;

pub use deny::DenyReason;
pub use keep::KeepReason;
pub use measure::{Hits, Measure, Wanted};
pub use stop::StopReason;
pub use trigger::Trigger;

serialize_reasons!(
    DenyReason,
    KeepReason,
    StopReason,
    Trigger,
    crate::planner::split::NoSplitReason,
    crate::planner::split::SplitReason,
);
