//! `sub`, `pull`, `ack`, `nack` and `touch`: the consumer's side.

use std::io::Write;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};

use super::args::{Common, Format, Nack, Pull, PullAck, SubAck, Subscribe, Token};
use super::connect;
use super::exit::{Exit, Failure};
use super::interrupt::Interrupts;
use super::output;
use super::proxies::state;
use super::publish::body_base64;
use crate::client::{self, AdminError, Client, Delivery, Settlements, SubscribeOptions, Verdict};
use crate::types::{
    self, CloudDefaults, Code, EventBytes, EventQos, Name, Rejection, Route, Seq, Start, limits,
};
use crate::wire::LEASES_SINCE;

/// Without --idle-exit: as good as for ever.
const NO_IDLE_EXIT: Duration = Duration::from_secs(u32::MAX as u64);

/// Events shown before they are acknowledged: whoever reads them may be slow, and their leases run.
const SHOWN_AT_ONCE: usize = 64;

/// How long a goodbye may take.
const GOODBYE_MAX: Duration = Duration::from_secs(1);

/// Whether a consumer is a new one is worth this much waiting.
const LOOK_MAX: Duration = Duration::from_secs(1);

/// Receives until told to stop, by count, silence or a signal.
pub async fn subscribe(common: &Common, flags: &Subscribe) -> Result<Exit, Failure> {
    let mut options = SubscribeOptions {
        name: flags.name.clone(),
        from: flags.from.unwrap_or(Start::New),
        admin: flags.settings.admin.clone(),
        qos: connect::qos(&flags.settings)?,
        types: flags.types.iter().cloned().collect(),
        ..SubscribeOptions::default()
    };
    // No more than asked for is taken from others who share the consumer.
    let wanted = flags.max.and_then(|max| u32::try_from(max).ok()).unwrap_or(u32::MAX);
    options.credit_events = flags.prefetch.min(wanted.max(1));
    let idle = match flags.idle_exit {
        Some(value) => connect::seconds("--idle-exit", value)?,
        None => NO_IDLE_EXIT,
    };
    let client = connect::client(common).await?;
    connect::mind_losses(&client);
    let mut connection = client.observe();
    let news = Newcomer::look(common, &flags.channel, &options, flags.from).await;
    let mut subscriber = client.subscribe(flags.channel.clone(), options).await?;
    news.tell(&flags.channel, subscriber.settler().is_best_effort());
    let mut interrupts = Interrupts::catch()?;
    let mut left = flags.max.unwrap_or(u64::MAX);
    while left > 0 {
        let batch = tokio::select! { biased;
            () = interrupts.any() => break,
            // Nothing can come without a connection: what that took is no silence.
            Some(_) = connection.recv() => continue,
            batch = tokio::time::timeout(idle, subscriber.next_sequence(SHOWN_AT_ONCE)) => batch,
        };
        for missed in subscriber.missed() {
            eprintln!(
                "warning: events {} to {} are gone: not retained any more",
                missed.first, missed.last
            );
        }
        let Ok(batch) = batch else {
            if is_served(common, &flags.channel, &client).await? {
                break;
            }
            continue;
        };
        let mut batch = batch?;
        // What is beyond the count asked for is not taken: it goes to somebody else.
        batch.truncate(left.min(batch.len() as u64) as usize);
        left -= batch.len() as u64;
        // What could not be shown is not acknowledged: it comes again.
        let form = Form::of(common.output, flags.cloud_events);
        print(form, &flags.channel, &batch, |_| None)?;
        let seqs: Vec<Seq> = batch.iter().map(|d| d.seq).collect();
        match flags.ack {
            SubAck::Auto => subscriber.ack(&seqs).await?,
            SubAck::Nack => subscriber.nack(&seqs, Duration::ZERO).await?,
            SubAck::None => {}
        }
    }
    let exit = confirmed(common, subscriber.flush()).await;
    let own = subscriber.settler().own_proxy();
    // A cluster that is away sees the end of the connection, later.
    let _ = tokio::time::timeout(GOODBYE_MAX, subscriber.leave()).await;
    if let (Some(own), Ok(admin)) = (own, connect::admin(common)) {
        // Else it expires.
        let _ = tokio::time::timeout(GOODBYE_MAX, admin.remove_proxy(&flags.channel, &own)).await;
    }
    exit
}

