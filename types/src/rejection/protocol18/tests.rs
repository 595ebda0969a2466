use serde_json::json;

use super::*;

/// The rejection that the other side decodes, which is the same in both encodings.
fn received(rejection: &Rejection) -> Rejection {
    let binary: Rejection = postcard::from_bytes(&postcard::to_stdvec(rejection).unwrap()).unwrap();
    assert_eq!(binary, serde_json::from_value(json!(rejection)).unwrap());
    binary
}

/// A cause of each kind.
fn causes(name: &str, number: u64) -> Vec<Cause> {
    let name = || Name::try_from(name.to_string()).unwrap();
    let mut causes = vec![Cause::ClosedByOperator];
    loop {
        // A new kind does not compile until it has an arm here.
        causes.push(match causes.last().unwrap() {
            Cause::ClosedByOperator => Cause::NeedsConsent,
            Cause::NeedsConsent => Cause::QueueFull { name: name() },
            Cause::QueueFull { .. } => Cause::Held,
            Cause::Held => Cause::IndexBuilding { behind: number },
            Cause::IndexBuilding { .. } => Cause::IdConflict { seq: number },
            Cause::IdConflict { .. } => Cause::UnknownUser { name: name() },
            Cause::UnknownUser { .. } => Cause::UserExists { name: name() },
            Cause::UserExists { .. } => Cause::UnknownSchedule { name: name() },
            Cause::UnknownSchedule { .. } => Cause::UnknownWebhook { name: name() },
            Cause::UnknownWebhook { .. } => Cause::UnknownPool { name: name() },
            Cause::UnknownPool { .. } => Cause::WebhookNotAllowed { host: name().to_string() },
            Cause::WebhookNotAllowed { .. } | Cause::Quota { .. } => break,
        });
    }
    let quota = |&resource| Cause::Quota { name: name(), resource, max: number };
    causes.extend(QuotaResource::ALL.iter().map(quota));
    causes
}

#[test]
fn each_cause_arrives_whatever_its_name_and_details() {
    let longest = "n".repeat(crate::limits::NAME_BYTES_MAX);
    let names = ["a", "7", "quota", "max_bytes", "webhook_allow", "user.exists", "@system"];
    for name in names.into_iter().chain([longest.as_str(), &format!("{longest}.dead")]) {
        for cause in [0, 10, u64::MAX].into_iter().flat_map(|number| causes(name, number)) {
            for details in ["", ", counting 3: there is no user 'b'"] {
                let sent = cause.clone().rejection_with(details);
                assert_eq!(received(&sent), sent);
                for item in [TransactionItem::Ack(0), TransactionItem::Publish(12)] {
                    let of_item = sent.clone().about_item(item);
                    assert_eq!(received(&of_item), of_item);
                    assert_eq!(of_item.without_item(), sent);
                }
            }
        }
    }
}

#[test]
fn the_words_of_each_cause_are_those_of_protocol_18() {
    let words = [
        (Code::ShuttingDown, "an operator closed this connection"),
        (Code::NotAllowed, "the change needs consent: "),
        (Code::ChannelFull, "channel 'a' is full: "),
        (
            Code::NoLeader,
            "the cluster is held after a restore or a recovery, until an operator runs \
             `aqueduct cluster release`",
        ),
        (Code::Overloaded, "the index of keys is being built, and "),
        (Code::BadRequest, "the id belongs to event 5, which was accepted with other content"),
        (Code::BadRequest, "there is no user 'a'"),
        (Code::BadRequest, "user 'a' already exists"),
        (Code::BadRequest, "the channel has no schedule 'a'"),
        (Code::BadRequest, "proxy 'a' has no webhook"),
        (Code::BadRequest, "no host is in pool 'a'"),
        (Code::NotAllowed, ""),
        (Code::ChannelFull, "quota 'a' has reached its max_bytes of 5"),
        (Code::NotAllowed, "quota 'a' has reached its max_channels of 5"),
        (Code::NotAllowed, "quota 'a' has reached its max_proxies of 5"),
        (Code::NotAllowed, "quota 'a' has reached its max_webhooks of 5"),
        (Code::NotAllowed, "quota 'a' has reached its max_schedules of 5"),
        (Code::Overloaded, "quota 'a' has reached its max_events_per_s of 5"),
    ];
    let all = Vec::from_iter(causes("a", 5).into_iter().map(Cause::rejection));
    assert_eq!(Vec::from_iter(all.iter().map(|why| (why.code, why.message.as_str()))), words);
    let hint = Cause::WebhookNotAllowed { host: "::1".into() }.rejection().hint;
    assert_eq!(
        hint,
        "add \"::1\" to the setting webhook_allow of every node, and send each SIGHUP"
    );
}

#[test]
fn an_unfinished_index_has_a_number_in_expected_only_on_the_wire() {
    let sent = Cause::IndexBuilding { behind: 9 }.rejection_with("is at 40 %");
    let (message, hint) = (&sent.message, &sent.hint);
    let fields = json!({"code": "overloaded", "message": message, "hint": hint, "expected": 9});
    assert_eq!(json!(sent), fields);
    let bytes = postcard::to_stdvec(&(Code::Overloaded, message, hint, Some(9_u64))).unwrap();
    assert_eq!(postcard::to_stdvec(&sent).unwrap(), bytes);
    assert_eq!(received(&sent).expected, None);
    assert_eq!(received(&Rejection::out_of_sequence(3, 9)).expected, Some(9));
}

#[test]
fn a_rejection_that_only_resembles_a_cause_has_none() {
    let lacks_right = "user 'quota' lacks the right manage on channel 'webhook_allow'";
    for (code, message, hint) in [
        (Code::NotAllowed, lacks_right, "grant it with --manage \"webhook_allow\""),
        (Code::BadRequest, "there is no quota 'a'", ""),
        (Code::BadRequest, "quota 'a' has reached its max_channels of 5", ""),
        (Code::BadRequest, "filter[0]: there is no user 'a'", ""),
        (Code::BadRequest, "cannot read \"there is no user 'a'\"", ""),
        (Code::ShuttingDown, "the node is stopping", ""),
        (Code::Overloaded, "'", "\""),
    ] {
        let sent = Rejection::new(code, message).hint(hint);
        assert_eq!(received(&sent), sent);
    }
}

#[test]
fn the_trouble_of_a_node_is_read_from_the_beginning_of_its_state() {
    use NodeTrouble::{DiskFull, Diverged, Quarantined};
    for trouble in NodeTrouble::ALL {
        assert_eq!(NodeTrouble::of(trouble.as_str()), Some(trouble));
        assert_eq!(NodeTrouble::of(&trouble.because(DiskFull.because("x"))), Some(trouble));
    }
    assert_eq!(NodeTrouble::of(&Quarantined.because(Diverged.because("x"))), Some(Diverged));
    for state in ["", "healthy", "failed: disk full"] {
        assert_eq!(NodeTrouble::of(state), None);
    }
    let words = NodeTrouble::ALL.map(NodeTrouble::as_str);
    let diverged = "this node has diverged from its cluster";
    assert_eq!(words, ["disk short", "disk full", "stalled", "quarantined", diverged]);
}
