//! `user`: manages users, their rights and their tokens.

mod keys;
mod show;

use std::path::Path;

use futures::FutureExt;

use super::existing::{self, Existing};
use super::losses::Review;
use crate::args::{Common, Format, RoleChoice, User, UserRights};
use crate::client::AdminError;
use crate::server::actions;
use crate::support::exit::{Exit, Failure};
use crate::support::new_token::{Holder, NewToken};
use crate::support::{confirm, connect, output, patterns};
use crate::types::{
    self, ChannelSet, Code, ConsumeSet, Name, Rejection, Rights, UserRole, Validity, advice,
};
use crate::wire::admin::{Answer, UserChange, UserReport};

/// Runs a `user` command.
pub async fn run(common: &Common, command: &User) -> Result<Exit, Failure> {
    match command {
        User::Add { name, rights, token_out, expires_in, no_token, if_missing } => {
            // `never` is the default, for which older nodes do too.
            let expiry = expires_in.filter(|it| *it != Validity::Unlimited);
            let validity = no_token.then_some(Validity::NoToken).or(expiry);
            return add(common, name, rights, token_out.as_deref(), validity, *if_missing).await;
        }
        User::Rotate { name, overlap, token_out, expires_in, no_token } => {
            let validity = no_token.then_some(Validity::NoToken).or(*expires_in);
            return rotate(common, name, *overlap, token_out.as_deref(), validity).await;
        }
        User::Set { name, rights, yes, dry_run } => {
            set(Review { common, yes: *yes, dry_run: *dry_run }, name, rights).await?
        }
        User::Ls => {
            let answer = connect::admin(common)?.users().await?;
            output::result(common.output, &answer, |answer| show::table(&answer.value.users));
            warn_if_open(common);
        }
        User::Show { name } => {
            let answer = find(common, name).await?;
            output::result(common.output, &answer, |answer| show::user(&answer.value));
        }
        User::Rm { name, yes, dry_run } => {
            remove(Review { common, yes: *yes, dry_run: *dry_run }, name).await?
        }
        User::Key(command) => keys::run(common, command).await?,
        User::Whoami => {
            let caller = connect::admin(common)?.whoami().await?;
            output::result(common.output, &caller, show::caller);
        }
    }
    Ok(Exit::Ok)
}

async fn add(
    common: &Common,
    name: &Name,
    flags: &UserRights,
    token_out: Option<&Path>,
    validity: Option<Validity>,
    if_missing: bool,
) -> Result<Exit, Failure> {
    let (change, mut rights) = (change(flags), Rights::default());
    rights.publish = change.publish.unwrap_or_default();
    rights.consume = change.consume.unwrap_or_default();
    rights.consume_proxies = change.consume_proxies.unwrap_or_default();
    rights.manage = change.manage.unwrap_or_default();
    rights.read = change.read.unwrap_or_default();
    rights.append = change.append.unwrap_or_default();
    rights.hosts = change.hosts.unwrap_or_default();
    (rights.role, rights.max_connections) =
        (change.role.flatten(), change.max_connections.flatten());
    if if_missing {
        let users = connect::admin(common)?.users().await?.value.users;
        if let Some(user) = users.iter().find(|user| user.name == *name) {
            compare(user, &rights, validity).accept(common.output)?;
            if token_out.is_some_and(|path| !path.exists()) {
                let hint = format!("{} makes a new token", advice!(user_rotate_to_file, name));
                output::warn("no token was written, because the cluster does not keep it", &hint);
            }
            return Ok(Exit::Ok);
        }
    }
    if validity == Some(Validity::NoToken) {
        let answer = connect::admin(common)?.add_user_without_token(name, &rights).await?;
        output::result(common.output, &answer, |answer| show::addition(&answer.value));
        warn_if_open(common);
        return Ok(Exit::Ok);
    }
    if let Some(path) = token_out.filter(|path| path.exists()) {
        return Err(Failure::usage(format!(
            "{} exists, and may hold another token",
            path.display()
        ))
        .hint("give --token-out the name of a new file"));
    }
    let (admin, token) =
        (connect::admin(common)?, NewToken::generate(&Holder::USER, name, token_out)?);
    let request = admin.add_user_with_validity(name, &rights, token.digest, validity);
    let request = request.inspect(|outcome| outcome.iter().for_each(|_| warn_if_open(common)));
    token.register(common.output, request.boxed_local(), &show::addition).await
}

fn compare(user: &UserReport, asked: &Rights, validity: Option<Validity>) -> Existing {
    let has = &user.rights;
    let of_rights = existing::other_flags(&[
        ("--publish", has.publish != asked.publish),
        ("--consume", has.consume_set() != asked.consume_set()),
        ("--manage", has.manage != asked.manage),
        ("--append", has.append != asked.append),
        ("--read", has.read != asked.read),
        ("--host", has.hosts != asked.hosts),
        ("--role", has.role != asked.role),
        ("--max-connections", has.max_connections != asked.max_connections),
    ]);
    let unmet = validity.filter(|asked| *asked != validity_of(user));
    let of_token = existing::other_flags(&[
        ("--expires-in", matches!(unmet, Some(Validity::ExpiresInMs(_)))),
        ("--no-token", unmet == Some(Validity::NoToken)),
    ]);
    Existing {
        what: format!("user '{}'", user.name),
        report: serde_json::json!(user),
        changed_by: if of_rights.is_some() { advice!(user_set) } else { advice!(user_rotate) },
        difference: of_rights.or(of_token),
        code: Code::BadRequest,
    }
}