/// Whether the client is connected to the leader, so that silence means that there is nothing. Without a
/// leader an answer takes until there is one, or fails.
async fn is_served(common: &Common, channel: &Name, client: &Client) -> Result<bool, Failure> {
    let leader = match connect::admin(common)?.channel(channel).await {
        Ok(answer) => answer.answered_by,
        // Whoever may not ask, or asks for what is gone, is served all the same.
        Err(AdminError::Refused(rejection)) if !rejection.code.retryable() => return Ok(true),
        Err(error) => return Err(error.into()),
    };
    Ok(client.server().is_some_and(|server| server.node == leader))
}

/// Fetches once.
pub async fn pull(common: &Common, flags: &Pull) -> Result<Exit, Failure> {
    let options = SubscribeOptions {
        name: Some(flags.name.clone()),
        from: flags.from.unwrap_or(Start::All),
        admin: flags.settings.admin.clone(),
        qos: connect::qos(&flags.settings)?,
        types: flags.types.iter().cloned().collect(),
        ..SubscribeOptions::default()
    };
    let wait = connect::seconds("--wait", flags.wait)?;
    if flags.cloud_events && flags.ack == PullAck::Manual {
        let message = "--cloud-events has no place for the tokens of --ack manual";
        return Err(Failure::usage(message).hint("leave one of them out"));
    }
    let form = Form::of(common.output, flags.cloud_events);
    let client = connect::client(common).await?;
    let news = Newcomer::look(common, &flags.channel, &options, flags.from).await;
    let mut puller = client.puller(flags.channel.clone(), options).await?;
    news.tell(&flags.channel, puller.settler().is_best_effort());
    let batch = puller.fetch(flags.batch, wait).await?;
    let settler = puller.settler();
    // To people a token is of use only as long as nothing is settled with it.
    let shows_token = flags.ack == PullAck::Manual || !matches!(form, Form::People);
    let token = |d: &Delivery| settler.token(d).filter(|_| shows_token).map(|t| t.to_string());
    print(form, &flags.channel, &batch, token)?;
    if batch.is_empty() {
        say_why_nothing(common, &flags.channel, &flags.name).await;
    }
    if flags.ack == PullAck::Auto {
        puller.ack(&batch.iter().map(|d| d.seq).collect::<Vec<_>>()).await?;
    }
    confirmed(common, puller.flush()).await
}

/// Says why a consumer got nothing, as far as the cluster knows at once.
async fn say_why_nothing(common: &Common, channel: &Name, name: &Name) {
    let Ok(admin) = connect::admin(common) else { return };
    let Ok(Ok(answer)) = tokio::time::timeout(LOOK_MAX, admin.channel(channel)).await else {
        return;
    };
    let channel = answer.value;
    let proxy = channel.proxies.iter().find(|proxy| proxy.name == *name);
    let rests = proxy.map(|proxy| state(&channel, proxy)).filter(|state| *state != "active");
    let why = match proxy.map(|proxy| {
        // Whoever stands by is not the holder.
        let holder = proxy.holder.clone().filter(|_| !proxy.standby.is_empty());
        (holder, proxy.in_flight, proxy.pending)
    }) {
        Some((Some(holder), ..)) => format!("{holder} holds it, which is exclusive"),
        Some((_, 1.., _)) => "what waits is at its consumers, and not acknowledged yet".into(),
        Some((_, _, 1..)) => "what waits may not go yet".into(),
        _ => "nothing waits".into(),
    };
    let why = rests.map_or(why, |rests| format!("it is {rests}"));
    eprintln!("note: nothing for '{name}' now: {why}");
}

