//! Changes one setting by its key.

use crate::Error;
use crate::json::reason;
pub(crate) use crate::setting_keys::NO_SUCH_SETTING;
use deedbook::planner::Settings;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Returns the setting with a dotted key such as `weights.cpu`, or `None` if there is no such key.
pub(crate) fn part<T: Serialize>(settings: &T, key: &str) -> Option<Value> {
    let all = serde_json::to_value(settings).ok()?;
    let part = key.split('.').try_fold(&all, |value, name| value.get(name));
    part.cloned()
}

/// Returns a copy of a strategy's settings in which `key` has the value `text`.
pub(crate) fn set(settings: &Settings, key: &str, text: &str) -> Result<Settings, Error> {
    let changed = match key {
        "strategy" => Err(NO_SUCH_SETTING.to_owned()),
        key => change(settings, key, text),
    };
    changed.map_err(|reason| Error::NoSetting {
        key: key.to_owned(),
        value: text.to_owned(),
        strategy: settings.strategy(),
        reason,
    })
}

/// Returns a copy of `settings` in which the dotted `key` has the value `text`, read as JSON or
/// else as a string. The error says why the key or the value is invalid.
pub(crate) fn change<T: Serialize + DeserializeOwned>(
    settings: &T,
    key: &str,
    text: &str,
) -> Result<T, String> {
    let mut all = serde_json::to_value(settings).map_err(|error| error.to_string())?;
    let part = key
        .split('.')
        .try_fold(&mut all, |value, part| value.get_mut(part));
    // An empty object is a map, which is set as a whole.
    let is_one = |value: &&mut Value| value.as_object().is_none_or(|keys| keys.is_empty());
    let Some(part) = part.filter(is_one) else {
        return Err(NO_SUCH_SETTING.to_owned());
    };
    *part = serde_json::from_str(text).unwrap_or_else(|_| Value::from(text));
    serde_json::from_value(all).map_err(|error| reason(&error, text))
}
