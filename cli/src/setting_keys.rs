//! Lists the valid keys for an error about an unknown setting.

use deedbook::planner::{Mode, Strategy, split};
use serde::Serialize;
use serde_json::Value;

/// The reason that an error message gives for an unknown setting key.
pub(crate) const NO_SUCH_SETTING: &str = "there is no such setting";

/// Returns a suffix for an error message that lists the setting keys of `strategy`. The suffix is
/// empty unless `reason` is [`NO_SUCH_SETTING`].
pub(crate) fn strategy_keys(reason: &str, strategy: Strategy) -> String {
    key_list(reason, &strategy.settings(Mode::Safe))
}

/// Returns a suffix for an error message that lists the keys of the split settings. The suffix is
/// empty unless `reason` is [`NO_SUCH_SETTING`].
pub(crate) fn split_keys(reason: &str) -> String {
    key_list(reason, &split::Config::default())
}

fn key_list<T: Serialize>(reason: &str, settings: &T) -> String {
    if reason != NO_SUCH_SETTING {
        return String::new();
    }
    let mut keys = keys(&serde_json::to_value(settings).unwrap_or_default());
    keys.retain(|key| key != "strategy");
    format!("; the keys are {}", keys.join(", "))
}

fn keys(settings: &Value) -> Vec<String> {
    let fields = settings.as_object().into_iter().flatten();
    let paths = fields.flat_map(|(name, value)| match keys(value).as_slice() {
        [] => vec![name.clone()],
        nested => nested.iter().map(|key| format!("{name}.{key}")).collect(),
    });
    paths.collect()
}