/// A durable consumer that is about to be made, perhaps because its name was mistyped; and where it starts.
struct Newcomer(Option<Name>, Start);

impl Newcomer {
    /// Looks whether there is one already, which does not begin where it is `asked` to. If nobody says,
    /// there is nothing to tell.
    async fn look(
        common: &Common,
        channel: &Name,
        options: &SubscribeOptions,
        asked: Option<Start>,
    ) -> Newcomer {
        let start = options.from;
        let Some(name) = &options.name else { return Newcomer(None, start) };
        let Ok(admin) = connect::admin(common) else { return Newcomer(None, start) };
        let Ok(Ok(answer)) = tokio::time::timeout(LOOK_MAX, admin.channel(channel)).await else {
            return Newcomer(None, start);
        };
        let is_new = answer.value.proxies.iter().all(|proxy| proxy.name != *name);
        if !is_new && asked.is_some() {
            eprintln!(
                "note: '{name}' is there already and goes on where it is: --from is for new consumers"
            );
        }
        Newcomer(is_new.then(|| name.clone()), start)
    }

    fn tell(self, channel: &Name, best_effort: bool) {
        if let Some(name) = self.0 {
            let begins = match self.1 {
                Start::New => "from new events on",
                Start::All => "from the first event on",
                Start::Seq(_) | Start::Time(_) => "from the first event there is from there on",
            };
            let kept = if best_effort { "kept in its leader's memory" } else { "kept" };
            eprintln!(
                "note: '{name}' is a new durable consumer of channel '{channel}', {begins}; events are {kept} \
                 for it until `aqueduct proxy rm {channel} {name}`"
            );
        }
        if best_effort {
            eprintln!(
                "note: channel '{channel}' is best effort: what its leader has not delivered is lost \
                 with it"
            );
        }
    }
}

/// Waits, within the timeout, until what was settled is committed.
async fn confirmed(
    common: &Common,
    flush: impl Future<Output = Result<Settlements, Rejection>>,
) -> Result<Exit, Failure> {
    match tokio::time::timeout(connect::patience(common)?, flush).await {
        Ok(outcome) => outcome.map(|_| Exit::Ok).map_err(Failure::from),
        Err(_) => Err(unconfirmed()),
    }
}

fn unconfirmed() -> Failure {
    Failure {
        exit: Exit::Unknown,
        code: "unconfirmed".into(),
        message: "no confirmation of the acknowledgements came in time".into(),
        hint: "whether they took effect is unknown; events may be delivered again".into(),
        retryable: true,
    }
}

/// Confirms a pulled event.
pub async fn ack(common: &Common, flags: &Token) -> Result<Exit, Failure> {
    settle(common, flags, Verdict::Ack, "acknowledged").await
}

/// Gives a pulled event back.
pub async fn nack(common: &Common, flags: &Nack) -> Result<Exit, Failure> {
    if let Some(reason) = flags.give_up.clone() {
        return settle(common, &flags.token, Verdict::Terminate { reason }, "given up").await;
    }
    let delay_ms = connect::seconds("--delay", flags.delay)?.as_millis() as u64;
    if delay_ms > limits::NACK_DELAY_MS_MAX {
        let most = limits::NACK_DELAY_MS_MAX / 1000;
        return Err(Failure::usage(format!("--delay is {most} seconds at most")));
    }
    settle(common, &flags.token, Verdict::Nack { delay_ms }, "given back").await
}

/// Begins the lease of a pulled event again.
pub async fn touch(common: &Common, flags: &Token) -> Result<Exit, Failure> {
    settle(common, flags, Verdict::Touch, "has a new lease").await
}

