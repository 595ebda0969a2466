//! Limits, defaults and tuning constants of the client, the protocol, the server and the command
//! line. Constants that concern a single module are private to it, and a node's configurable limits
//! are in its settings.
//!
//! The source groups the constants by whom they concern:
//!
//! - Every client: [`NAME_BYTES_MAX`], [`EVENT_BYTES_MAX`] and other sizes.
//! - Publishers: [`LANE_IN_FLIGHT_MAX`], [`LANE_IDLE_MS`], [`DEDUP_KEYS_CEILING`] and other lane
//!   limits.
//! - Consumers: [`CREDIT_EVENTS_MAX`], [`ACK_WAIT_MS`], [`NACK_DELAY_MS_MAX`] and other delivery
//!   limits.
//! - Administrators: capacities such as [`CHANNELS_MAX`], [`SESSIONS_MAX`] and [`BRIDGES_MAX`].
//! - The command line: [`READ_AHEAD_BYTES_MAX`] and [`EXEC_ENV_BYTES_MAX`], for example.
//! - Implementers of the protocol: [`FRAME_BYTES_MAX`] and other limits of frames and sessions.
//! - The server alone: the tuning of batching, dispatch, replication and storage.
//!
//! `BYTES` in a name means bytes, and `MS` milliseconds.

// Every client: names, events and tokens

/// The most members of its cluster whose addresses a client learns. It ignores further ones.
pub const LEARNED_ADDRESSES_MAX: usize = 32;
/// The longest name that a user may choose.
pub const NAME_BYTES_MAX: usize = 128;
/// The default limit on the size of an event's body.
pub const EVENT_BYTES_MAX: usize = 1 << 20;
/// The highest event size limit that a node can be configured with.
pub const EVENT_BYTES_CEILING: usize = 8 << 20;
/// The events of one transaction, and likewise its acknowledgements. More are refused.
pub const TRANSACTION_ITEMS_MAX: usize = 1000;
/// The bytes of one transaction, which travels in one frame. A larger one is refused.
pub const TRANSACTION_BYTES_MAX: usize = EVENT_BYTES_CEILING + 1024;
/// The largest header section of an event: names, variable header and fields.
pub const EVENT_HEADER_BYTES_MAX: usize = 64 << 10;
/// The longest domain or type of an event or a pattern. An event with a longer one is refused.
pub const TYPE_NAME_BYTES_MAX: usize = 256;
/// Labels per channel. More are refused with `bad_request`.
pub const LABELS_MAX: usize = 128;
/// The longest key of a label.
pub const LABEL_KEY_BYTES_MAX: usize = 512;
/// The keys and values of all labels of a channel together.
pub const LABEL_BYTES_MAX: usize = 32 << 10;
/// Quotas per cluster. One more is refused with `not_allowed`.
pub const QUOTAS_MAX: usize = 256;
/// The size of a file for `aqueduct apply`. A larger one is refused.
pub const DEFINITIONS_BYTES_MAX: usize = 16 << 20;
/// The tables in a file for `aqueduct apply`, with those in braces and in dotted keys. A file with more is refused.
pub const DEFINITIONS_TABLES_MAX: usize = 150_000;
/// The words, signs, spaces and line ends in a file for `aqueduct apply`. A quoted text or a comment counts as
/// one, and a file with more is refused.
pub const DEFINITIONS_TOKENS_MAX: usize = 2_000_000;
/// The values and patterns of all users, member clusters and quotas in a file for `aqueduct apply`. A file with more
/// is refused.
pub const DEFINITIONS_PATTERNS_MAX: usize = 400_000;
/// The size of a node's file of settings. A larger one is refused.
pub const SETTINGS_BYTES_MAX: usize = 64 << 10;
/// The message of an error. A longer one is cut. It has room for the longest filter, and for a list of faults.
pub const MESSAGE_BYTES_MAX: usize = 16 << 10;
/// Schedules per cluster. One more is refused with `not_allowed`.
pub const SCHEDULES_MAX: usize = 10_000;
/// The events of all schedules together, which every snapshot holds. More is refused with `not_allowed`.
pub const SCHEDULES_BYTES_MAX: usize = 16 << 20;
/// The event of one schedule. A larger one is refused with `event_too_large`.
pub const SCHEDULE_EVENT_BYTES_MAX: usize = 16 << 10;
/// The longest expression of a schedule.
pub const SCHEDULE_EXPRESSION_BYTES_MAX: usize = 512;
/// The shortest deadline of a schedule. Schedules fire once a second, so a shorter one could miss every time.
pub const SCHEDULE_DEADLINE_MS_MIN: u64 = 1000;
/// The longest deadline of a schedule. That is 366 days.
pub const SCHEDULE_DEADLINE_MS_MAX: u64 = 366 * 86_400_000;
/// The times of a cron expression that one outage counts as missed. An interval counts all.
pub const SCHEDULE_MISSED_MAX: u64 = 100_000;
/// Access keys per user. One more is refused with `not_allowed`.
pub const ACCESS_KEYS_PER_USER_MAX: usize = 8;
/// The shortest lifetime of a token or an access key that expires. A shorter one is refused with `bad_request`.
pub const TOKEN_LIFETIME_MS_MIN: u64 = 1000;
/// The longest such lifetime: 3,650 days. A longer one is refused with `bad_request`.
pub const TOKEN_LIFETIME_MS_MAX: u64 = 3650 * 24 * 3_600_000;
/// The longest token of a node, a user or a member cluster. A longer one is refused.
pub const TOKEN_BYTES_MAX: usize = 256;
/// The longest JWT, and so the longest token in a handshake. A longer one is refused.
pub const JWT_BYTES_MAX: usize = 16 << 10;
/// The longest issuer, subject or name that logs and listings show for a JWT. A longer one is cut.
pub const IDENTITY_TEXT_BYTES_MAX: usize = 512;
/// The longest name that a client or node may give itself in a handshake. It appears only in logs.
pub const PEER_NAME_BYTES_MAX: usize = 128;

