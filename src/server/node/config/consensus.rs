//! The settings of elections, snapshot transfer, the scrub, the audit and erasure, and their checks.

use std::ops::RangeInclusive;
use std::time::Duration;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};

use super::check::Findings;
use super::size::ByteSize;
use crate::core::consensus::Timing;
use crate::types::limits;

/// Below this range ordinary scheduling delays cause elections. Above it, a silent leader would stop
/// the cluster for minutes.
const ELECTION_TIMEOUTS: RangeInclusive<Duration> =
    Duration::from_millis(150)..=Duration::from_secs(60);
/// The lowest rate of a transfer or of the scrub, at which a gigabyte takes over four hours.
const RATE_MIN: ByteSize = ByteSize(64 << 10);
/// Each audit walks all ledgers on every node.
const AUDIT_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Each erasure writes two snapshots, and there are two erasures in this time.
const ERASE_WITHIN_MIN: Duration = Duration::from_secs(10);

/// The part of a node's [`Settings`](super::Settings) that tunes its replica.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ConsensusSettings {
    /// The shortest silence after which a follower campaigns; the other times follow from it.
    #[serde(with = "duration")]
    pub election_timeout: Duration,
    /// The rate limit for sending a snapshot to one member, or twice the log's growth if that is more.
    #[serde(deserialize_with = "rate")]
    pub snapshot_bytes_per_s: ByteSize,
    /// The rate at which the scrub reads.
    #[serde(deserialize_with = "rate")]
    pub scrub_bytes_per_s: ByteSize,
    /// How often the leader has all nodes hash their state for comparison. Zero means never.
    #[serde(with = "duration")]
    pub audit_interval: Duration,
    /// The time within which removed and expired events leave the node's files. Zero means no limit.
    #[serde(with = "duration")]
    pub erase_within: Duration,
    /// The records of retained events that stay in memory. Beyond them, the leader moves some to disk.
    pub event_records_max: u64,
}

impl Default for ConsensusSettings {
    fn default() -> ConsensusSettings {
        ConsensusSettings {
            election_timeout: Duration::from_millis(3 * Timing::default().election_min_ms),
            snapshot_bytes_per_s: ByteSize(limits::SNAPSHOT_BYTES_PER_S),
            scrub_bytes_per_s: ByteSize(limits::SCRUB_BYTES_PER_S),
            audit_interval: Duration::from_secs(300),
            erase_within: Duration::from_secs(24 * 3600),
            event_records_max: limits::EVENT_RECORDS_MAX,
        }
    }
}

impl ConsensusSettings {
    /// The times that follow from `election_timeout`. It is a lease and the shortest election.
    pub(crate) fn timing(&self) -> Timing {
        let millis = self.election_timeout.min(*ELECTION_TIMEOUTS.end()).as_millis() as u64;
        let third = millis.div_ceil(3);
        Timing { heartbeat_ms: third * 8 / 25, election_min_ms: third, election_max_ms: third * 2 }
    }

    pub(super) fn check(&self, findings: &mut Findings) {
        if !ELECTION_TIMEOUTS.contains(&self.election_timeout) {
            let [given, least, most] =
                [self.election_timeout, *ELECTION_TIMEOUTS.start(), *ELECTION_TIMEOUTS.end()]
                    .map(humantime::format_duration);
            let text = format!("must lie between {least} and {most}, and is {given}");
            findings.error("election_timeout", text);
        }
        if !self.audit_interval.is_zero() && self.audit_interval < AUDIT_INTERVAL_MIN {
            let [given, least] =
                [self.audit_interval, AUDIT_INTERVAL_MIN].map(humantime::format_duration);
            findings.error(
                "audit_interval",
                format!("{given} is too short: {least} at least, or 0 for never"),
            );
        }
        if !self.erase_within.is_zero() && self.erase_within < ERASE_WITHIN_MIN {
            let [given, least] =
                [self.erase_within, ERASE_WITHIN_MIN].map(humantime::format_duration);
            findings.error(
                "erase_within",
                format!("{given} is too short: {least} at least, or 0 for no limit"),
            );
        }
        for (key, rate) in [
            ("snapshot_bytes_per_s", self.snapshot_bytes_per_s),
            ("scrub_bytes_per_s", self.scrub_bytes_per_s),
        ] {
            if rate < RATE_MIN {
                findings.error(key, format!("{rate} is too little: {RATE_MIN} at least"));
            }
        }
    }
}

