//! What follows from the commands' rows: the fields that are hidden, and the blocks that are events.

use bytes::Bytes;

use crate::machine::{Command, Publish, Redefinition, UserData};
use crate::types::{
    BridgeId, BridgeUpdate, ChannelId, LaneId, Name, SeqRange, SeqRanges, TokenDigest,
};

fn block(bytes: &'static [u8]) -> Publish {
    let (channel, lane, events) = (ChannelId(1), LaneId::default(), Bytes::from_static(bytes));
    Publish { channel, lane, epoch: 0, first_sequence: 1, count: 1, events }
}

fn hidden(mut command: Command, kind: UserData) -> Command {
    command.hide(&[kind]);
    command
}

#[test]
fn only_the_named_kind_of_data_is_hidden() {
    let announce = |bytes| Command::Announce(block(bytes));
    assert_eq!(hidden(announce(b"body"), UserData::Credentials), announce(b"body"));
    assert_eq!(hidden(announce(b"body"), UserData::Events), announce(b""));
}

#[test]
fn a_token_is_hidden_inside_a_list_of_changes() {
    let list = |token: &str| {
        let mut update = Box::<BridgeUpdate>::default();
        update.token = Some(token.into());
        Command::Redefine(Redefinition(vec![Command::UpdateBridge { bridge: BridgeId(1), update }]))
    };
    assert_eq!(hidden(list("secret"), UserData::Credentials), list(""));
}

#[test]
fn the_digest_of_a_leaving_member_cluster_is_hidden() {
    let forget = |digit: &str| {
        let digest = TokenDigest::try_from(digit.repeat(64)).unwrap();
        let reporter = Some((Some(digest), Name::new("east").unwrap()));
        Command::ForgetBridge { lanes: Vec::new(), reporter }
    };
    assert_eq!(hidden(forget("7"), UserData::Credentials), forget("0"));
}

#[test]
fn the_records_of_a_page_get_a_payload_position_but_are_no_events() {
    let seal = Command::SealPage {
        channel: ChannelId(1),
        range: SeqRange::one(1),
        keep: SeqRanges::new(),
        records: Some(Box::new(block(b"records"))),
    };
    assert_eq!(seal.publishes().as_slice(), [block(b"records")]);
    assert_eq!(seal.events(), None);
    assert_eq!(Command::Publish(block(b"body")).events(), Some(&block(b"body")));
}