// Publishers

/// Unanswered events per lane. The client waits at the limit, and the server refuses a frame beyond
/// it with `overloaded`. The cluster remembers at least this many results per lane.
pub const LANE_IN_FLIGHT_MAX: usize = 8192;
/// Skipped ranges remembered per lane. A repeat of an event in an older range counts as accepted.
pub const LANE_SKIPS_MAX: usize = LANE_IN_FLIGHT_MAX;
/// Runs of a lane's latest events whose channel sequences are remembered. A repeat of an older
/// event is still detected, but is answered without its channel sequence.
pub const LANE_RUNS_MAX: usize = 256;
/// An unused lane expires after this time. The expiry is replicated.
pub const LANE_IDLE_MS: u64 = 24 * 3600 * 1000;
/// At [`LANES_MAX`], unnamed lanes that have been unused for this time are evicted to make room.
pub const LANE_SPARE_MS: u64 = 3600 * 1000;
/// The `dedup_ids` of `@system`, and its default until the upgrade from 0.6.0 is finished.
pub const DEDUP_KEYS_MAX: usize = 10_000;
/// The default and highest `dedup_ids`: dedup keys remembered per channel. Beyond it the oldest are
/// forgotten, even within `dedup_window`, and a later repeat of one is a new event.
pub const DEDUP_KEYS_CEILING: usize = 1_000_000;

// Consumers

