//! Changes one setting by its key.

use crate::Error;
use crate::json::reason;
pub(crate) use crate::setting_keys::NO_SUCH_SETTING;
use deedbook::planner::Settings;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// The part of a value with this key, such as `weights.cpu`.
pub(crate) fn part<T: Serialize>(settings: &T, key: &str) -> Option<Value> {
    let all = serde_json::to_value(settings).ok()?;
    let part = key.split('.').try_fold(&all, |value, name| value.get(name));
    part.cloned()
}

/// The settings of a strategy with one of them changed.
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

/// The same value with one part changed, or the reason why it cannot be.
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