/// Checks that the token is one of the consumer named.
async fn belongs(common: &Common, flags: &Token, token: client::Token) -> Result<(), Failure> {
    let answer = connect::admin(common)?.channel(&flags.channel).await?;
    let proxies = &answer.value.proxies;
    if proxies.iter().any(|p| p.name == flags.name && p.id == token.proxy) {
        return Ok(());
    }
    let message = format!(
        "token {} is not one of consumer '{}' of channel '{}'",
        flags.token, flags.name, flags.channel
    );
    let rejection = Rejection::new(Code::UnknownProxy, message);
    Err(rejection.hint("give the channel and the --name that `pull` was called with").into())
}

async fn settle(
    common: &Common,
    flags: &Token,
    verdict: Verdict,
    done: &str,
) -> Result<Exit, Failure> {
    let token: client::Token = flags.token.parse().map_err(|e: client::TokenError| {
        Failure::usage(e.to_string())
            .hint("copy it from what `aqueduct pull CHANNEL --name NAME --ack manual` prints")
    })?;
    belongs(common, flags, token).await?;
    let client: Client = connect::client(common).await?;
    let settles = matches!(verdict, Verdict::Ack | Verdict::Terminate { .. });
    let settling = client.settle_token(token, verdict);
    let outcome = tokio::time::timeout(connect::patience(common)?, settling).await;
    let totals = outcome.map_err(|_| unconfirmed())??;
    // What came too late to change anything was refused, but by a cluster or for a token of before.
    let told = token.lease.is_some()
        && client.server().is_none_or(|server| server.version >= LEASES_SINCE);
    let changed = if settles { Some(totals.settled > 0) } else { told.then_some(true) };
    let line = json!({"token": flags.token, "confirmed": totals.confirmed,
        "settled": totals.settled, "already": totals.already, "changed": changed});
    let token = &flags.token;
    match (common.output, changed, totals.last_already) {
        (Format::Table, Some(true), _) => output::say(format_args!("{token} {done}")),
        (Format::Table, None, _) => {
            output::say(format_args!("{token} {done}, if it was still out"));
        }
        (Format::Table, _, Some((_, Some(outcome)))) => {
            output::say(format_args!("{token} was settled before: {outcome}"));
        }
        (Format::Table, ..) => output::say(format_args!("{token} was settled before")),
        _ => output::say(line),
    }
    Ok(Exit::Ok)
}

/// How events are shown.
#[derive(Debug, Clone, Copy)]
enum Form {
    People,
    Json,
    CloudEvents,
}

impl Form {
    fn of(format: Format, cloud_events: bool) -> Form {
        match format {
            _ if cloud_events => Form::CloudEvents,
            Format::Table => Form::People,
            Format::Json | Format::Jsonl => Form::Json,
        }
    }
}

fn print(
    form: Form,
    channel: &Name,
    batch: &[Delivery],
    token: impl Fn(&Delivery) -> Option<String>,
) -> std::io::Result<()> {
    let mut out = std::io::BufWriter::new(std::io::stdout().lock());
    for delivery in batch {
        let token = token(delivery);
        match form {
            Form::People => writeln!(out, "{}", for_people(delivery, token.as_deref()))?,
            Form::Json => writeln!(out, "{}", to_json(channel, delivery, token))?,
            Form::CloudEvents => writeln!(out, "{}", to_cloud_event(channel, delivery)?)?,
        }
    }
    out.flush()
}

/// With the place in the channel where the event names none itself.
fn to_cloud_event(channel: &Name, delivery: &Delivery) -> std::io::Result<Value> {
    let event = delivery.event.decode().map_err(std::io::Error::other)?;
    let (id, kind) = (delivery.seq.to_string(), "event".to_string());
    let defaults = CloudDefaults { id, source: format!("/channels/{channel}"), kind };
    Ok(Value::Object(event.to_cloud_event(defaults)))
}

/// The body of an event, if it is text.
pub fn body_text(event: &EventBytes) -> String {
    let body = event.body();
    match std::str::from_utf8(&body) {
        Ok(text) if !text.chars().any(|c| c.is_control() && c != '\t') => text.to_string(),
        _ => format!("({} bytes, not text)", body.len()),
    }
}