/// The largest credit in events that a consumer may request.
pub const CREDIT_EVENTS_MAX: u32 = 65_536;
/// The largest credit in bytes that a consumer may request.
pub const CREDIT_BYTES_MAX: u64 = 64 << 20;
/// Type patterns per proxy, admin or plain subscriber. A change that exceeds it is refused.
pub const PATTERNS_MAX: usize = 256;
/// The length of a filter expression, in bytes. A longer one is refused.
pub const FILTER_BYTES_MAX: usize = 8192;
/// The newest events in which the names of a proxy's new filter are looked for. It is refused if none has one of them.
pub const FILTER_NAME_EVENTS_MAX: u64 = 10_000;
/// A proxy is `failing` once its filter has judged this many events, and none had a name that it needs.
pub const FILTER_NAME_EVENTS_MIN: u64 = 100;
/// How far in the future a new consumer's start time may be. The consumer waits for a nearer time;
/// a later one is refused.
pub const START_AHEAD_MS_MAX: u64 = 5_000;
/// The default lease of a delivery. An event that is not settled in this time is redelivered.
pub const ACK_WAIT_MS: u64 = 30_000;
/// The longest lease that a pull or a touch may ask for: 12 hours. A longer one is refused.
pub const LEASE_MS_MAX: u64 = 43_200_000;
/// How long a worker has under a new leader to claim or renew its leases, and a push consumer after it
/// has lost its relay.
/// A lease of less than two seconds shortens it, to that lease plus three seconds.
pub const CLAIM_WAIT_MS: u64 = 5_000;
/// The default limit on unsettled deliveries per proxy.
pub const PROXY_IN_FLIGHT: u32 = 32_768;
/// Under that default, the limit on those deliveries together with the events that wait for a retry.
pub const PROXY_IN_FLIGHT_AND_RETRYING: u32 = 262_144;
/// The longest delay that a nack or a snooze may request: 7 days.
pub const NACK_DELAY_MS_MAX: u64 = 604_800_000;
/// The longest wait of one pull request. The client repeats the request to wait longer.
pub const PULL_WAIT_MS_MAX: u64 = 60_000;
/// The longest wait of one admin request for a subject. The client repeats the request to wait longer.
pub const SUBJECT_WAIT_MS_MAX: u64 = 5_000;
/// Requests that wait for a job or a subject, per node. One more is refused with `overloaded`.
pub const WAITS_MAX: usize = 65_536;
/// Waiting pull requests per consumer. One more is refused with `overloaded`.
pub const PULLS_PER_CONSUMER_MAX: usize = 64;
/// The private proxy of an unnamed consumer is deleted after its client has been gone for this
/// time.
pub const OWN_PROXY_IDLE_MS: u64 = 300_000;
/// How long a new leader waits for the holder of an exclusive proxy, counted from when a standby
/// attaches. A holder without leases or demand may also be silent for this long.
pub const HOLDER_RETURN_MS: u64 = 2_000;
/// Keys with waiting events among which a proxy with `fair_by_key` chooses. At the limit it reads
/// no further ahead, until the events of some key are delivered.
pub const WAITING_FOR_KEYS_MAX: usize = 262_144;
/// The shortest time between two deliveries of a key that `rate_limit_per_key` can ask for.
pub const KEY_INTERVAL_MS_MIN: u64 = 10;
/// The longest time between two deliveries of a key that `rate_limit_per_key` can ask for.
pub const KEY_INTERVAL_MS_MAX: u64 = 60_000;
/// Keys that a proxy with `rate_limit_per_key` serves within one interval. At the limit it delivers
/// nothing until the interval of some key has passed.
pub const RESTING_KEYS_MAX: usize = 262_144;
/// A plain subscriber that reconnects is sent the delayed events whose start time passed at most
/// this long ago, and those among the last [`HISTORY_EVENTS`].
pub const RESUME_STARTS_MS: u64 = 60_000;
/// The leader truncates a consumer's reason for terminating an event to this length. See also
/// [`DEAD_LETTER_REASON_BYTES_MAX`].
pub const REASON_BYTES_MAX: usize = 512;

// Administrators: the capacity of clusters and channels

