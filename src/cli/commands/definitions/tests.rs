//! Tests of all that needs no cluster.

use std::path::Path;

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use super::first_proxies::FirstProxies;
use super::model::{Cluster, Definition, Definitions, Key, Kind, Scope, Settings};
use super::order::{Job, Order};
use super::secrets::Secrets;
use super::source::{Fault, Source};
use super::{check, delta, diff, parse, plan, render, shape, trial};
use crate::support::exit::Failure;
use crate::types::limits::{self, ATOMIC_CHANGES_MAX};
use crate::types::{Domain, Level, Name, Qos, QosKey, Timestamp, UserRole, WebhookSecret};
use crate::wire::admin::AdminServiceRequest as Request;

const EVERYTHING: &str = include_str!("tests/everything.toml");

fn source(mut bytes: &[u8]) -> Source {
    Source::of(Path::new("file"), &mut bytes).unwrap()
}

fn cluster(text: &str) -> Cluster {
    let mut cluster = Cluster {
        caller: "me".into(),
        definitions: parse::file(text).unwrap().definitions,
        ..Cluster::default()
    };
    match cluster.definitions.get(&Key::global(Kind::User, &Name::new("me").unwrap())) {
        Some(Definition::User(rights, _)) => cluster.rights = rights.clone(),
        _ => cluster.rights.role = Some(UserRole::Operator),
    }
    cluster
}

fn dry_run(cluster: &Cluster, text: &str, prune: bool) -> Result<String, Fault> {
    let file = parse::file(text)?;
    let plan = plan::plan(&file, cluster, prune.then_some(&Scope::All));
    check::plan(&file, cluster, &plan, false)?;
    check::new_quotas(&file, cluster, &plan)?;
    trial::run(&file, cluster, &plan, Timestamp(1_800_000_000_000_000))?;
    Ok(diff::text(&Vec::from_iter(&plan.changes)))
}

#[test]
fn first_proxies_and_their_bridges_are_in_one_step_of_a_plan_that_needs_several() {
    let mut text = String::from("[bridges.hq]\nto = ['127.0.0.1:1']\nexport = ['c']\n");
    // The admins fill a step but for a few requests.
    let admins = (0..ATOMIC_CHANGES_MAX - 5).map(|n| format!("[channels.c.admins.a{n}]\n"));
    text.extend(admins.chain((0..10).map(|n| format!("[channels.c.proxies.p{n}]\n"))));
    let cluster = cluster("[channels.c]");
    let changes = plan::plan(&parse::file(&text).unwrap(), &cluster, None).changes;
    let firsts = FirstProxies::of(&changes, &cluster);
    let order = Order::of(&changes, &firsts, &Secrets::default()).unwrap();
    let is_first = |job: &&Job| matches!(changes[job.change].key.kind, Kind::Proxy | Kind::Bridge);
    let counts = order.steps.iter().map(|step| step.iter().filter(is_first).count());
    assert_eq!(Vec::from_iter(counts), [0, 11]);
}

#[test]
fn what_a_file_pauses_gets_its_webhook_or_peer_only_after_the_pause() {
    let hook = "webhook = { url = 'http://127.0.0.1:1/', secret_file = 's' }";
    let proxy = |name: &str, more: &str| format!("[channels.{name}]\n{more}\n{hook}\n");
    let cases = [
        proxy("c.proxies.old", "suspended = true"),
        proxy("c.proxies.new", "suspended = true"),
        proxy("new.proxies.new", "suspended = true"),
        proxy("c.proxies.new", "admin = 'a'") + "[channels.c.admins.a]\nsuspended = true",
        "[bridges.hq]\nto = ['127.0.0.1:1']\nexport = ['c']\npaused = true".into(),
    ];
    let cluster = cluster("[channels.c.proxies.old]");
    for text in cases {
        let changes = plan::plan(&parse::file(&text).unwrap(), &cluster, None).changes;
        let mut secrets = Secrets::default();
        for change in &changes {
            secrets.of_webhooks.insert(change.key.clone(), WebhookSecret::from_key([0; 32]));
        }
        let Order { first, steps, pauses, last, afterwards } =
            Order::of(&changes, &FirstProxies::of(&changes, &cluster), &secrets).unwrap();
        let jobs = [first, steps, vec![pauses], last, vec![afterwards]].concat().concat();
        let effects = jobs.iter().flat_map(|job| &job.requests).filter_map(|it| match it {
            Request::Suspend { .. } | Request::ChangeBridge { .. } => Some("pauses"),
            Request::CreateWebhook { .. } | Request::SetWebhook { .. } => Some("delivers"),
            Request::DefineBridge { wish, .. } if wish.servers[0].ends_with(":1") => {
                Some("delivers")
            }
            Request::UpdateBridge { update, .. } if update.servers.is_some() => Some("delivers"),
            _ => None,
        });
        assert_eq!(Vec::from_iter(effects), ["pauses", "delivers"], "{text}");
    }
}

