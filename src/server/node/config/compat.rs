//! The interface of release 0.1.0 to the settings, which knows only [`Config`].

use std::path::Path;

use super::{
    Config, ConfigError, Finding, LoadedSettings, check_settings, load_settings,
    occupied_of_settings,
};

/// The result of [`load`].
#[derive(Debug)]
pub struct Loaded {
    pub config: Config,
    /// Environment variables that look like settings but are none.
    pub warnings: Vec<String>,
}

/// Like [`load_settings`], for a program that knows only [`Config`].
///
/// # Errors
/// Also a setting that `Config` cannot hold, so that no node runs without the TLS that it was given.
pub fn load(
    file: Option<&Path>,
    env: impl IntoIterator<Item = (String, String)>,
    flags: &[(&str, String)],
) -> Result<Loaded, ConfigError> {
    let LoadedSettings { settings, warnings } = load_settings(file, env, flags)?;
    match settings.differences(&settings.config.clone().into()).into_iter().next() {
        None => Ok(Loaded { config: settings.config, warnings }),
        Some(key) => Err(ConfigError::UnknownKey {
            origin: "this program".into(),
            key,
            hint: " (it needs `load_settings` in place of `load`)".into(),
        }),
    }
}

/// Like [`check_settings`], with the defaults of all other settings.
pub fn check(config: &Config) -> Vec<Finding> {
    check_settings(&config.clone().into())
}

/// Like [`occupied_of_settings`], with the defaults of all other settings.
pub fn occupied(config: &Config) -> Vec<Finding> {
    occupied_of_settings(&config.clone().into())
}

impl Config {
    /// The four listen addresses, each with the key of its setting.
    pub fn listeners(&self) -> [(&'static str, &str); 4] {
        [
            ("listen", &self.listen),
            ("peer", &self.peer),
            ("admin", &self.admin),
            ("http", &self.http),
        ]
    }
}