/// Channels per cluster. One more is refused with `too_many_channels`.
pub const CHANNELS_MAX: usize = 10_000;
/// Lanes per cluster, of which the last tenth is for users that have few. One more is refused with
/// `too_many_lanes`, unless idle lanes can be evicted: see [`LANE_SPARE_MS`].
pub const LANES_MAX: usize = 100_000;
/// Durable proxies per channel. One more is refused with `too_many_proxies`.
pub const PROXIES_PER_CHANNEL_MAX: usize = 1_000;
/// Consumer admins per channel, including the default admin but not the one that each member
/// cluster has. One more is refused with `too_many_admins`.
pub const ADMINS_PER_CHANNEL_MAX: usize = 100;
/// Distinct types among a channel's retained events, not counting untyped events. The default history is
/// trimmed to admit another type. If a limit of the history or `loss_protection` is set, or if all types have
/// pending events, the publish is refused with the retryable `too_many_types`. Dead letters are never refused.
pub const TYPES_PER_CHANNEL_MAX: usize = 10_000;
/// The default history of a channel: events retained after all proxies have settled them.
pub const HISTORY_EVENTS: u64 = 10_000;
/// The default history of a channel in bytes. The stricter of the two limits applies.
pub const HISTORY_BYTES: u64 = 16 << 20;
/// How long events wait for a channel's first proxy. After that they are only history.
pub const FIRST_PROXY_WAIT_MS: u64 = 7 * 24 * 3_600_000;
/// How many later events a history keeps for the sake of waiting events that the first proxies passed over.
#[doc(hidden)]
pub const PASSED_OVER_LATER_EVENTS: u64 = 1_000_000;
/// The same in bytes.
#[doc(hidden)]
pub const PASSED_OVER_LATER_BYTES: u64 = 1 << 30;
/// Default of the setting `event_records_max`. Beyond it, the records of the oldest events leave memory.
#[doc(hidden)]
pub const EVENT_RECORDS_MAX: u64 = 1_000_000;
/// The events whose records leave memory and return together, as a page.
#[doc(hidden)]
pub const PAGE_EVENTS: u64 = 16_384;
/// Events of a channel that the leader's index of keys may lack. Beyond it, reading a key and publishing with an
/// expected version wait for two seconds, and are then refused with `overloaded`.
pub const UNINDEXED_EVENTS_MAX: u64 = 65_536;
/// The most pages that are in memory for readers. Beyond it, readers take turns.
#[doc(hidden)]
pub const LOADED_PAGES_MAX: usize = 32;
/// The default limit on a channel's pending bytes. Beyond it publishes are refused with
/// `channel_full`.
pub const CHANNEL_BYTES_MAX: u64 = 4 << 30;
/// The limit on a best-effort channel's pending bytes, and on its history, whatever its QoS says.
/// Beyond it publishes are refused with `channel_full`.
pub const BEST_EFFORT_BYTES_MAX: u64 = 64 << 20;
/// The limit on a best-effort channel's pending events, since small events take more memory than
/// their size. Beyond it publishes are refused with `channel_full`.
pub const BEST_EFFORT_EVENTS_MAX: u64 = 262_144;
/// Memory for the payloads of all best-effort channels. Beyond it publishes are refused with
/// `overloaded`.
pub const BEST_EFFORT_MEMORY_BYTES: u64 = 512 << 20;
/// Appended to a channel's name to name its dead-letter channel.
pub const DEAD_LETTER_SUFFIX: &str = ".dead";
/// Appended to a channel's name to name the channel with the attempts of its jobs.
#[doc(hidden)]
pub const ATTEMPTS_SUFFIX: &str = ".attempts";
/// The attempts of one job that `job_history` keeps. Of the later ones, it keeps only the last.
pub const JOB_HISTORY_ATTEMPTS_MAX: u32 = 100;
/// The size of the attempts that `job_history` keeps for one channel. Beyond it, the oldest go.
pub const JOB_HISTORY_BYTES_MAX: u64 = 1 << 30;
/// The leader's memory for attempts that `job_history` has yet to store. Beyond it, attempts are not recorded, and
/// a metric counts them.
pub const JOB_HISTORY_BUFFER_BYTES: usize = 4 << 20;
/// Jobs that one request lists, retries or gives up. A longer page is cut, and a larger change refused.
pub const JOBS_PER_REQUEST_MAX: u64 = 1_000;
/// The largest value of the QoS property `max_dead_letters`.
pub const DEAD_LETTERS_CEILING: u64 = 1_000_000;
/// The default of `max_dead_letters`: the dead letters that a channel keeps. One more takes the place of a
/// letter that the proxies of the dead-letter channel have acknowledged. Without one, its job stays pending.
pub const DEAD_LETTERS_MAX: u64 = 100_000;
/// The same limit as [`DEAD_LETTERS_MAX`], in bytes. The stricter of the two applies.
pub const DEAD_LETTER_BYTES_MAX: u64 = 1 << 30;
/// The longest reason stored with a dead letter. A longer one is cut, and ends in `…`.
pub const DEAD_LETTER_REASON_BYTES_MAX: usize = 256;
/// Dead letters that one command may name, counting each range in full. Callers split larger
/// requests.
pub const DEAD_LETTERS_PER_COMMAND_MAX: u64 = 1_000;
/// Client connections per node. One more is refused with `overloaded` and closed.
pub const SESSIONS_MAX: usize = 4096;
/// The memory for the requests that a node is receiving or answering, on all ports. It is a quarter of
/// `memory_bytes_max`, and at most this. Beyond it requests are refused with `overloaded`, or their connections
/// are closed.
pub const REQUESTS_BYTES_MAX: usize = 1 << 30;
/// The least memory that a node has for requests. The largest publish request fits into it.
pub const REQUESTS_BYTES_MIN: usize = 64 << 20;
/// Admin requests of one user that other nodes have forwarded and the leader is executing. Further
/// ones are refused with `overloaded`.
pub const FORWARDED_PER_USER_MAX: usize = 64;
/// Unknown tokens that a node has the leader verify at a time. Further ones are refused with
/// `overloaded`.
pub const VERIFICATIONS_MAX: usize = 64;
/// The people and services with JWTs whom a node serves at a time. A further one is refused with
/// `overloaded`.
pub const IDENTITIES_MAX: usize = 65_536;
/// Refusals that a node logs in a second. Further ones are only counted.
pub const REFUSALS_LOGGED_MAX: u64 = 10;
/// Changes of one user that a node logs in a second, after 50,000 at once. Further ones are only counted.
pub const CHANGES_LOGGED_MAX: u64 = 200;
/// Connections to the health and metrics port. Further ones wait to be accepted.
pub const HTTP_CONNECTIONS_MAX: usize = 64;
/// Concurrent backups per node, each of which pins a snapshot. One more is refused with
/// `overloaded`.
pub const BACKUPS_MAX: usize = 4;
/// A backup is abandoned after this time without a request.
pub const BACKUP_IDLE_MS: u64 = 60_000;
/// Archives whose lag a cluster watches. A further one is written, but not watched.
pub const ARCHIVES_MAX: usize = 8;
/// Bytes of an archive's URL.
pub const ARCHIVE_URL_BYTES_MAX: usize = 1024;
/// The nodes keep the log for an archive that is up to this far behind. After that, the archive has a gap.
pub const ARCHIVE_LOG_KEPT_MS: u64 = 900_000;
/// The most log that a node keeps for an archive. It also keeps no more than it has free disk space.
pub const ARCHIVE_LOG_KEPT_BYTES: u64 = 1 << 30;
/// The largest ballast that a node can be configured with.
pub const BALLAST_BYTES_MAX: u64 = 1 << 30;
/// The free space that a node needs to open its data directory: enough for a new log database and
/// some small files. The disk monitor reserves the same amount for the log.
pub const ROOM_TO_OPEN_BYTES: u64 = 32 << 20;