/// A size for each second, with or without `/s`.
fn rate<'de, D: Deserializer<'de>>(from: D) -> Result<ByteSize, D::Error> {
    match toml::Value::deserialize(from)? {
        toml::Value::String(text) => {
            text.trim().trim_end_matches("/s").parse().map_err(D::Error::custom)
        }
        other => ByteSize::deserialize(other).map_err(|error| D::Error::custom(error.message())),
    }
}

/// A duration as milliseconds, or as text with a unit.
mod duration {
    use std::time::Duration;

    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    use crate::types::parse;

    pub fn serialize<S: Serializer>(duration: &Duration, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(&humantime::format_duration(*duration))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Duration, D::Error> {
        #[derive(Deserialize)]
        #[serde(untagged, expecting = "expected a duration: milliseconds, or text such as \"1s\"")]
        enum Written {
            Millis(u64),
            Text(String),
        }
        let millis = match Written::deserialize(from)? {
            Written::Millis(millis) => millis,
            Written::Text(text) => parse::millis(&text).map_err(Error::custom)?,
        };
        Ok(Duration::from_millis(millis))
    }
}

#[cfg(test)]
mod tests {
    use super::super::{ConfigError, Level, Settings, check_settings, load_settings};
    use super::*;

    fn load(line: &str) -> Result<Settings, ConfigError> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, line).unwrap();
        load_settings(Some(file.path()), [], &[]).map(|loaded| loaded.settings)
    }

    #[test]
    fn the_timing_follows_from_the_election_timeout() {
        assert_eq!(ConsensusSettings::default().timing(), Timing::default());
        let slow = Timing { heartbeat_ms: 160, election_min_ms: 500, election_max_ms: 1000 };
        for value in ["1500", "\"1500\"", "\"1.5s\"", "\"1s 500ms\""] {
            let settings = load(&format!("election_timeout = {value}")).unwrap();
            assert_eq!(settings.consensus.timing(), slow, "{value}");
        }
    }

    #[test]
    fn a_malformed_election_timeout_is_refused() {
        for value in ["-1", "true", "\"soon\""] {
            let error = load(&format!("election_timeout = {value}")).unwrap_err();
            assert_eq!(error.key(), Some("election_timeout"), "{value}");
            assert!(error.to_string().contains("a duration"), "{error}");
        }
    }

    #[test]
    fn values_out_of_range_are_errors() {
        for (key, value, wanted) in [
            ("election_timeout", "149ms", Some("must lie between 150ms and 1m, and is 149ms")),
            ("election_timeout", "150ms", None),
            ("election_timeout", "60s", None),
            ("election_timeout", "2h", Some("must lie between 150ms and 1m, and is 2h")),
            ("snapshot_bytes_per_s", "0", Some("0B is too little: 64KiB at least")),
            ("snapshot_bytes_per_s", "1GiB", None),
            ("snapshot_bytes_per_s", "100 MiB/s", None),
            ("scrub_bytes_per_s", "32", Some("32B is too little: 64KiB at least")),
            ("scrub_bytes_per_s", "64KiB", None),
            ("audit_interval", "60", Some("60ms is too short: 1s at least, or 0 for never")),
            ("audit_interval", "0", None),
            ("cluster_name", "a\\nb", Some("must be one line of at most 100 characters")),
        ] {
            let findings = check_settings(&load(&format!("{key} = \"{value}\"")).unwrap());
            let error = findings.iter().find(|f| f.key == key && f.level == Level::Error);
            assert_eq!(error.map(|f| f.message.as_str()), wanted, "{key} = {value}");
        }
    }
}
