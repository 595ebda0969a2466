//! The commands that hints, explanations and the console advise. A test runs each in its situation.
//!
//! A word in capitals is a placeholder. A command that can end events, or have them delivered again, has a
//! clause that says so. That clause is a part of the advice wherever it is given.

use std::fmt::{Display, Write};

/// A row of the table.
#[derive(Debug, Clone, Copy)]
pub struct Advice {
    /// Its name in `advice!`.
    pub name: &'static str,
    /// The words after `aqueduct`.
    pub command: &'static str,
    /// Whether it can change a ledger or delete events.
    pub ends_events: bool,
    /// The advice as it stands in a sentence.
    pub text: &'static str,
}

/// The text of a row, as a literal. With values for its first placeholders, it is a `String`.
#[doc(hidden)]
#[macro_export]
macro_rules! advice {
    ($name:ident) => { $crate::advice_text!($name) };
    ($name:ident, $($value:expr),+ $(,)?) => {
        $crate::fill_advice($crate::advice_text!($name), &[$(&$value),+])
    };
}

macro_rules! table {
    ($($name:ident $command:literal $($ends:literal)?;)*) => {
        #[doc(hidden)]
        #[macro_export]
        macro_rules! advice_text {
            $(($name) => { concat!("`aqueduct ", $command, "`" $(, " (which ", $ends, ")")?) };)*
        }

        /// All advice.
        pub const ADVICE: &[Advice] = &[$(Advice {
            name: stringify!($name),
            command: $command,
            ends_events: !concat!($($ends)?).is_empty(),
            text: advice_text!($name),
        }),*];
    };
}