// Administrators: bridges and member clusters

/// Bridges per cluster, each of which holds at least two connections. One more is refused with
/// `too_many_bridges`.
pub const BRIDGES_MAX: usize = 100;
/// Legs per bridge. A definition with more is refused as malformed.
pub const BRIDGE_LEGS_MAX: usize = 64;
/// The longest name of a bridge or member cluster. Proxy and lane names are derived from it.
pub const BRIDGE_NAME_BYTES_MAX: usize = 64;
/// Clusters that an event may pass through. A bridge does not forward it further, and reports that.
pub const HOPS_MAX: usize = 8;
/// How long a bridge may be disconnected before its standby carries its exports.
pub const STANDBY_AFTER_MS: u64 = 5_000;
/// Member clusters per cluster; one more is refused. Also the number of other clusters whose
/// reports are kept; the oldest report is forgotten.
pub const MEMBER_CLUSTERS_MAX: usize = 256;
/// The largest status report of another cluster, as JSON. A larger one is refused.
pub const CLUSTER_REPORT_BYTES_MAX: usize = 64 << 10;
/// Another cluster's report is written to the log when it changes, and otherwise at this interval.
pub const CLUSTER_REPORT_EVERY_MS: u64 = 60_000;
/// Remote proxies for which a channel remembers the events it accepted. Beyond it the least
/// recently used is forgotten, and its repeats above its floor count as new events.
pub const REMOTE_PROXIES_MAX: usize = 1_000;
/// Runs of sequences that a channel remembers per origin, whichever path the events took. Beyond it
/// the older half is forgotten, and such an event counts as new if it arrives by another path.
pub const ORIGIN_RUNS_MAX: usize = 4_096;
/// Deleted remote proxies that an import remembers. Events from an older one are imported again if
/// the peer still retains them and none of the later proxies delivered anything.
pub const FORMER_PROXIES_MAX: usize = 16;
/// An import that has lost its proxy restarts this long before its own start time. If the peer's
/// clock is further behind, the import may miss the first events.
pub const PEER_SKEW_MS: u64 = 60_000;

// The command line

/// The JSON text of a CloudEvent may be this many times the event size limit, because an escape
/// such as `\u0041` takes six bytes for one. Longer text is refused without being read further.
pub const CLOUD_EVENT_TEXT_FACTOR: usize = 6;
/// Bytes of events that `pub` and `serve` read ahead of their lane. Beyond it reading waits.
pub const READ_AHEAD_BYTES_MAX: usize = EVENT_BYTES_CEILING;
/// How many of a channel's latest events `serve` reads to verify where it resumes.
pub const RESUME_CHECK_EVENTS_MAX: u64 = HISTORY_EVENTS;
/// The time limit for that check. `serve` refuses to resume if it finds no event of its lane.
pub const RESUME_CHECK_MS: u64 = 10_000;
/// Bytes of environment variables that `--exec` derives from an event, well below system limits.
/// Further attributes are omitted with a warning.
pub const EXEC_ENV_BYTES_MAX: usize = 96 << 10;

// Implementers of the protocol: frames and sessions

