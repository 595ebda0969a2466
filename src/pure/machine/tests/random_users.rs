//! Generates random commands about users. There are few names and tokens, so that they collide.

use proptest::option;
use proptest::prelude::*;
use proptest::sample::select;

use crate::machine::{Command, RightsChange, TOKEN_OVERLAP_MS_MAX};
use crate::types::{ChannelSet, Name, Rights, TokenDigest, UserRole};

/// The number of tokens that users and member clusters choose from.
pub const TOKENS: u8 = 8;

pub fn token(number: u8) -> TokenDigest {
    TokenDigest::of_new([number; 32]).1
}

pub fn user_name() -> impl Strategy<Value = Name> {
    select(&["ann", "ann", "ann", "bob", "bob", "Root"][..])
        .prop_map(|name| Name::new(name).unwrap())
}

fn change() -> impl Strategy<Value = RightsChange> {
    let set = || {
        option::of(
            select(&["", "a", "a*,b"][..]).prop_map(|set| set.parse::<ChannelSet>().unwrap()),
        )
    };
    let role = option::of(option::of(select(&[UserRole::Monitor, UserRole::Operator][..])));
    (set(), set(), set(), role, option::of(option::of(0u32..4))).prop_map(
        |(publish, consume, manage, role, max_connections)| RightsChange {
            publish,
            consume,
            manage,
            role,
            max_connections,
        },
    )
}

pub fn user_command() -> impl Strategy<Value = Command> {
    let tokens = || (0..TOKENS).prop_map(token);
    let rights = change().prop_map(|change| change.applied_to(&Rights::default()));
    let overlap = select(&[0, 1, 90_000, TOKEN_OVERLAP_MS_MAX, u64::MAX][..]);
    prop_oneof![
        3 => (user_name(), rights, tokens())
            .prop_map(|(name, rights, token)| Command::AddUser { name, rights, token }),
        2 => (user_name(), change()).prop_map(|(name, change)| Command::ChangeUser { name, change }),
        3 => (user_name(), tokens(), overlap)
            .prop_map(|(name, token, overlap_ms)| Command::RotateUser { name, token, overlap_ms }),
        1 => user_name().prop_map(|name| Command::RemoveUser { name }),
    ]
}