table! {
    admin_ls "admin ls CHANNEL";
    admin_resume "admin resume CHANNEL ADMIN";
    admin_rm "admin rm CHANNEL ADMIN" "drops the events that are pending for its proxies";
    admin_subscribe "admin subscribe CHANNEL ADMIN PATTERN" "can drop pending events of other types";
    agent "agent --pool POOL";
    archive_forget "archive forget URL";
    archive_once "archive run URL --once";
    archive_run "archive run URL";
    audit "audit";
    backup_to_stdout "backup - > FILE";
    bridge_add "bridge add BRIDGE --to ADDRESS OPTIONS";
    bridge_ls "bridge ls";
    bridge_pause "bridge pause BRIDGE";
    bridge_reseed "bridge reseed BRIDGE";
    bridge_resume "bridge resume BRIDGE";
    bridge_rm "bridge rm BRIDGE" "drops the events that wait for that bridge";
    bridge_set "bridge set BRIDGE OPTIONS";
    bridge_set_known_as "bridge set BRIDGE --known-as MEMBER";
    bridge_set_token "bridge set BRIDGE --peer-token-file FILE";
    bridge_show "bridge show BRIDGE";
    cert_init "cert init DIR";
    cert_init_host "cert init DIR --host HOST";
    channel_create "channel create CHANNEL";
    channel_ls "channel ls";
    channel_rm "channel rm CHANNEL" "deletes all its events";
    channel_show "channel show CHANNEL";
    cluster "cluster";
    cluster_finish_upgrade "cluster finish-upgrade";
    cluster_release "cluster release";
    cluster_remove "cluster remove ID";
    cluster_set_time "cluster set-time";
    cluster_transfer "cluster transfer" "loses the events of best-effort channels";
    clusters_add "clusters add MEMBER";
    clusters_ls "clusters ls";
    clusters_relay "clusters set MEMBER --relay";
    clusters_reseed "clusters reseed MEMBER";
    clusters_rm "clusters rm MEMBER";
    clusters_rotate "clusters rotate MEMBER";
    clusters_set "clusters set MEMBER OPTIONS";
    connections_ls "connections ls";
    cron_ls "cron ls";
    cron_ls_of "cron ls CHANNEL";
    cron_pause "cron pause CHANNEL SCHEDULE";
    cron_resume "cron resume CHANNEL SCHEDULE";
    cron_run "cron run CHANNEL SCHEDULE";
    cron_set "cron set CHANNEL SCHEDULE TIMES";
    dead_drop "dead drop CHANNEL SEQ" "deletes a dead letter";
    dead_drop_all "dead drop CHANNEL --all" "deletes its dead letters";
    dead_ls "dead ls CHANNEL";
    dead_ls_of "dead ls CHANNEL --proxy PROXY";
    dead_replay "dead replay CHANNEL SEQ";
    dead_replay_all "dead replay CHANNEL --all";
    demo "demo --keep";
    events_for_rescue "events ls CHANNEL --for-rescue";
    events_ls "events ls CHANNEL";
    events_pending "events ls CHANNEL --proxy PROXY";
    explain_channel "explain CHANNEL";
    explain_event "explain CHANNEL SEQ";
    explain_event_at "explain CHANNEL SEQ --proxy PROXY";
    explain_id "explain CHANNEL --id ID";
    explain_proxy "explain CHANNEL --proxy PROXY";
    filter_ls "filter ls CHANNEL";
    filter_of_admin "filter set CHANNEL EXPR --admin ADMIN" "drops the pending events that do not pass";
    filter_of_suppliers "filter set CHANNEL EXPR --supplier-admin ADMIN";
    index_keys "qos set CHANNEL index_keys=true";
    job_history "qos set CHANNEL job_history=true retention=7d";
    allow_erasure "qos set CHANNEL allow_erasure=true";
    keep_forever "qos set CHANNEL retention=forever";
    give_up_lost "events give-up-lost CHANNEL" "records the unreadable events as lost";
    help "help COMMAND";
    hosts_forget "hosts forget HOST";
    hosts_ls "hosts ls";
    hosts_resume "hosts resume HOST";
    jobs_give_up "jobs give-up CHANNEL PROXY SEQ" "makes it a dead letter";
    jobs_ls "jobs ls CHANNEL PROXY";
    jobs_restart "jobs retry CHANNEL PROXY SEQ" "takes the job from its worker, so that its work can be done twice";
    jobs_retry "jobs retry CHANNEL PROXY SEQ";
    jobs_start "jobs start CHANNEL PROXY SEQ";
    keep_last "qos set CHANNEL keep_last=true";
    limit_age "qos set CHANNEL LIMIT" "deletes the events that are older";
    limit_history_bytes "qos set CHANNEL history_bytes=SIZE" "deletes the oldest events of its history";
    limit_history_events "qos set CHANNEL history_events=N" "deletes the oldest events of its history";
    node_bootstrap "node --data-dir DIR --bootstrap";
    node_join "node --data-dir DIR --join PEER_ADDRESS";
    proxy_create "proxy create CHANNEL PROXY";
    proxy_ls "proxy ls CHANNEL";
    proxy_purge "proxy purge CHANNEL PROXY" "skips all its pending events for good";
    proxy_purge_some "proxy purge CHANNEL PROXY --filter EXPR" "skips the pending events that pass, and leaves the history as it is";
    proxy_resume "proxy resume CHANNEL PROXY";
    proxy_rm "proxy rm CHANNEL PROXY" "drops its pending events";
    proxy_seek "proxy seek CHANNEL PROXY --from seq:SEQ" "skips earlier pending events, and runs later jobs again even if they were finished or cancelled";
    proxy_show "proxy show CHANNEL PROXY";
    pull_manual "pull CHANNEL --name PROXY --ack manual";
    qos_get "qos get CHANNEL --proxy PROXY";
    qos_properties "qos properties";
    qos_set "qos set CHANNEL OPTIONS";
    quota_ls "quota ls";
    quota_rm "quota rm QUOTA";
    quota_set "quota set QUOTA --channels PATTERN";
    recover "recover DIR" "loses what only the other members had";
    recover_as_copy "recover DIR --as-copy" "loses what only the other members had";
    recover_into "recover DIR --into NEW --as-copy";
    restore_from_stdin "restore - --data-dir DIR < FILE";
    status "status";
    status_stale "status --stale";
    subjects_ls "subjects ls CHANNEL";
    touch "touch CHANNEL PROXY TOKEN";
    unprotect "qos set CHANNEL PROTECTION=false";
    user_add "user add USER";
    user_key_add "user key add USER";
    user_key_ls "user key ls";
    user_key_rm "user key rm ID";
    user_ls "user ls";
    user_rm "user rm USER";
    user_rotate "user rotate USER";
    user_rotate_to_file "user rotate USER --token-out FILE";
    user_set "user set USER OPTIONS";
    webhook_clear "webhook clear CHANNEL PROXY";
    webhook_new_secret "webhook set CHANNEL PROXY --new-secret";
    webhook_set "webhook set CHANNEL PROXY";
    webhook_url "webhook set CHANNEL PROXY --url URL";
    whoami "user whoami";
    whoami_with "user whoami --token-file FILE";
}

/// Replaces the first placeholders of `text`, in their order.
#[doc(hidden)]
pub fn fill_advice(mut text: &str, values: &[&dyn Display]) -> String {
    let mut filled = String::new();
    for value in values {
        let Some(start) = text.find(|c: char| c.is_ascii_uppercase()) else { break };
        let _never_fails = write!(filled, "{}{value}", &text[..start]);
        text = text[start..].trim_start_matches(|c: char| c.is_ascii_uppercase() || c == '_');
    }
    filled + text
}

/// The ways out for a channel that fills up because it has no proxy.
#[doc(hidden)]
pub fn first_proxy_hint(channel: &dyn Display) -> String {
    format!(
        "create a proxy with {}; if the channel is only streamed, set its retention with {}",
        fill_advice(advice_text!(proxy_create), &[channel]),
        fill_advice(advice_text!(limit_age), &[channel, &"retention=1d"])
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_replace_the_first_placeholders_and_are_not_searched_themselves() {
        let text = fill_advice(advice_text!(jobs_give_up), &[&"EU", &"workers"]);
        assert_eq!(text, "`aqueduct jobs give-up EU workers SEQ` (which makes it a dead letter)");
    }
}