/// The largest frame body during the handshake. A larger one closes the connection.
pub const HANDSHAKE_BYTES_MAX: usize = 20 << 10;
/// The largest frame body on a client connection: the largest event plus overhead. A larger
/// announced length closes the connection before the body is read.
pub const FRAME_BYTES_MAX: usize = EVENT_BYTES_CEILING + (64 << 10);
/// Events per publish or deliver frame. The sender splits larger batches.
pub const FRAME_EVENTS_MAX: usize = 4096;
/// Bytes of events at which a sender stops adding to a frame.
pub const FRAME_BYTES_TARGET: usize = 256 << 10;
/// The largest message, excluding event data. It bounds what decoding can allocate. The sender
/// splits a larger settlement; a larger message is refused as malformed.
pub const MESSAGE_HEAD_BYTES_MAX: usize = 256 << 10;
/// Events per settlement, counting each range in full. The sender splits larger ones.
pub const SETTLE_EVENTS_MAX: u64 = 262_144;
/// Open lanes per session. One more is refused with `too_many_lanes`.
pub const LANES_PER_SESSION_MAX: usize = 4096;
/// Attached consumers per session.
pub const CONSUMERS_PER_SESSION_MAX: usize = 1024;
/// Bytes of unanswered publishes per session. Beyond it the server stops reading from the client.
pub const SESSION_PUBLISH_BYTES_MAX: usize = 16 << 20;
/// Frames queued for one client. A client that does not read gets no further deliveries, and at
/// half this number the server stops reading from it.
pub const SESSION_FRAMES_MAX: usize = 256;
/// A connection is closed when its peer accepts no data for this time, whether it is a stalled
/// client or a host that has disappeared. Deliveries on that connection are held up until then. The
/// time is shorter than the default lease, so that the two waits do not add up, and longer than
/// network rerouting takes. A client that was only slow reconnects and resumes.
pub const SESSION_STALL_MS: u64 = 15_000;
/// The time allowed for writing the final messages to a client.
pub const SESSION_FAREWELL_MS: u64 = 1_000;
/// The interval of heartbeats to a client whose events are slow to read.
pub const SIGN_OF_LIFE_MS: u64 = 250;
/// The bandwidth that timeouts assume for the slowest link, to a client or between nodes: 1 Mbit/s.
pub const SLOWEST_BYTES_PER_S: usize = 128 << 10;
/// Timeouts allow no transfer time for messages up to this size.
pub const SMALL_MESSAGE_BYTES: usize = 64 << 10;
/// Concurrent requests per admin connection. Further ones wait.
pub const ADMIN_REQUESTS_MAX: usize = 32;
/// Changes that `apply` makes in one step. It splits a larger plan between channels.
pub const ATOMIC_CHANGES_MAX: usize = 4096;
/// Bytes of those changes.
pub const ATOMIC_CHANGE_BYTES_MAX: usize = 4 << 20;
/// The largest admin message. A larger request closes the connection. A larger answer is sent in
/// pages, or refused if the client does not accept pages.
pub const ADMIN_BYTES_MAX: usize = 32 << 20;
/// The size of one page of an admin answer.
pub const ADMIN_PAGE_BYTES: usize = 1 << 20;
/// The largest paged answer; a larger one is refused. It exceeds the status of a cluster with the
/// most channels and proxies and the longest names.
pub const ADMIN_PAGED_BYTES_MAX: u64 = 16 << 30;
/// An admin or HTTP connection is closed when its client has taken nothing of an answer for this long.
pub const ANSWER_STALL_MS: u64 = 60_000;
/// The longest deadline of an admin request. A longer one is reduced to this.
pub const ADMIN_DEADLINE_MS_MAX: u64 = 24 * 3600 * 1000;
/// The size of the pieces in which a backup's files are transferred.
pub const BACKUP_PIECE_BYTES: usize = 1 << 20;

// The server: intake and the replicated state

