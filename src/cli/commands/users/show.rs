//! Users and their rights as text.

use std::time::Duration;

use crate::commands::receive::rfc3339;
use crate::support::output::{self, escape};
use crate::types::{Right, Rights, UserRole, advice, parse};
use crate::wire::admin::{CallerReport, UserReport};

/// The rights that are shown even if nobody has them.
const COMMON_RIGHTS: &[Right] = &[Right::Publish, Right::Consume, Right::Manage];

/// The table of `user ls`.
pub fn table(users: &[UserReport]) -> String {
    if users.is_empty() {
        return concat!("no users besides root; ", advice!(user_add), " adds one").into();
    }
    let mut table = output::table(&["user", "role", "publish", "consume", "manage"]);
    for UserReport { name, rights, .. } in users {
        let channels = COMMON_RIGHTS
            .iter()
            .map(|right| granted(rights, *right).unwrap_or_else(|| "none".into()));
        table.add_row([name.to_string(), role(rights)].into_iter().chain(channels));
    }
    let mut add_column = |heading, cell: fn(&UserReport) -> Option<String>| {
        let cells: Vec<_> = users.iter().map(cell).collect();
        table.add_optional_column(heading, &cells.iter().map(Option::as_deref).collect::<Vec<_>>());
    };
    add_column("append", |user| granted(&user.rights, Right::Append));
    add_column("read", |user| granted(&user.rights, Right::Read));
    add_column("hosts", |user| hosts(&user.rights));
    add_column("max connections", |user| Some(user.rights.max_connections?.to_string()));
    add_column("token expires", token_end);
    add_column("old token until", overlap_end);
    table.to_string()
}

/// The lines of `user show`.
pub fn user(user: &UserReport) -> String {
    let mut text = lines(user.name.as_str(), &user.rights);
    text.extend(user.no_token.then_some("token        none\n"));
    text.extend(user.expires_ms.map(|end| format!("expires      {}\n", date(end))));
    text.extend(overlap_end(user).map(|end| format!("old token    works until {end}")));
    text
}

/// The lines of `user whoami`.
pub fn caller(caller: &CallerReport) -> String {
    let identity = caller.identity.as_ref().map(crate::support::output::identity);
    let identity = identity.map(|text| format!("identity     {}\n", escape(&text)));
    identity.unwrap_or_default() + &lines(&escape(&caller.name), &caller.rights)
}

fn lines(name: &str, rights: &Rights) -> String {
    let mut text = format!("user         {name}\nrole         {}\n", role(rights));
    for right in COMMON_RIGHTS {
        let channels = match rights.role {
            Some(UserRole::Operator) => "all channels, by its role".into(),
            _ => granted(rights, *right).unwrap_or_else(|| "none".into()),
        };
        text.push_str(&format!("{right:<13}{channels}\n"));
    }
    for right in [Right::Append, Right::Read] {
        text.extend(granted(rights, right).map(|channels| format!("{right:<13}{channels}\n")));
    }
    text.extend(hosts(rights).map(|hosts| format!("hosts        {hosts}\n")));
    let limit =
        rights.max_connections.map(|most| format!("connections  {most} to a node at most\n"));
    text + &limit.unwrap_or_default()
}

/// What a user may do, in one sentence.
pub fn sentence(UserReport { name, rights, .. }: &UserReport) -> String {
    let verbs = [
        ("publish to", granted(rights, Right::Publish)),
        ("append to", granted(rights, Right::Append)),
        ("consume from", granted(rights, Right::Consume)),
        ("manage", granted(rights, Right::Manage)),
        ("read", granted(rights, Right::Read)),
        ("report as", hosts(rights)),
    ];
    let mut parts: Vec<_> =
        verbs.into_iter().filter_map(|(verb, what)| Some(format!("{verb} {}", what?))).collect();
    match rights.role {
        Some(UserRole::Operator) => parts = vec!["do everything (operator)".into()],
        Some(role) => parts.push(format!("read the cluster's state ({role})")),
        None if parts.is_empty() => {
            parts.push(concat!("do nothing: ", advice!(user_set), " grants rights").into())
        }
        None => {}
    }
    parts.extend(rights.max_connections.map(|most| format!("have {most} connections to a node")));
    format!("{name} may {}.", parts.join("; "))
}

/// What a new user may do, and for how long.
pub fn addition(user: &UserReport) -> String {
    let token = match user.expires_ms {
        Some(end) => format!(" Its token expires at {}.", date(end)),
        None if user.no_token => " It has no token.".into(),
        None => String::new(),
    };
    sentence(user) + &token
}

/// What a rotation has done.
pub fn rotation(user: &UserReport, had_token: bool, overlap: Duration) -> String {
    let new = match user.expires_ms {
        Some(end) => format!("a new token, which expires at {}", date(end)),
        None if user.no_token && !had_token => "no token, as before".into(),
        None if user.no_token => "no token now".into(),
        None => "a new token".into(),
    };
    if !had_token {
        return format!("{} has {new}.", user.name);
    }
    let old = overlap_end(user).map_or("no longer works".into(), |end| {
        // An old token that expires sooner has less than the overlap.
        format!("works for {} more at most, until {end}", parse::format_duration(overlap))
    });
    format!("{} has {new}. The old one {old}.", user.name)
}

/// The patterns of a right, if it has any.
fn granted(rights: &Rights, right: Right) -> Option<String> {
    if right == Right::Consume && !rights.consume_proxies.is_empty() {
        return Some(rights.consume_set().to_string());
    }
    let channels = rights.channels(right);
    (!channels.is_empty()).then(|| channels.to_string())
}

fn hosts(rights: &Rights) -> Option<String> {
    (!rights.hosts.is_empty()).then(|| rights.hosts.to_string())
}

fn role(rights: &Rights) -> String {
    rights.role.map_or("none".into(), |role| role.to_string())
}

/// The time at which the token before the last rotation stops working.
fn overlap_end(user: &UserReport) -> Option<String> {
    user.previous_token_until_ms.map(date)
}

fn token_end(user: &UserReport) -> Option<String> {
    user.expires_ms.map(date).or_else(|| user.no_token.then(|| "no token".into()))
}

/// A time in milliseconds, to the second.
pub fn date(ms: u64) -> String {
    let time = rfc3339(ms.saturating_mul(1000));
    format!("{}Z", time.split('.').next().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::{Name, Timestamp, TokenDigest, User};

    #[test]
    fn a_rotation_speaks_of_an_old_token_only_if_there_was_one() {
        let digest = TokenDigest::of_new_user([1; 32]).1;
        let user = User::new(Name::new("ann").unwrap(), Rights::default(), digest);
        let mut user = UserReport::new(&user, Timestamp(0));
        assert!(rotation(&user, true, Duration::ZERO).ends_with("The old one no longer works."));
        assert_eq!(rotation(&user, false, Duration::ZERO), "ann has a new token.");
        user.no_token = true;
        assert_eq!(rotation(&user, false, Duration::ZERO), "ann has no token, as before.");
    }
}
