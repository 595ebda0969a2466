//! Admin operations on users. The state machine checks names, tokens and limits.

use futures::{StreamExt, stream};

use super::context::AdminContext;
use super::drafts::{Draft, finished};
use crate::core::machine::{
    Command, LaneTarget, LaterRightsChange, Machine, RightsChange, WebhookUpdate, unknown_user,
};
use crate::support::env::Runtime;
use crate::types::{
    Cause, Code, Name, Opener, Rejection, Rights, Timestamp, TokenDigest, User, Validity,
};
use crate::wire::admin::{UserChange, UserList, UserReport};

/// How many lanes and webhooks of a removed user change their owner at a time.
const DISOWNED_AT_ONCE: usize = 64;

impl AdminContext {
    /// Lists the users, sorted by name.
    pub(crate) fn users(&self) -> UserList {
        let now = self.replica().now();
        let reports =
            |machine: &Machine| machine.users().map(|user| report(machine, user, now)).collect();
        UserList::new(self.replica().read(reports))
    }

    /// Adds a user whose token has this digest.
    pub(crate) async fn add_user(
        &self,
        name: Name,
        rights: Rights,
        token: TokenDigest,
        validity: Option<Validity>,
    ) -> Result<UserReport, Rejection> {
        self.disown_removed_user(&name).await?;
        let command = match (name.clone(), validity) {
            (name, None) => Command::AddUser { name, rights, token },
            (name, Some(validity)) => {
                Command::AddUserWithValidity { name, rights: rights.into(), token, validity }
            }
        };
        self.propose_for_user(command).await?;
        self.user(&name)
    }

    /// Keeps a new user from inheriting what a removed one of its name has left. On such a lane its first events
    /// could count as duplicates, and such a webhook would post to the removed user again.
    async fn disown_removed_user(&self, name: &Name) -> Result<(), Rejection> {
        self.linearize().await?;
        let opener = Opener { client: self.env().random(), attempt: 1 };
        let commands = self.replica().read(|machine| disowning(machine, name, opener));
        let mut answers = stream::iter(commands)
            .map(|command| self.execute_unchecked(command))
            .buffer_unordered(DISOWNED_AT_ONCE);
        let is_gone = |why: &Rejection| {
            matches!(why.code, Code::UnknownLane | Code::UnknownProxy | Code::UnknownChannel)
                || matches!(why.cause(), Some(Cause::UnknownWebhook { .. }))
        };
        while let Some(answer) = answers.next().await {
            answer.err().filter(|why| !is_gone(why)).map_or(Ok(()), Err)?;
        }
        Ok(())
    }

    /// Changes a user's rights.
    pub(crate) async fn change_user(
        &self,
        name: Name,
        change: UserChange,
    ) -> Result<UserReport, Rejection> {
        // The command depends on the rights that the user has now.
        self.linearize().await?;
        let command = self.replica().read(draft_user_change(name.clone(), change))?;
        self.propose_for_user(command).await?;
        self.user(&name)
    }

    /// Gives a user a new token. Its current one keeps working for `overlap_ms`.
    pub(crate) async fn rotate_user(
        &self,
        name: Name,
        token: TokenDigest,
        overlap_ms: u64,
        validity: Option<Validity>,
    ) -> Result<UserReport, Rejection> {
        let command = match (name.clone(), validity) {
            (name, None) => Command::RotateUser { name, token, overlap_ms },
            (name, Some(validity)) => {
                Command::RotateUserWithValidity { name, token, overlap_ms, validity }
            }
        };
        self.propose_for_user(command).await?;
        self.user(&name)
    }

    /// Removes a user, and returns its last report.
    pub(crate) async fn remove_user(&self, name: Name) -> Result<UserReport, Rejection> {
        // A deposed leader must not answer that a user does not exist.
        self.linearize().await?;
        let mut report = self.user(&name)?;
        self.propose_for_user(Command::RemoveUser { name }).await?;
        report.previous_token_until_ms = None;
        Ok(report)
    }

    fn user(&self, name: &Name) -> Result<UserReport, Rejection> {
        let now = self.replica().now();
        let found = self.replica().read(|machine| Some(report(machine, machine.user(name)?, now)));
        found.ok_or_else(|| unknown_user(name))
    }

    async fn propose_for_user(&self, command: Command) -> Result<(), Rejection> {
        self.replica().check_level(command.since(), "a user with an expiry or without a token")?;
        self.execute(command).await?;
        // A webhook runs only while its owner may consume.
        self.webhook_handle().notify_changed();
        Ok(())
    }
}

/// Describes a user at the log's time `now`, with dates.
fn report(machine: &Machine, user: &User, now: Timestamp) -> UserReport {
    let mut report = UserReport::new(user, now);
    report.previous_token_until_ms =
        report.previous_token_until_ms.map(|until| machine.calendar().date_ms(until));
    report.expires_ms =
        machine.token_expiry(&user.name).map(|date| date.millis_since(Timestamp(0)));
    match machine.token_validity(&user.name) {
        Validity::Unlimited => {}
        Validity::ExpiresInMs(ms) => report.lifetime_ms = Some(ms),
        Validity::NoToken => report.no_token = true,
    }
    report
}

/// The commands that give the named lanes and the webhooks of a removed user to `@system`, which no user can be.
/// An unnamed lane is opened only by its id, so no program meets one by chance.
fn disowning(machine: &Machine, user: &Name, opener: Opener) -> Vec<Command> {
    if machine.user(user).is_some() {
        return Vec::new();
    }
    let lanes = machine.lanes().filter(|lane| lane.name().is_some() && lane.owner() == Some(user));
    let lanes = lanes.map(|lane| Command::OpenOwnedLane {
        channel: lane.channel(),
        target: LaneTarget::Existing(lane.id()),
        opener,
        admin: None,
        owner: Name::system(),
        limit_checked: true,
        takes_over: true,
    });
    let webhooks = machine.webhooks().filter(|(_, hook)| hook.owner == *user && !hook.is_of_root());
    let webhooks = webhooks.map(|(proxy, _)| {
        let update = WebhookUpdate { url: None, secret: None, mode: None, owner: Name::system() };
        Command::SetWebhook { proxy: proxy.id(), update: Box::new(update) }
    });
    lanes.chain(webhooks).collect()
}

pub(super) fn draft_user_change(name: Name, change: UserChange) -> Draft {
    let UserChange {
        publish,
        consume,
        manage,
        role,
        max_connections,
        hosts,
        consume_proxies,
        read,
        append,
        ..
    } = change;
    let change = RightsChange { publish, consume, manage, role, max_connections };
    let later = Box::new(LaterRightsChange { hosts, proxies: consume_proxies, read, append });
    finished(Command::ChangeUserWithAppend { name, change, later })
}