/// Bytes of commands per log entry. A single command may exceed it.
pub const BATCH_BYTES_TARGET: usize = 512 << 10;
/// Commands per log entry.
pub const BATCH_COMMANDS_MAX: usize = 4096;
/// Log entries proposed but not yet applied. At the limit, commands accumulate in the next entry.
pub const ENTRIES_IN_FLIGHT_MAX: usize = 4;
/// Bytes of commands waiting for a log entry. Beyond it commands are refused with the retryable
/// `overloaded`.
pub const INTAKE_BYTES_MAX: usize = 64 << 20;
/// Bytes that one source may add to the log per scheduling turn.
pub const INTAKE_QUANTUM_BYTES: usize = 16 << 10;
/// The overhead charged for each waiting command.
pub const INTAKE_ITEM_BYTES: usize = 64;
/// Lanes whose scheduling waits are reported. Beyond it the oldest are forgotten.
pub const INTAKE_LANES_TOLD_MAX: usize = 4_096;
/// No supplier is polled while more than this many bytes wait for a log entry.
pub const POLL_WAITING_BYTES_MAX: usize = 2 * BATCH_BYTES_TARGET;
/// A supplier that cannot be polled now is checked again after this time.
pub const POLL_RETRY_MS: u64 = 20;
/// Delivery attempts that one command may count, and delays that it may name.
pub const ATTEMPTS_PER_COMMAND_MAX: u64 = 65_536;
/// The most attempts recorded for a terminated event whose attempts were not counted before,
/// because its proxy has no `max_deliveries`.
pub const ATTEMPTS_TOLD_MAX: u32 = 100;
/// The most idle lanes evicted at once when the cluster reaches [`LANES_MAX`].
pub const LANES_THINNED: usize = LANES_MAX / 100;
/// The interval at which the leader checks for idle lanes.
pub const LANE_SWEEP_MS: u64 = 60_000;
/// Lanes expired per command. The rest wait for the next sweep.
pub const LANE_SWEEP_MAX: usize = 1_000;
/// The interval at which the leader checks for history beyond `history_age`. An idle channel may
/// keep it this much longer.
pub const CHANNEL_SWEEP_MS: u64 = 5_000;
/// Channels trimmed per command. The rest wait for the next sweep.
pub const CHANNEL_SWEEP_MAX: usize = 1_000;
/// Proxies marked active, or deleted as inactive, per command. The rest wait for the next sweep.
pub const PROXY_SWEEP_MAX: usize = 1_000;
/// The approximate memory overhead in bytes of one best-effort payload.
pub const BEST_EFFORT_EVENT_OVERHEAD: u64 = 160;

// The server: dispatch and delivery

/// Session requests queued for the delivery task. Beyond it sessions wait.
pub const DELIVERY_REQUESTS_MAX: usize = 4096;
/// Deliveries per dispatch round. The rest follow in the next round.
pub const DISPATCH_EVENTS_MAX: usize = 16_384;
/// Deliveries per scheduling turn of one proxy or plain subscriber.
pub const DISPATCH_TURN_EVENTS: usize = 1024;
/// Uncommitted settlement ranges per proxy. Beyond it the proxy delivers nothing new until some are
/// confirmed. After a refused proposal, this many ranges plus one per event that the proxy may have
/// in flight are kept for a retry; further settlements are refused with `overloaded`.
pub const SETTLING_RANGES_MAX: usize = 4096;
/// The higher limit on uncommitted ranges for a proxy that settles nothing by itself. In priority
/// or deadline order each event is a range, and this many last through a commit of 100 ms.
pub const UNCONFIRMED_RANGES_MAX: usize = 65_536;
/// The first delay before a refused settlement is proposed again. Each further refusal doubles it.
pub const VERDICT_PAUSE_MS: u64 = 10;
/// The longest delay before a refused settlement is proposed again.
pub const VERDICT_PAUSE_MS_MAX: u64 = 500;
/// Events that a proxy filters out are settled in a batch, at most this long after acceptance.
pub const FILTER_PAUSE_MS: u64 = 250;
/// Filtered events are settled early when this many ranges have accumulated.
pub const FILTER_RANGES_MAX: usize = 1024;
/// Ranges of events that did not pass a filter and are not yet settled or skipped. Beyond it the
/// filter evaluates no more events.
pub const FILTER_RESULTS_MAX: usize = 8192;
/// Events that the leader reads and evaluates in one filter job.
pub const FILTER_JOB_EVENTS_MAX: usize = 4096;
/// In the default order, a delivery waits until a filter has evaluated so many more events, or all.
pub const FILTER_LOOK_AHEAD: u64 = 16_384;
/// A filter job takes no more events once it has this many bytes.
pub const FILTER_JOB_BYTES: usize = 4 << 20;
/// Filter jobs that run at a time for new events, and as many for backlogs. Further channels wait.
pub const FILTER_JOBS_MAX: usize = 4;
/// How long a pull may outlast its own wait while a filter evaluates the events before it.
pub const FILTER_PULL_WAIT_MS: u64 = 2_000;
/// How long the delivery of a damaged event waits for a member to send it, holding up later deliveries
/// to the same client.
pub const REPAIR_WAIT_MS: u64 = 2_000;
/// An event whose payload cannot be read is retried after this time.
pub const UNREADABLE_RETRY_MS: u64 = 5_000;

