//! Tests of QoS inheritance, against a state machine.

use super::*;
use crate::core::machine::{Batch, LaneTarget};
use crate::types::{NodeId, OnFilterError, Opener, Qos, QosKey, QosSource, Start, Timestamp};

/// A machine with the admin `fast` and its proxy `p` in the default channel.
struct Rig {
    machine: Machine,
    index: u64,
}

fn name(text: &str) -> Name {
    Name::new(text).unwrap()
}

fn target(level: Level) -> Target {
    let channel = Name::default_channel();
    match level {
        Level::Channel | Level::Event => Target::Channel { channel },
        Level::Admin => Target::Admin { channel, side: Side::Consumer, admin: name("fast") },
        Level::SupplierAdmin => {
            Target::Admin { channel, side: Side::Supplier, admin: name("slow") }
        }
        Level::Lane => Target::Lane { channel, lane: name("l") },
        Level::Proxy => Target::Proxy { channel, proxy: name("p") },
    }
}

impl Rig {
    fn new() -> Rig {
        let mut rig = Rig { machine: Machine::new(), index: 0 };
        rig.apply(Command::BeginTenure { node: NodeId(1) });
        let found = rig.machine.channel_by_name(&Name::default_channel()).unwrap();
        let (channel, qos) = (found.id(), Qos::default());
        let admin = Some(name("fast"));
        for (side, name) in [(Side::Consumer, name("fast")), (Side::Supplier, name("slow"))] {
            let (qos, types) = (qos.clone(), Default::default());
            rig.apply(Command::CreateAdmin { channel, side, name, qos, types });
        }
        rig.apply(Command::OpenLane {
            channel,
            target: LaneTarget::Named(name("l")),
            opener: Opener::default(),
            admin: Some(name("slow")),
        });
        let start = Start::New;
        let (name, types) = (name("p"), Default::default());
        let made = Command::CreateProxy { channel, name, start, admin, qos, types };
        rig.apply(made);
        rig
    }

    fn apply(&mut self, command: Command) -> Reply {
        self.index += 1;
        let tenure = self.machine.tenure();
        let batch = Batch { tenure, stamp: Timestamp(self.index), commands: vec![command] };
        self.machine.apply_batch(self.index, &batch).remove(0)
    }

    fn set(&mut self, level: Level, key: QosKey, value: Option<i64>) {
        let target = ResolvedTarget::new(&self.machine, &target(level)).unwrap().target();
        cut(self.apply(set_command(target, &[(key, value).into()]))).unwrap();
    }

    fn report(&self, level: Level, key: QosKey) -> PropertyReport {
        let report = qos_report(&self.machine, &target(level)).unwrap();
        assert_eq!(report.level, level);
        report.properties.into_iter().find(|line| QosKey::from(line.property) == key).unwrap()
    }
}

#[test]
fn each_level_says_what_it_has_and_what_it_inherits() {
    let mut rig = Rig::new();
    let order = QosKey::ORDER_POLICY;
    let word = |text: &str| PropertyValue::Word(text.into());
    let bare = rig.report(Level::Proxy, order);
    assert_eq!((bare.own, bare.effective), (None, word("any")));
    assert_eq!(
        (bare.effective_from, bare.inherited_from),
        (QosSource::Default, QosSource::Default)
    );

    rig.set(Level::Channel, order, Some(2));
    rig.set(Level::Proxy, order, Some(3));
    let proxy = rig.report(Level::Proxy, order);
    assert_eq!((proxy.own, proxy.effective), (Some(word("deadline")), word("deadline")));
    assert_eq!((proxy.inherited, proxy.inherited_from), (word("priority"), QosSource::Channel));
    let admin = rig.report(Level::Admin, order);
    assert_eq!((admin.own, admin.effective_from), (None, QosSource::Channel));

    rig.set(Level::Admin, order, Some(1));
    rig.set(Level::Proxy, order, None);
    let proxy = rig.report(Level::Proxy, order);
    assert_eq!((proxy.own, proxy.effective), (None, word("fifo")));
    assert_eq!(proxy.effective_from, QosSource::Admin);
    let report = qos_report(&rig.machine, &target(Level::Proxy)).unwrap();
    assert_eq!((report.admin, report.proxy), (Some(name("fast")), Some(name("p"))));
}