#[test]
fn each_case_gives_its_diff_or_its_error() {
    let mut wrong = Vec::new();
    for case in include_str!("tests/plans.txt").split("=== ").skip(1) {
        let (title, rest) = case.split_once('\n').unwrap();
        let parts: Vec<&str> = rest.split("---\n").collect();
        let outcome = dry_run(&cluster(parts[0]), parts[1], title.contains("--prune"));
        let text = outcome.unwrap_or_else(|fault| {
            let failure = source(parts[1].as_bytes()).failure(fault);
            format!("error {} {}", failure.message, failure.hint)
        });
        let is_right = if parts[2].starts_with("error") {
            parts[2].trim().split(" | ").all(|part| text.contains(part))
        } else {
            text == parts[2]
        };
        if !is_right {
            wrong.push(format!("{title}:\n{text}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn an_export_reads_back_the_same_however_it_is_saved() {
    let windows = format!("\u{feff}{}", EVERYTHING.replace('\n', "\r\n"));
    let forms: [Vec<u8>; 6] = [
        EVERYTHING.into(),
        EVERYTHING.replace('\n', "\r").into(),
        EVERYTHING.replace('\n', " \n\t").trim_end().into(),
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        windows.into(),
    ];
    for bytes in forms {
        assert_eq!(render::file(&cluster(&source(&bytes).text).definitions), EVERYTHING);
    }
}

#[test]
fn endless_input_and_other_encodings_are_refused() {
    let endless = Source::of(Path::new("file"), &mut std::io::repeat(b' ')).err().unwrap();
    assert!(endless.message.contains("larger than 16"), "{endless:?}");
    let mut latin: &[u8] = b"[channels.a]\nlabels.owner = 'Zo\xeb'";
    let refused = Source::of(Path::new("file"), &mut latin).err().unwrap();
    assert!(refused.message.contains("line 2"), "{refused:?}");
    let zero = Source::of(Path::new("file"), &mut &b"# a\n\0"[..]).err().unwrap();
    assert!(zero.message.starts_with("file, line 2 "), "{zero:?}");
    let unmarked = Vec::from_iter(EVERYTHING.encode_utf16().flat_map(u16::to_le_bytes));
    let refused = Source::of(Path::new("file"), &mut &unmarked[..]).err().unwrap();
    assert!(refused.message.contains("byte order mark"), "{refused:?}");
}

/// Any properties of a level, with values in their domains.
fn any_qos(level: Level) -> BoxedStrategy<Qos> {
    let keys: Vec<QosKey> = QosKey::at(level).collect();
    let setting = (0..keys.len(), 0..2000i64, 0..4usize).prop_map(move |(place, number, unit)| {
        let value = match keys[place].definition().domain {
            Domain::Number { min, max, .. } => {
                (number * [1, -1, 1024, 60_000][unit]).clamp(min, max)
            }
            Domain::Flag => number % 2,
            Domain::Word(words) => number % words.len() as i64,
            Domain::Backoff => keys[place].parse_value(&format!("{number}/5s")).unwrap().unwrap(),
            Domain::KeyRate => {
                keys[place].parse_value(&format!("{}/m", number + 1)).unwrap().unwrap()
            }
        };
        // The domain of `retention` has a gap below one second.
        let is_allowed = keys[place].check(level, Some(value)).is_ok();
        (keys[place], is_allowed.then_some(value))
    });
    vec(setting, 0..30).prop_map(Qos::from_iter).boxed()
}

fn any_text() -> BoxedStrategy<String> {
    vec(any::<char>(), 0..6).prop_map(String::from_iter).boxed()
}

fn any_definitions() -> BoxedStrategy<Definitions> {
    let name = |place: usize| Name::new(["a", "a.b", "7", "qos"][place]).unwrap();
    let labels = btree_map(any_text(), any_text(), 0..3);
    let proxies = btree_map(0..4usize, any_qos(Level::Proxy), 0..3);
    let channels = btree_map(0..4usize, (any_qos(Level::Channel), labels, proxies), 0..3);
    let definitions = channels.prop_map(move |channels| {
        let mut all = Definitions::new();
        for (channel, (qos, labels, proxies)) in channels {
            let settings = Settings { qos, labels, ..Settings::default() };
            all.insert(Key::of_channel(&name(channel)), Definition::Settings(settings));
            for (proxy, qos) in proxies {
                let key = Key::inside(&name(channel), Kind::Proxy, &name(proxy));
                all.insert(key, Definition::Settings(Settings { qos, ..Settings::default() }));
            }
        }
        all
    });
    definitions.boxed()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_plan_leads_to_the_export_and_a_second_one_is_empty(
        before in any_definitions(),
        wanted in any_definitions(),
    ) {
        let text = render::file(&wanted);
        let file = parse::file(&text).unwrap();
        let mut state = Cluster { definitions: before, ..cluster("") };
        let mut changes = plan::plan(&file, &state, Some(&Scope::All)).changes;
        changes.sort_by_key(plan::Change::stage);
        for plan::Change { key, new, .. } in changes {
            let all = &mut state.definitions;
            prop_assert!(key.parent().is_none_or(|name| all.contains_key(&Key::of_channel(name))));
            if let Some(new) = new {
                all.insert(key, new);
            } else {
                all.retain(|other, _| *other != key && Key::of_channel(other.channel()) != key);
            }
        }
        prop_assert_eq!(render::file(&state.definitions), text);
        prop_assert!(plan::plan(&file, &state, Some(&Scope::All)).changes.is_empty());
    }

    #[test]
    fn the_delta_of_properties_gives_the_new_ones(
        old in any_qos(Level::Proxy),
        new in any_qos(Level::Proxy),
    ) {
        let mut changed = old.clone();
        changed.apply(&delta::settings(&old, &new));
        prop_assert_eq!(changed, new);
    }

    #[test]
    fn a_damaged_file_is_taken_or_refused_with_its_line(at in 0..EVERYTHING.len(), noise in any_text()) {
        let mut text = format!("# damaged\n{EVERYTHING}");
        text.insert_str(text.floor_char_boundary(at + 10), &noise);
        let outcome = Source::of(Path::new("file"), &mut text.as_bytes()).and_then(|damaged| {
            dry_run(&cluster(""), &damaged.text, false).map_err(|fault| damaged.failure(fault))
        });
        if let Err(Failure { message, .. }) = outcome {
            prop_assert!(message.starts_with("file, line "), "{}", message);
        }
    }
}

#[test]
fn the_tables_of_a_file_are_counted_before_it_is_parsed() {
    let proxies = |count| {
        let proxy = |n| format!("[channels.a.proxies.p{n}]\nqos={{}}\n");
        String::from_iter((0..count).map(proxy))
    };
    // The first heading makes three tables more.
    let most = (limits::DEFINITIONS_TABLES_MAX - 3) / 2;
    shape::check(&proxies(most)).unwrap();
    let repeated = |text: &str| text.repeat(limits::DEFINITIONS_TABLES_MAX / 2 + 1);
    for text in [proxies(most + 1), repeated("a.b.c=1\n"), repeated("{{}}"), repeated("[[a.b]]\n")]
    {
        let fault = parse::file(&text).err().unwrap();
        assert_eq!(fault.message, "the file has more than 150000 tables");
    }
}

#[test]
fn a_file_with_too_many_tokens_or_patterns_is_refused() {
    shape::check(&"\n".repeat(limits::DEFINITIONS_TOKENS_MAX)).unwrap();
    let fault = parse::file(&"\n".repeat(limits::DEFINITIONS_TOKENS_MAX + 1)).err().unwrap();
    assert!(fault.message.contains("more than 2000000 words"), "{fault:?}");
    let user = |count: usize| format!("[users.u]\npublish = '{}a'", "a,".repeat(count - 1));
    assert!(parse::file(&user(limits::DEFINITIONS_PATTERNS_MAX)).is_ok());
    let fault = parse::file(&user(limits::DEFINITIONS_PATTERNS_MAX + 1)).err().unwrap();
    assert!(fault.message.contains("more than 400000 values and patterns"), "{fault:?}");
}

#[test]
fn an_error_quotes_only_the_beginning_of_a_long_key() {
    let fault = parse::file(&format!("['{}']", "é".repeat(100_000))).err().unwrap();
    assert!(fault.message.starts_with("unknown key 'éé") && fault.message.len() < 2100);
}