// The server: replication, snapshots and repair

/// The largest frame body between nodes: the largest log entry, or several small ones.
pub const PEER_FRAME_BYTES_MAX: usize = FRAME_BYTES_MAX + (8 << 20);
/// One node's share of [`SLOWEST_BYTES_PER_S`], allowing for other nodes and packet headers.
pub const SLOWEST_SHARE_BYTES_PER_S: usize = SLOWEST_BYTES_PER_S / 5;
/// Events of a snapshot that its receiver requests at once.
pub const SNAPSHOT_KEYS_MAX: u32 = 4096;
/// The size of one piece of a snapshot. The receiver stores it before requesting the next.
pub const SNAPSHOT_PIECE_BYTES: usize = 256 << 10;
/// The size to which pieces of events grow for a receiver that is slow to answer.
pub const SNAPSHOT_PIECE_BYTES_MAX: usize = 4 << 20;
/// The default rate limit for sending a snapshot, chosen to leave publishers mostly unaffected.
pub const SNAPSHOT_BYTES_PER_S: u64 = 32 << 20;
/// The free space required to receive a snapshot's events or to rewrite segments, which leaves some
/// for the log. The sender of a refused snapshot retries.
pub const SNAPSHOT_FREE_BYTES_MIN: u64 = 2 * SEGMENT_BYTES_TARGET as u64;
/// How much log the leader keeps for a follower, as a multiple of the growth that triggers a
/// snapshot. It covers the entries after a snapshot that is being sent. A follower that is further
/// behind gets another snapshot, of which it lacks only the new part, so that a slow follower
/// cannot fill the leader's disk.
pub const SENDING_LOGS_MAX: u64 = 16;
/// Damaged events that a node may request from another at once. Larger requests are refused.
pub const FETCH_KEYS_MAX: usize = 1024;
/// Bytes at which the answer to a repair request ends, after at least one event. The requester asks
/// again for the rest.
pub const FETCH_BYTES_MAX: usize = 4 << 20;
/// A failed repair of a file is retried after this time.
pub const REPAIR_RETRY_MS: u64 = 5_000;
/// The default read rate of the background scrub.
pub const SCRUB_BYTES_PER_S: u64 = 1 << 20;
/// The pause between two passes of the scrub.
pub const SCRUB_PAUSE_MS: u64 = 3_600_000;

// The server: storage

/// Bytes of the newest log entries kept in memory. Older ones are read from disk.
pub const LOG_TAIL_BYTES: usize = 8 << 20;
/// The factor by which a leader may exceed [`LOG_TAIL_BYTES`] for a lagging follower. A follower
/// that is further behind is served from disk, which under full load is slower than the log grows.
pub const LOG_TAIL_STRETCH: usize = 8;
/// The largest body of a packed log record. Seventeen records must stay below a quarter of a sled
/// segment (8 MiB), or sled moves them to files that it never syncs.
pub const LOG_RECORD_BYTES_MAX: usize = 96 << 10;
/// Bytes after which the log continues in a new database. A database's data stays in memory until
/// it is closed, because sled evicts from 256 shards and few of them ever hold more than one page.
/// Slightly less than one sled segment (8 MiB), so that a database needs only one.
pub const LOG_DATABASE_BYTES: u64 = (8 << 20) - (128 << 10);
/// The largest payload of a register (vote, marks, identity).
pub const REGISTER_BYTES_MAX: usize = 4 << 10;
/// Bytes of events that are sorted and written as one segment of the event store.
pub const SEGMENT_BYTES_TARGET: usize = 8 << 20;
/// Once the event store is this large, new segments are dropped from the kernel's page cache.
pub const SEGMENTS_CACHED_BYTES: u64 = 128 << 20;
/// Bytes of events per block of a segment. A larger event gets a block of its own.
pub const BLOCK_BYTES_MAX: usize = 16 << 10;
/// The largest read that combines adjacent blocks of a segment.
pub const BLOCKS_READ_BYTES: usize = 256 << 10;
/// Bytes of log entries evicted from the payload cache at once. Their pending events are written to
/// spill segments, where they are quick to read.
pub const EVICTION_BYTES: usize = 4 << 20;
/// Bytes in spill segments that no snapshot has adopted yet. Beyond it evicted events are read from
/// the log.
pub const SPILL_BYTES_MAX: u64 = 256 << 20;

/// The most bytes of a failure's stack trace. A longer one is cut.
pub const STACK_TRACE_BYTES_MAX: usize = 4096;
