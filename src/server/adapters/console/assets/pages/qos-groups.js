// The groups in which properties are shown, with the common ones first.

const GROUPS = [
  ["Common", "retention timeout max_deliveries ack_wait redelivery_delay max_in_flight max_queue_length max_queue_bytes"],
  ["History", "history_age history_events history_bytes index_keys job_history"],
  ["Retries and dead letters", "redelivery_delay_max dead_letter_channel max_dead_letters max_dead_letter_bytes on_filter_error"],
  ["Order and fairness", "order_policy order_by_key exclusive_consumer fair_by_key max_in_flight_per_key priority"],
  ["Rates", "rate_limit rate_limit_period rate_limit_per_key max_running pacing_interval maximum_batch_size"],
  ["Duplicates and subjects", "dedup_window dedup_ids on_same_subject keep_last keep_last_age keep_last_bytes max_subjects"],
  ["Protection", "deletion_protection loss_protection allow_erasure"],
].map(([title, names]) => [title, names.split(" ")]);

/** `[title, rows]` for each group that has any of these properties. */
export function inGroups(properties) {
  const named = (name) => properties.filter(({ property }) => property === name);
  const grouped = GROUPS.map(([title, names]) => [title, names.flatMap(named)]);
  const others = properties.filter(({ property }) => !GROUPS.some(([, names]) => names.includes(property)));
  return [...grouped, ["Others", others]].filter(([, rows]) => rows.length > 0);
}
