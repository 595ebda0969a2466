//! Commands that add, change and remove users.

use std::sync::Arc;

use super::step::Answer;
use super::system;
use crate::machine::capacity::commonest_prefix;
use crate::machine::lifetimes::check_validity;
use crate::machine::rejections::unknown_user;
use crate::machine::{
    LaterRightsChange, Machine, Reply, RightsChange, TOKEN_OVERLAP_MS_MAX, USER_PATTERNS_MAX,
    USERS_MAX,
};
use crate::types::{
    Cause, ChannelSet, Code, Name, Rejection, Right, Rights, Timestamp, TokenDigest, User,
    Validity, advice,
};

crate::machine::commands! { |machine, place|
    AddUser { name, rights, token } => {
        run: machine.add_user(name, rights, *token, Validity::Unlimited),
        since: since_of_rights(rights), size: Small, page: None, protection: system::check_name(name), removes: None,
        stores: [Credentials(*token)], best_effort: None,
    }
    ChangeUser { name, change } => {
        run: machine.change_user(name, change, LaterRightsChange::default()),
        since: 13, size: Small, page: None, protection: Ok(()), removes: Some(("user set", Removed::Rights(name))),
        stores: [], best_effort: None,
    }
    RotateUser { name, token, overlap_ms } => {
        run: machine.rotate_user(name, *token, *overlap_ms, machine.inherited_validity(name)),
        since: 13, size: Small, page: None, protection: Ok(()), removes: None, stores: [Credentials(*token)],
        best_effort: None,
    }
    RemoveUser { name } => {
        run: machine.remove_user(name),
        since: 13, size: Small, page: None, protection: Ok(()), removes: Some(("user rm", Removed::Rights(name))),
        stores: [], best_effort: None,
    }
    ChangeUserWithHosts { name, change, hosts } => {
        run: {
            let later = LaterRightsChange { hosts: Some(hosts.clone()), ..Default::default() };
            machine.change_user(name, change, later)
        },
        since: 13, size: Small, page: None, protection: Ok(()), removes: Some(("user set", Removed::Rights(name))),
        stores: [], best_effort: None,
    }
    ChangeUserWithProxies { name, change, hosts, proxies } => {
        run: {
            let later = LaterRightsChange { hosts: hosts.clone(), proxies: Some(proxies.clone()), ..Default::default() };
            machine.change_user(name, change, later)
        },
        since: 16, size: Small, page: None, protection: Ok(()), removes: Some(("user set", Removed::Rights(name))),
        stores: [], best_effort: None,
    }
    ChangeUserWithRead { name, change, hosts, proxies, read } => {
        run: {
            let (hosts, proxies, read) = (hosts.clone(), proxies.clone(), Some(read.clone()));
            machine.change_user(name, change, LaterRightsChange { hosts, proxies, read, append: None })
        },
        since: 17, size: Small, page: None, protection: Ok(()), removes: Some(("user set", Removed::Rights(name))),
        stores: [], best_effort: None,
    }
    ChangeUserWithAppend { name, change, later } => {
        run: machine.change_user(name, change, (**later).clone()),
        since: 18, size: Small, page: None, protection: Ok(()), removes: Some(("user set", Removed::Rights(name))),
        stores: [], best_effort: None,
    }
    AddUserWithValidity { name, rights, token, validity } => {
        run: machine.add_user(name, rights, *token, *validity),
        since: 19, size: Small, page: None, protection: system::check_name(name), removes: None,
        stores: [Credentials(*token)], best_effort: None,
    }
    RotateUserWithValidity { name, token, overlap_ms, validity } => {
        run: machine.rotate_user(name, *token, *overlap_ms, *validity),
        since: 19, size: Small, page: None, protection: Ok(()), removes: None, stores: [Credentials(*token)],
        best_effort: None,
    }
}

impl Machine {
    fn add_user(
        &mut self,
        name: &Name,
        rights: &Rights,
        token: TokenDigest,
        validity: Validity,
    ) -> Answer {
        check_name(name)?;
        match self.user(name) {
            // The client repeats its request if the answer is lost.
            Some(user) if user.token == token => return Ok(Reply::Done),
            Some(_) => return Err(user_exists(name)),
            None => {}
        }
        check_rights(name, rights)?;
        check_validity(validity)?;
        self.check_token_is_unused(&token)?;
        if self.users.iter().len() >= USERS_MAX {
            let most = commonest_prefix(self.users().map(|user| &user.name));
            let message = format!("the cluster has {USERS_MAX} users, which is the limit{most}");
            return Err(Rejection::new(Code::NotAllowed, message)
                .hint(concat!("remove one with ", advice!(user_rm))));
        }
        self.begin_token_lifetime(name, validity);
        self.put_user(User::new(name.clone(), rights.clone(), token))
    }

