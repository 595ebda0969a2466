//! Turns the flags of `bridge add` and `bridge set` into a definition or a change.

use std::path::Path;

use crate::args::{BridgeAdd, BridgeSet};
use crate::support::exit::Failure;
use crate::support::{expression, token, values};
use crate::types::{
    BridgeSpec, BridgeUpdate, Direction, Leg, LegUpdate, Level, Name, QosKey, Subscription,
    TypePattern, advice,
};
use crate::wire::admin::BridgeReport;

pub fn bridge_spec(flags: &BridgeAdd) -> Result<BridgeSpec, Failure> {
    let mut legs = legs(Direction::Export, &flags.export, flags.export_as.as_ref())?;
    legs.extend(self::legs(Direction::Import, &flags.import, flags.import_as.as_ref())?);
    for (way, filters) in [
        (None, &flags.filter),
        (Some(Direction::Export), &flags.export_filter),
        (Some(Direction::Import), &flags.import_filter),
    ] {
        for text in filters {
            let (channel, filter) = split_filter(text);
            expression::check_definition(Some(filter))?;
            add_filter(&mut legs, (way, channel.as_ref()), filter, text)?;
        }
    }
    let token = flags.peer_token_file.as_ref().map(|path| read_token(path));
    let own = [(QosKey::RATE_LIMIT, flags.rate), (QosKey::MAXIMUM_BATCH_SIZE, flags.batch)];
    Ok(BridgeSpec {
        tag: 0,
        servers: flags.to.clone(),
        token: token.transpose()?.unwrap_or_default(),
        legs,
        priorities: flags.priority.iter().copied().collect(),
        qos: values::qos(Level::Proxy, &values::with_flags(&flags.qos, own))?,
        known_as: flags.known_as.clone(),
        standby_for: flags.standby_for.clone(),
    })
}

/// The change that the flags ask of a bridge as it is `now`.
pub fn bridge_update(flags: &BridgeSet, now: &BridgeReport) -> Result<BridgeUpdate, Failure> {
    let mut update = BridgeUpdate::default();
    update.removed.extend(flags.remove_export.iter().map(|name| (Direction::Export, name.clone())));
    update.removed.extend(flags.remove_import.iter().map(|name| (Direction::Import, name.clone())));
    let mut legs = legs(Direction::Export, &flags.export, flags.export_as.as_ref())?;
    legs.extend(self::legs(Direction::Import, &flags.import, flags.import_as.as_ref())?);
    let named = legs.len();
    for leg in &now.legs {
        let (local, remote) = (leg.local.clone(), leg.remote.clone());
        let leg = Leg { way: leg.way, local, remote, types: Subscription::default() };
        let is_same = |way: Direction, source: &Name| way == leg.way && source == leg.source();
        let is_own = leg.way == Direction::Import || now.standby_for.is_none();
        if is_own
            && !legs.iter().any(|other| is_same(other.way, other.source()))
            && !update.removed.iter().any(|(way, source)| is_same(*way, source))
        {
            legs.push(leg);
        }
    }
    for (way, filters) in [
        (None, &flags.filter),
        (Some(Direction::Export), &flags.export_filter),
        (Some(Direction::Import), &flags.import_filter),
    ] {
        let names_some = legs[..named].iter().any(|leg| way.is_none_or(|way| way == leg.way));
        for text in filters {
            let (channel, filter) = split_filter(text);
            expression::check_definition(Some(filter).filter(|filter| !filter.trim().is_empty()))?;
            let end = if channel.is_none() && names_some { named } else { legs.len() };
            add_filter(&mut legs[..end], (way, channel.as_ref()), filter, text)?;
        }
    }
    for (place, leg) in legs.iter().enumerate() {
        let mut change = LegUpdate::new(leg.way, leg.source().clone());
        change.filter = leg.types.filter().map(str::to_string);
        change.patterns = leg.types.has_patterns().then(|| leg.types.iter().cloned().collect());
        if place < named {
            let renamed =
                if leg.way == Direction::Export { &flags.export_as } else { &flags.import_as };
            change.destination = renamed.clone();
        }
        if place < named || change.filter.is_some() {
            update.legs.push(change);
        }
    }
    update.servers = Some(flags.to.clone()).filter(|servers| !servers.is_empty());
    update.token = flags.peer_token_file.as_deref().map(read_token).transpose()?;
    update.priorities = flags.priority.iter().copied().collect();
    let own = [(QosKey::RATE_LIMIT, flags.rate), (QosKey::MAXIMUM_BATCH_SIZE, flags.batch)];
    update.qos = values::with_flags(&flags.qos, own);
    values::qos(Level::Proxy, &update.qos)?;
    update.known_as = flags.known_as.clone();
    update.standby_for = flags.standby_for.clone();
    if update == BridgeUpdate::default() {
        return Err(Failure::usage("there is nothing to change").hint(format!(
            "give a flag, such as --to or --export; {} lists them",
            advice!(help, "bridge set")
        )));
    }
    Ok(update)
}

