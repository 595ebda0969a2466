//! The page of limits: the values and doc comments of the constants that users can meet.

use std::time::Duration;

use aqueduct::unstable::filter::limits as filter;
use aqueduct::unstable::http::limits as http;
use aqueduct::unstable::machine;
use aqueduct::unstable::oidc::limits as oidc;
use aqueduct::unstable::types::limits as common;
use aqueduct::unstable::webhook::limits as webhook;

use super::page::{check, doc_comment, read, table};

/// The rows of these constants of a module, whose source is in `file`.
macro_rules! rows {
    ($file:expr, $module:ident, [$($name:ident),+ $(,)?]) => {
        vec![$(row($file, stringify!($name), &format!("{:?}", $module::$name))),+]
    };
}

#[test]
fn the_page_of_limits_is_current() {
    let shared = "types/src/limits.rs";
    let events = rows!(
        shared,
        common,
        [
            NAME_BYTES_MAX,
            EVENT_BYTES_MAX,
            EVENT_BYTES_CEILING,
            EVENT_HEADER_BYTES_MAX,
            TYPE_NAME_BYTES_MAX,
            TRANSACTION_ITEMS_MAX,
            TRANSACTION_BYTES_MAX,
            UNINDEXED_EVENTS_MAX,
            LANE_IN_FLIGHT_MAX,
            LANE_IDLE_MS
        ]
    );
    let consumers = rows!(
        shared,
        common,
        [
            LEASE_MS_MAX,
            NACK_DELAY_MS_MAX,
            PULL_WAIT_MS_MAX,
            PULLS_PER_CONSUMER_MAX,
            WAITS_MAX,
            CREDIT_EVENTS_MAX,
            CREDIT_BYTES_MAX,
            PATTERNS_MAX,
            WAITING_FOR_KEYS_MAX,
            KEY_INTERVAL_MS_MIN,
            KEY_INTERVAL_MS_MAX,
            RESTING_KEYS_MAX,
            JOBS_PER_REQUEST_MAX,
            JOB_HISTORY_ATTEMPTS_MAX,
            JOB_HISTORY_BYTES_MAX,
            JOB_HISTORY_BUFFER_BYTES,
            DEAD_LETTER_REASON_BYTES_MAX
        ]
    );
    let channels = rows!(
        shared,
        common,
        [
            CHANNELS_MAX,
            QUOTAS_MAX,
            ATOMIC_CHANGES_MAX,
            ATOMIC_CHANGE_BYTES_MAX,
            LANES_MAX,
            PROXIES_PER_CHANNEL_MAX,
            ADMINS_PER_CHANNEL_MAX,
            TYPES_PER_CHANNEL_MAX,
            FIRST_PROXY_WAIT_MS,
            LABELS_MAX,
            LABEL_KEY_BYTES_MAX,
            LABEL_BYTES_MAX,
            DEFINITIONS_BYTES_MAX,
            DEFINITIONS_TABLES_MAX,
            DEFINITIONS_TOKENS_MAX,
            DEFINITIONS_PATTERNS_MAX,
            SETTINGS_BYTES_MAX,
            BEST_EFFORT_BYTES_MAX,
            BEST_EFFORT_EVENTS_MAX,
            BEST_EFFORT_MEMORY_BYTES
        ]
    );
    let schedules = rows!(
        shared,
        common,
        [
            SCHEDULES_MAX,
            SCHEDULES_BYTES_MAX,
            SCHEDULE_EVENT_BYTES_MAX,
            SCHEDULE_EXPRESSION_BYTES_MAX,
            SCHEDULE_DEADLINE_MS_MIN,
            SCHEDULE_DEADLINE_MS_MAX
        ]
    );
    let mut filters =
        rows!(shared, common, [FILTER_BYTES_MAX, FILTER_NAME_EVENTS_MAX, FILTER_NAME_EVENTS_MIN]);
    filters.extend(rows!(
        "src/pure/filter/limits.rs",
        filter,
        [DEPTH_MAX, TEXT_SCANS_MAX, WILDCARD_RUN_MAX, DIGITS_MAX, EVALUATION_STEPS_MAX]
    ));
    let mut users = rows!("src/pure/machine/users.rs", machine, [USERS_MAX]);
    users.extend(rows!(
        shared,
        common,
        [
            ACCESS_KEYS_PER_USER_MAX,
            TOKEN_LIFETIME_MS_MIN,
            TOKEN_LIFETIME_MS_MAX,
            TOKEN_BYTES_MAX,
            JWT_BYTES_MAX,
            IDENTITY_TEXT_BYTES_MAX,
            IDENTITIES_MAX,
            SESSIONS_MAX,
            REQUESTS_BYTES_MAX,
            REQUESTS_BYTES_MIN,
            MESSAGE_BYTES_MAX,
            FORWARDED_PER_USER_MAX,
            VERIFICATIONS_MAX,
            REFUSALS_LOGGED_MAX,
            CHANGES_LOGGED_MAX,
            BACKUPS_MAX
        ]
    ));
    let archives = rows!(
        shared,
        common,
        [ARCHIVES_MAX, ARCHIVE_URL_BYTES_MAX, ARCHIVE_LOG_KEPT_MS, ARCHIVE_LOG_KEPT_BYTES]
    );
    let bridges = rows!(
        shared,
        common,
        [BRIDGES_MAX, BRIDGE_LEGS_MAX, BRIDGE_NAME_BYTES_MAX, HOPS_MAX, MEMBER_CLUSTERS_MAX]
    );
    let requests = rows!(
        "src/server/adapters/http/limits.rs",
        http,
        [
            CONNECTIONS_MAX,
            HEAD_BYTES_MAX,
            BODY_BYTES_MAX,
            JSON_BYTES_MAX,
            JSON_VALUES_MAX,
            BODY_PAUSE_MAX,
            BODY_TIME_MAX,
            WAIT_MAX,
            IDLE_MAX
        ]
    );
    let mut webhooks = rows!("src/pure/machine/webhooks.rs", machine, [WEBHOOKS_MAX]);
    webhooks.extend(rows!(
        "src/server/adapters/webhook/limits.rs",
        webhook,
        [
            CONNECTIONS_MAX,
            CONNECTIONS_EACH_MAX,
            REQUEST_BYTES_MAX,
            FETCH_BYTES_MAX,
            LOOKUPS_MAX,
            REQUEST_TIME_MAX,
            CONNECT_TIME_MAX,
            IDLE_TIME_MAX,
            RETRY_AFTER_MAX,
            ANSWER_HEAD_BYTES_MAX,
            ANSWER_BYTES_MAX,
            ANSWER_BODY_TIME_MAX,
            ANSWER_TEXT_BYTES_MAX,
            FAILURES_KEPT_MAX
        ]
    ));
    let issuers = rows!(
        "src/server/core/oidc/limits.rs",
        oidc,
        [
            ISSUERS_MAX,
            LEEWAY,
            KEYS_MAX,
            KEYS_AGE_MAX,
            FETCH_PAUSE_MIN,
            FETCH_WAIT_MAX,
            REQUEST_TIME_MAX,
            ANSWER_BYTES_MAX,
            SIGN_INS_MAX,
            SIGN_IN_BYTES_MAX
        ]
    );
    let sections = [
        ("Events and publishing", events),
        ("Consumers", consumers),
        ("Channels", channels),
        ("Schedules", schedules),
        ("Filters", filters),
        ("Users and nodes", users),
        ("OIDC issuers", issuers),
        ("Archives", archives),
        ("Bridges", bridges),
        ("HTTP", requests),
        ("Webhooks", webhooks),
    ];
    let text = sections
        .map(|(title, rows)| format!("## {title}\n\n{}", table(["what", "limit", "note"], rows)));
    check("docs/reference/limits.md", &text.concat());
}