/// The validity that a user's token was given.
pub(super) fn validity_of(user: &UserReport) -> Validity {
    if user.no_token { Validity::NoToken } else { Validity::of(user.lifetime_ms) }
}

async fn rotate(
    common: &Common,
    name: &Name,
    overlap: f64,
    token_out: Option<&Path>,
    validity: Option<Validity>,
) -> Result<Exit, Failure> {
    let overlap = connect::seconds("--overlap", overlap)?;
    let admin = connect::admin(common)?;
    let mut had_token = true;
    // Only the text speaks of the old token, and the rotation itself refuses a caller without the right.
    if common.output == Format::Table {
        match admin.users().await {
            Ok(answer) => {
                had_token = !answer.value.users.iter().any(|old| old.name == *name && old.no_token);
            }
            Err(AdminError::Refused(why)) if why.code == Code::NotAllowed => {}
            Err(error) => return Err(error.into()),
        }
    }
    let describe = |user: &UserReport| show::rotation(user, had_token, overlap);
    if validity == Some(Validity::NoToken) {
        let answer = admin.remove_user_token(name, overlap).await?;
        output::result(common.output, &answer, |answer| describe(&answer.value));
        return Ok(Exit::Ok);
    }
    let token = NewToken::generate(&Holder::USER, name, token_out)?;
    let request =
        admin.rotate_user_with_validity(name, overlap, token.digest, validity).boxed_local();
    token.register(common.output, request, &describe).await
}

async fn set(review: Review<'_>, name: &Name, flags: &UserRights) -> Result<(), Failure> {
    let common = review.common;
    let change = change(flags);
    if change == UserChange::default() {
        return Err(Failure::usage("there is nothing to change").hint(
            "give --publish, --append, --consume, --manage, --read, --host, --role or --max-connections",
        ));
    }
    let admin = connect::admin(common)?;
    let action = actions::change_user(&admin, name, &change).await?;
    let Some(answer) = review.run(action).await? else { return Ok(()) };
    output::result(common.output, &answer, |answer| show::sentence(&answer.value));
    warn_if_open(common);
    Ok(())
}

async fn remove(review: Review<'_>, name: &Name) -> Result<(), Failure> {
    let common = review.common;
    let admin = connect::admin(common)?;
    let action = actions::remove_user(&admin, name).await?;
    if confirm::is_wanted(review.yes) && action.preview.forecast.refusal.is_none() {
        eprintln!("{}", show::sentence(&find(common, name).await?.value));
    }
    let Some(answer) = review.run(action).await? else { return Ok(()) };
    output::result(common.output, &answer, |answer| {
        let token = if answer.value.no_token { "" } else { " and revoked its token" };
        format!("removed {name}{token}; the proxies that it created stay")
    });
    Ok(())
}

async fn find(common: &Common, name: &Name) -> Result<Answer<UserReport>, Failure> {
    let Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value } =
        connect::admin(common)?.users().await?;
    let value = value.users.into_iter().find(|user| user.name == *name).ok_or_else(|| {
        let message = match name.as_str() {
            types::User::ROOT => {
                "'root' is built in: it has the client token and all rights".into()
            }
            _ => format!("there is no user '{name}'"),
        };
        Rejection::new(Code::BadRequest, message)
            .hint(concat!(advice!(user_ls), " lists the users"))
    })?;
    Ok(Answer { answered_by, role, tenure, applied, linearizable, stale_ms, value })
}

/// What the flags ask for. A flag that is not given changes nothing.
fn change(flags: &UserRights) -> UserChange {
    let union = |sets: &[ChannelSet]| {
        let channels: ChannelSet = sets.iter().flat_map(ChannelSet::patterns).cloned().collect();
        patterns::note_if_expanded(&channels);
        (!sets.is_empty()).then_some(channels)
    };
    let mut change = UserChange::default();
    change.publish = union(&flags.publish);
    if !flags.consume.is_empty() {
        let consume: ConsumeSet = flags.consume.iter().cloned().collect();
        patterns::note_if_expanded(&consume.channels);
        change.consume = Some(consume.channels);
        change.consume_proxies = Some(consume.proxies);
    }
    change.manage = union(&flags.manage);
    change.read = union(&flags.read);
    change.append = union(&flags.append);
    change.hosts = union(&flags.host);
    change.role = flags.role.map(|role| match role {
        RoleChoice::Monitor => Some(UserRole::Monitor),
        RoleChoice::Operator => Some(UserRole::Operator),
        RoleChoice::None => None,
    });
    change.max_connections = flags.max_connections.map(|limit| limit.0);
    change
}

/// Warns if a request that needs a role has succeeded without a token.
fn warn_if_open(common: &Common) {
    if common.token_file.is_none() && common.token_command.is_none() {
        eprintln!(
            "warning: this node treats every client without a token as root, so rights protect \
             nothing; set client_token_file on every node"
        );
    }
}
