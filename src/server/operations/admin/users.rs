//! Admin operations on users. The state machine checks names, tokens and limits.

use super::context::AdminContext;
use super::drafts::{Draft, finished};
use crate::core::machine::{Command, LaterRightsChange, RightsChange, unknown_user};
use crate::types::{Name, Rejection, Rights, TokenDigest, User};
use crate::wire::admin::{UserChange, UserList, UserReport};

impl AdminContext {
    /// Lists the users, sorted by name.
    pub(crate) fn users(&self) -> UserList {
        let users: Vec<_> = self.replica().read(|machine| machine.users().cloned().collect());
        UserList::new(users.iter().map(|user| self.user_report(user)).collect())
    }

    /// Adds a user whose token has this digest.
    pub(crate) async fn add_user(
        &self,
        name: Name,
        rights: Rights,
        token: TokenDigest,
    ) -> Result<UserReport, Rejection> {
        self.propose_for_user(Command::AddUser { name: name.clone(), rights, token }).await?;
        self.user(&name)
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
    ) -> Result<UserReport, Rejection> {
        self.propose_for_user(Command::RotateUser { name: name.clone(), token, overlap_ms })
            .await?;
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
        let user = self.replica().read(|machine| machine.user(name).cloned());
        let user = user.ok_or_else(|| unknown_user(name))?;
        Ok(self.user_report(&user))
    }

    fn user_report(&self, user: &User) -> UserReport {
        let mut report = UserReport::new(user, self.replica().now());
        report.previous_token_until_ms =
            report.previous_token_until_ms.map(|until| self.calendar().date_ms(until));
        report
    }

    async fn propose_for_user(&self, command: Command) -> Result<(), Rejection> {
        self.execute(command).await?;
        // A webhook runs only while its owner may consume.
        self.webhook_handle().notify_changed();
        Ok(())
    }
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