#[test]
fn on_filter_error_is_inherited_and_reported_with_its_source() {
    use OnFilterError::{DeadLetter, Deliver, Skip};
    let (mut rig, key) = (Rig::new(), QosKey::ON_FILTER_ERROR);
    for (level, value, effective, source) in [
        (Level::Channel, Some(Deliver), Deliver, QosSource::Channel),
        (Level::Proxy, Some(Skip), Skip, QosSource::Proxy),
        (Level::Admin, Some(DeadLetter), Skip, QosSource::Proxy),
        (Level::Proxy, None, DeadLetter, QosSource::Admin),
        (Level::Admin, None, Deliver, QosSource::Channel),
        (Level::Channel, None, Skip, QosSource::Default),
    ] {
        rig.set(level, key, value.and_then(|value| value.setting().1));
        let found = ResolvedTarget::new(&rig.machine, &target(Level::Proxy)).unwrap();
        assert_eq!(found.proxy.unwrap().on_filter_error(), effective, "{level} {value:?}");

        let report = |level| qos_report(&rig.machine, &target(level)).unwrap();
        let above = [
            (QosSource::Admin, report(Level::Admin).qos),
            (QosSource::Channel, report(Level::Channel).qos),
        ];
        let values = report(Level::Proxy).into_values(&above);
        let line = values.properties.iter().find(|line| line.property == key).unwrap();
        let expected = (key.show(effective.setting().1), source);
        assert_eq!((line.effective.to_string(), line.effective_from), expected);
    }
}

#[test]
fn only_what_can_be_set_on_a_level_is_told_of_it() {
    let rig = Rig::new();
    for level in [Level::Channel, Level::Admin, Level::Proxy] {
        let report = qos_report(&rig.machine, &target(level)).unwrap();
        let told: Vec<_> = report.properties.iter().map(|line| line.property).collect();
        assert_eq!(told, QosKey::at(level).filter_map(QosKey::property).collect::<Vec<_>>());
    }
}

#[test]
fn what_is_not_there_is_named() {
    let rig = Rig::new();
    let refused = |target| qos_report(&rig.machine, &target).unwrap_err();
    let (channel, nobody) = (Name::default_channel(), name("nobody"));
    let rejection = refused(Target::Channel { channel: nobody.clone() });
    assert_eq!(rejection.code, Code::UnknownChannel);
    let rejection = refused(Target::Admin {
        channel: channel.clone(),
        side: Side::Consumer,
        admin: nobody.clone(),
    });
    assert_eq!(rejection.code, Code::UnknownAdmin);
    let rejection = refused(Target::Proxy { channel, proxy: nobody });
    assert_eq!(rejection.code, Code::UnknownProxy);
    assert!(rejection.message.contains("'nobody'"), "{rejection}");
}

#[test]
fn a_spec_is_parsed_whole_or_rejected_with_all_its_faults() {
    let spec = |pairs: &[(&str, &str)]| {
        pairs.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
    };
    let good = spec(&[("OrderPolicy", "priority"), ("timeout", "inherit")]);
    let changes = parse_settings(Level::Proxy, &good, "proxy 'p'").unwrap();
    assert_eq!(
        changes.iter().map(QosEntry::setting).collect::<Vec<_>>(),
        [(QosKey::ORDER_POLICY, Some(2)), (QosKey::TIMEOUT, None)]
    );

    let bad = spec(&[("colour", "red"), ("max_queue_length", "inherit"), ("timeout", "-1")]);
    let rejection = parse_settings(Level::Proxy, &bad, "proxy 'p'").unwrap_err();
    assert_eq!(rejection.code, Code::InvalidQos);
    for said in ["proxy 'p'", "bad_property", "unavailable_property", "bad_value", "4294967295"] {
        assert!(rejection.message.contains(said), "{said}: {rejection}");
    }
}