fn for_people(delivery: &Delivery, token: Option<&str>) -> String {
    let mut line = format!("{:>8}  {}", delivery.seq, body_text(&delivery.event));
    if let Some(header) = header_text(&delivery.event) {
        line.push_str(&format!("  [{header}]"));
    }
    if delivery.delivery > 1 {
        line.push_str(&format!("  [delivery {}]", delivery.delivery));
    }
    if let Some(letter) = &delivery.dead_letter {
        line.push_str(&format!("  [from {} {}: {}]", letter.channel, letter.seq, letter.reason));
    }
    if let Some(token) = token {
        line.push_str(&format!("  token {token}"));
    }
    line
}

/// Type, name and fields of an event, if it has any.
fn header_text(event: &EventBytes) -> Option<String> {
    let header = event.header().ok()?;
    let mut words = vec![match header.domain.as_str() {
        "" => header.kind,
        domain => format!("{domain}::{}", header.kind),
    }];
    words.push(header.name);
    words.extend(header.fields.iter().map(|(name, value)| format!("{name}={}", plain(value))));
    words.retain(|word| !word.is_empty());
    (!words.is_empty()).then(|| output::escape(&words.join(" ")).into_owned())
}

fn plain(value: &types::Value) -> Value {
    match value {
        types::Value::Bool(truth) => json!(truth),
        types::Value::Int(number) => json!(number),
        types::Value::Float(number) => json!(number),
        types::Value::Text(text) => json!(text),
    }
}

fn by_name(values: Vec<(String, types::Value)>) -> Value {
    values.into_iter().map(|(name, value)| (name, plain(&value))).collect()
}

/// Microseconds since the Unix epoch as a date and time.
pub fn rfc3339(micros: u64) -> String {
    // Nobody accepts events after the year 9999, which cannot be written so.
    let time = UNIX_EPOCH + Duration::from_micros(micros.min(253_402_300_799_999_999));
    humantime::format_rfc3339_micros(time).to_string()
}

fn to_json(channel: &Name, delivery: &Delivery, token: Option<String>) -> Value {
    let mut line = json!({
        "channel": channel,
        "seq": delivery.seq,
        "lane": delivery.lane.to_string(),
        "sequence": delivery.sequence,
        "delivery": delivery.delivery,
        "maybe_redelivered": delivery.maybe_redelivered,
        "accepted_us": delivery.accepted.0,
        "accepted": rfc3339(delivery.accepted.0),
    });
    add_event(&mut line, &delivery.event);
    if let Some(letter) = &delivery.dead_letter {
        line["dead_letter"] = json!({"channel": letter.channel, "consumer": letter.proxy,
            "seq": letter.seq, "attempts": letter.attempts, "reason": letter.reason});
    }
    if let Some(token) = token {
        line["token"] = json!(token);
    }
    if delivery.fencing > 0 {
        line["fencing_token"] = json!(delivery.fencing);
    }
    line
}

/// Adds what the event says itself.
pub fn add_event(line: &mut Value, event: &EventBytes) {
    line["body_base64"] = json!(body_base64(event));
    let EventQos { priority, timeout_ms, start_ms, stop_ms } = event.qos();
    let asked = [
        ("priority", json!(priority)),
        ("timeout_ms", json!(timeout_ms)),
        ("start_ms", json!(start_ms)),
        ("stop_ms", json!(stop_ms)),
    ];
    for (name, value) in asked.into_iter().filter(|(_, value)| *value != 0) {
        line[name] = value;
    }
    if let Some(Route { path, seq, .. }) = event.route() {
        line["route"] = json!({"path": path, "seq": seq});
    }
    if let Ok(header) = event.header()
        && header != Default::default()
    {
        line["domain"] = json!(header.domain);
        line["type"] = json!(header.kind);
        line["name"] = json!(header.name);
        line["header"] = by_name(header.variable);
        line["fields"] = by_name(header.fields);
    }
}
