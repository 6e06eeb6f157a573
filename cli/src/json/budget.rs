//! Limits on the shape of JSON, checked before a tree of values is built.
//!
//! A tree needs up to a hundred times the memory of its text, and the JSON5 parser recurses.

use serde::de::{Deserialize, DeserializeSeed, Deserializer, Error, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Value};
use std::fmt;

/// The deepest nesting of JSON and YAML.
pub(crate) const DEPTH_MAX: usize = 64;

/// The maximum number of JSON values in one file or event. At most [`OBJECTS_MAX`] of them may be
/// objects.
const VALUES_MAX: usize = 3_000_000;
const OBJECTS_MAX: usize = 300_000;

/// Counts the JSON values, objects and nesting of one file, and enforces their limits.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    depth: usize,
    values: usize,
    objects: usize,
    /// Whether the values are kept, or only counted.
    builds: bool,
    /// The limit that was exceeded.
    exceeded: Option<String>,
}

/// A JSON value whose size and depth limits are checked while it is deserialized. Use it for
/// streams, which cannot be checked in a separate pass.
#[derive(Debug)]
pub(crate) struct Bounded(pub(crate) Value);

/// The message for input beyond [`DEPTH_MAX`].
pub(crate) fn too_deep() -> String {
    format!("it is nested more than {DEPTH_MAX} levels deep")
}

impl Budget {
    /// Counts the JSON values of a text, up to its first syntax error.
    ///
    /// # Errors
    ///
    /// The limit that is exceeded.
    pub(crate) fn check(&mut self, text: &str) -> Result<(), String> {
        let mut json = serde_json::Deserializer::from_str(text);
        while DeserializeSeed::deserialize(&mut *self, &mut json).is_ok() {}
        self.outcome()
    }

    /// Parses one JSON5 value, or returns `None` if the text is not JSON5.
    ///
    /// # Errors
    ///
    /// The limit that is exceeded.
    pub(crate) fn json5(&mut self, text: &str) -> Result<Option<Value>, String> {
        let mut json = json5::Deserializer::from_str(text);
        let counted = DeserializeSeed::deserialize(&mut *self, &mut json);
        self.outcome()?;
        Ok(counted.and_then(|_| json5::from_str(text)).ok())
    }

    fn outcome(&mut self) -> Result<(), String> {
        self.depth = 0;
        self.exceeded.take().map_or(Ok(()), Err)
    }

    /// Counts one more value, and checks all limits.
    fn spend<E: Error>(&mut self) -> Result<(), E> {
        self.values += 1;
        let limit = if self.depth > DEPTH_MAX {
            too_deep()
        } else if self.objects > OBJECTS_MAX {
            format!("it has more than {OBJECTS_MAX} JSON objects")
        } else if self.values > VALUES_MAX {
            format!("it has more than {VALUES_MAX} JSON values")
        } else {
            return Ok(());
        };
        Err(E::custom(self.exceeded.insert(limit)))
    }

    fn scalar<E: Error>(&mut self, value: impl Into<Value>) -> Result<Value, E> {
        self.spend()?;
        Ok(if self.builds {
            value.into()
        } else {
            Value::Null
        })
    }
}

impl<'de> Deserialize<'de> for Bounded {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut budget = Budget {
            builds: true,
            ..Budget::default()
        };
        deserializer.deserialize_any(&mut budget).map(Self)
    }
}

impl<'de> DeserializeSeed<'de> for &mut Budget {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Budget {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E: Error>(self) -> Result<Value, E> {
        self.scalar(())
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Value, E> {
        self.scalar(value)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Value, E> {
        self.scalar(value)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Value, E> {
        self.scalar(value)
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Value, E> {
        self.scalar(value)
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Value, E> {
        self.scalar(value)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Value, A::Error> {
        self.depth += 1;
        self.spend()?;
        let mut values = Vec::new();
        while let Some(value) = list.next_element_seed(&mut *self)? {
            values.extend(self.builds.then_some(value));
        }
        self.depth -= 1;
        Ok(Value::Array(values))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut object: A) -> Result<Value, A::Error> {
        self.depth += 1;
        self.objects += 1;
        self.spend()?;
        let mut fields = Map::new();
        while let Some(key) = object.next_key::<String>()? {
            let value = object.next_value_seed(&mut *self)?;
            fields.extend(self.builds.then_some((key, value)));
        }
        self.depth -= 1;
        Ok(Value::Object(fields))
    }
}