    fn change_user(
        &mut self,
        name: &Name,
        change: &RightsChange,
        later: LaterRightsChange,
    ) -> Answer {
        let mut user = self.copy_of_user(name)?;
        user.rights = change.applied_to(&user.rights);
        user.rights.hosts = later.hosts.unwrap_or(user.rights.hosts);
        user.rights.consume_proxies = later.proxies.unwrap_or(user.rights.consume_proxies);
        user.rights.read = later.read.unwrap_or(user.rights.read);
        user.rights.append = later.append.unwrap_or(user.rights.append);
        check_rights(name, &user.rights)?;
        self.put_user(user)
    }

    /// A routine rotation must not turn a token that expires into one that does not.
    fn inherited_validity(&self, name: &Name) -> Validity {
        match self.token_validity(name) {
            Validity::NoToken => Validity::Unlimited,
            validity => validity,
        }
    }

    fn rotate_user(
        &mut self,
        name: &Name,
        token: TokenDigest,
        overlap_ms: u64,
        validity: Validity,
    ) -> Answer {
        let mut user = self.copy_of_user(name)?;
        // A repeated request must not end or extend the overlap.
        if user.token == token {
            return Ok(Reply::Done);
        }
        check_overlap(&format!("user '{name}'"), overlap_ms)?;
        check_validity(validity)?;
        self.check_token_is_unused(&token)?;
        user.previous = self.overlap_end(name, overlap_ms).map(|until| (user.token, until));
        user.token = token;
        self.begin_token_lifetime(name, validity);
        self.put_user(user)
    }

    /// The user's lanes keep its name as their owner, until they expire or are taken over. The leader takes
    /// them over before it adds a user of that name.
    fn remove_user(&mut self, name: &Name) -> Answer {
        self.user(name).ok_or_else(|| unknown_user(name))?;
        Arc::make_mut(&mut self.users).remove(name);
        Arc::make_mut(&mut self.access_keys).remove(|key| key.user == *name);
        self.prune_lifetimes();
        Ok(Reply::Done)
    }

    /// Refuses a token that a user or a member cluster has, so that each token names one principal.
    pub(super) fn check_token_is_unused(&self, token: &TokenDigest) -> Result<(), Rejection> {
        let user = self.user_by_token(token).or_else(|| self.user_by_key_token(token));
        if user.is_none() && self.member_by_token(token, Timestamp(0)).is_none() {
            return Ok(());
        }
        let message = "this token is or was that of a user or a member cluster";
        Err(Rejection::new(Code::BadRequest, message).hint("make a new token"))
    }

    fn copy_of_user(&self, name: &Name) -> Result<User, Rejection> {
        self.user(name).map(|user| User::clone(user)).ok_or_else(|| unknown_user(name))
    }

    fn put_user(&mut self, user: User) -> Answer {
        Arc::make_mut(&mut self.users).put(user);
        Ok(Reply::Done)
    }
}

/// Refuses an overlap of two tokens that is too long.
pub(super) fn check_overlap(whose: &str, overlap_ms: u64) -> Result<(), Rejection> {
    if overlap_ms <= TOKEN_OVERLAP_MS_MAX {
        return Ok(());
    }
    let days = TOKEN_OVERLAP_MS_MAX / (24 * 3_600_000);
    let message = format!("the old token of {whose} can work for at most {days} days");
    Err(Rejection::new(Code::BadRequest, message).hint("choose a shorter overlap"))
}

/// Refuses the names under which other principals appear in listings and logs.
fn check_name(name: &Name) -> Result<(), Rejection> {
    let lower = name.as_str().to_ascii_lowercase();
    let message = match Name::new(name.as_str()) {
        Err(error) => format!("the name of a user is invalid: {error}"),
        Ok(_) if lower == User::ROOT || lower == "node" || lower.starts_with("cluster.") => {
            format!(
                "the name '{name}' is reserved, like `root`, `node` and `cluster.*` in any case"
            )
        }
        Ok(_) => return Ok(()),
    };
    Err(Rejection::new(Code::BadRequest, message).hint("choose another name"))
}

fn check_rights(name: &Name, rights: &Rights) -> Result<(), Rejection> {
    let sets = Right::ALL.iter().map(|right| rights.channels(*right)).chain([&rights.hosts]);
    let patterns =
        sets.flat_map(ChannelSet::patterns).count() + rights.consume_proxies.patterns().count();
    if patterns > USER_PATTERNS_MAX {
        let message = format!(
            "user '{name}' would have {patterns} patterns, and the limit is {USER_PATTERNS_MAX}"
        );
        return Err(Rejection::new(Code::BadRequest, message)
            .hint("cover several channels with one pattern, such as `shop.*`"));
    }
    if rights.max_connections == Some(0) {
        let message = format!("the connection limit of user '{name}' must be at least 1");
        return Err(Rejection::new(Code::BadRequest, message)
            .hint(concat!("to keep a user out, remove it with ", advice!(user_rm))));
    }
    Ok(())
}

fn user_exists(name: &Name) -> Rejection {
    Cause::UserExists { name: name.clone() }.rejection()
}

/// The protocol version that a user with these rights needs.
fn since_of_rights(rights: &Rights) -> u16 {
    if !rights.append.is_empty() {
        18
    } else if !rights.read.is_empty() {
        17
    } else if !rights.consume_proxies.is_empty() {
        16
    } else {
        13
    }
}
