//! The model of users: a list that is searched, and a refusal for each rule.

use super::{Answer, Model, refuse};
use crate::machine::{Reply, RightsChange, TOKEN_OVERLAP_MS_MAX};
use crate::types::{Code, Name, Rejection, Rights, Timestamp, TokenDigest, User};

fn require(holds: bool) -> Result<(), Rejection> {
    if holds { Ok(()) } else { Err(refuse(Code::BadRequest)) }
}

impl Model {
    pub fn user_by_token(&self, token: &TokenDigest) -> Option<&User> {
        let has =
            |user: &&User| user.token == *token || user.previous.is_some_and(|old| old.0 == *token);
        self.users.values().find(has)
    }

    fn is_unused(&self, token: &TokenDigest) -> bool {
        self.user_by_token(token).is_none()
            && self.clusters.values().all(|(digest, _)| digest != token)
    }

    pub(super) fn add_user(&mut self, name: &Name, rights: &Rights, token: TokenDigest) -> Answer {
        if let Some(user) = self.users.get(name) {
            return require(user.token == token).map(|()| Reply::Done);
        }
        require(
            name.as_str() != "Root" && rights.max_connections != Some(0) && self.is_unused(&token),
        )?;
        self.users.insert(name.clone(), User::new(name.clone(), rights.clone(), token));
        Ok(Reply::Done)
    }

    pub(super) fn change_user(&mut self, name: &Name, change: &RightsChange) -> Answer {
        require(change.max_connections != Some(Some(0)))?;
        let rights = &mut self.users.get_mut(name).ok_or(refuse(Code::BadRequest))?.rights;
        change.publish.iter().for_each(|set| rights.publish = set.clone());
        change.consume.iter().for_each(|set| rights.consume = set.clone());
        change.manage.iter().for_each(|set| rights.manage = set.clone());
        change.role.iter().for_each(|role| rights.role = *role);
        change.max_connections.iter().for_each(|max| rights.max_connections = *max);
        Ok(Reply::Done)
    }

    pub(super) fn rotate_user(
        &mut self,
        name: &Name,
        token: TokenDigest,
        overlap_ms: u64,
    ) -> Answer {
        let is_unused = self.is_unused(&token);
        let user = self.users.get_mut(name).ok_or(refuse(Code::BadRequest))?;
        if user.token != token {
            require(is_unused && overlap_ms <= TOKEN_OVERLAP_MS_MAX)?;
            let until = Timestamp(self.stamp.0 + overlap_ms * 1000);
            user.previous = Some((user.token, until)).filter(|_| until > self.stamp);
            user.token = token;
        }
        Ok(Reply::Done)
    }

    pub(super) fn remove_user(&mut self, name: &Name) -> Answer {
        require(self.users.remove(name).is_some()).map(|()| Reply::Done)
    }
}