/// Reads a file that holds only a token.
fn read_token(path: &Path) -> Result<String, Failure> {
    let token = token::read(path)?;
    let fault = match token.lines().count() {
        0 => "is empty",
        1 if token.len() > crate::types::limits::TOKEN_BYTES_MAX => {
            let message = format!("{} is too long for a bridge's token", path.display());
            return Err(Failure::usage(message).hint(
                "a bridge stores its token, and so takes no JWT: give it the token of a member \
                 cluster or of a user",
            ));
        }
        1 => return Ok(token),
        _ => "has more than one line",
    };
    Err(Failure::usage(format!("{} {fault}", path.display()))
        .hint("the file must contain only the token, on one line"))
}

/// Builds one leg per channel, with all type patterns given for that channel.
fn legs(
    way: Direction,
    channels: &[(Name, Option<TypePattern>)],
    renamed: Option<&Name>,
) -> Result<Vec<Leg>, Failure> {
    let mut legs: Vec<Leg> = Vec::new();
    for (name, pattern) in channels {
        let types = pattern.clone().into_iter();
        match legs.iter_mut().find(|leg| leg.source() == name) {
            Some(leg) if !leg.types.has_patterns() || pattern.is_none() => {
                let message = format!("channel '{name}' is given with and without a type");
                return Err(Failure::usage(message)
                    .hint("a channel without a type already includes all types"));
            }
            Some(leg) => leg.types.change(&types.collect::<Vec<_>>(), &[]),
            None => {
                let (local, remote) = (name.clone(), name.clone());
                legs.push(Leg { way, local, remote, types: types.collect() });
            }
        }
    }
    if let Some(renamed) = renamed {
        let [leg] = legs.as_mut_slice() else {
            return Err(Failure::usage(format!("only a single {way} can be renamed, not several"))
                .hint("add a separate bridge for each channel that you rename"));
        };
        match way {
            Direction::Export => leg.remote = renamed.clone(),
            Direction::Import => leg.local = renamed.clone(),
        }
    }
    Ok(legs)
}

/// Splits `[CHANNEL:]EXPR`. An expression has colons only within quotes, so it never begins like a
/// channel's name.
fn split_filter(text: &str) -> (Option<Name>, &str) {
    let named =
        text.split_once(':').and_then(|(name, rest)| Some((Some(name.trim().parse().ok()?), rest)));
    named.unwrap_or((None, text))
}

/// Gives a filter, which was written as `text`, to the legs of that direction and channel.
fn add_filter(
    legs: &mut [Leg],
    (way, channel): (Option<Direction>, Option<&Name>),
    filter: &str,
    text: &str,
) -> Result<(), Failure> {
    let is_meant = |leg: &Leg| {
        way.is_none_or(|way| way == leg.way)
            && channel.is_none_or(|channel| channel == leg.source())
    };
    if !legs.iter().any(is_meant) {
        return Err(Failure::usage(format!("the filter '{text}' applies to no channel"))
            .hint("name the channel as in --export or --import"));
    }
    for leg in legs.iter_mut().filter(|leg| is_meant(leg)) {
        if leg.types.filter().is_some() {
            let message = format!("the {} of '{}' is given two filters", leg.way, leg.source());
            return Err(Failure::usage(message).hint("combine them with AND or OR"));
        }
        leg.types = std::mem::take(&mut leg.types).with_filter(Some(filter));
    }
    Ok(())
}