/// `value` is a `Duration`, or a number whose unit is in the constant's name.
fn row(file: &str, name: &str, value: &str) -> [String; 3] {
    let limit = match value.parse::<u64>() {
        Ok(bytes) if name.contains("_BYTES") => {
            in_units(bytes, &[(1 << 20, "MiB"), (1 << 10, "KiB"), (1, "bytes")])
        }
        Ok(ms) if name.contains("_MS") => time(Duration::from_millis(ms)),
        Ok(count) => grouped(count),
        Err(_) => time(humantime::parse_duration(value).unwrap()),
    };
    let comment = doc_comment(&read(file), &format!("pub const {name}:"));
    let (what, note) = comment.split_once(". ").unwrap_or((comment.trim_end_matches('.'), ""));
    [what.to_string(), limit, note.to_string()]
}

fn time(time: Duration) -> String {
    in_units(time.as_millis() as u64, &[(3_600_000, "h"), (60_000, "min"), (1000, "s"), (1, "ms")])
}

fn in_units(number: u64, units: &[(u64, &str)]) -> String {
    let (size, unit) = units.iter().find(|(size, _)| number.is_multiple_of(*size)).unwrap();
    format!("{} {unit}", grouped(number / size))
}

fn grouped(number: u64) -> String {
    if number < 1000 {
        number.to_string()
    } else {
        format!("{},{:03}", grouped(number / 1000), number % 1000)
    }
}
