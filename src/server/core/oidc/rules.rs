//! The rules that map the claims of a JWT to a user.

use serde::Deserialize;
use serde_json::Value as Json;
use toml::{Table, Value as Toml};

use super::token::Claims;
use crate::types::{Name, User};

/// A token whose claims match `when` acts as `user`, which is never root.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(try_from = "Written")]
pub(super) struct Rule {
    when: Table,
    pub user: Name,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a rule with `when` and `user`")]
struct Written {
    when: Table,
    user: String,
}

impl TryFrom<Written> for Rule {
    type Error = String;

    fn try_from(Written { when, user }: Written) -> Result<Rule, String> {
        let user =
            Name::new(user).map_err(|why| format!("the user of a rule is invalid: {why}"))?;
        if user.as_str().eq_ignore_ascii_case(User::ROOT) {
            return Err("no rule may name root: name a user with the role `operator`".into());
        }
        check_conditions("when", &when).map_err(|why| format!("in a rule for '{user}', {why}"))?;
        Ok(Rule { when, user })
    }
}

fn check_conditions(name: &str, conditions: &Table) -> Result<(), String> {
    if conditions.is_empty() {
        return Err(format!(
            "`{name}` is empty, and would admit everybody: name a claim, as in {{ groups = \"ops\" }}"
        ));
    }
    conditions.iter().try_for_each(|(claim, wanted)| match wanted {
        Toml::Table(inner) => check_conditions(claim, inner),
        Toml::String(text) if text.is_empty() => {
            Err(format!("`{claim}` is empty: give it a value"))
        }
        Toml::String(_) | Toml::Integer(_) | Toml::Boolean(_) => Ok(()),
        Toml::Array(_) => Err(format!("`{claim}` is a list: write one rule for each value")),
        Toml::Float(_) | Toml::Datetime(_) => Err(format!("the value of `{claim}` needs quotes")),
    })
}

/// The user of the first rule that matches.
pub(super) fn user_of<'a>(rules: &'a [Rule], claims: &Claims) -> Option<&'a Name> {
    // At many issuers, people can enter any address.
    let trusts_email = claims.get("email_verified") == Some(&Json::Bool(true));
    let mut usable = rules.iter().filter(|rule| trusts_email || !rule.when.contains_key("email"));
    usable.find(|rule| all_match(&rule.when, claims)).map(|rule| &rule.user)
}

fn all_match(conditions: &Table, claims: &Claims) -> bool {
    conditions.iter().all(|(name, wanted)| match claims.get(name) {
        Some(Json::Array(items)) => items.iter().any(|item| is_match(wanted, item)),
        Some(claim) => is_match(wanted, claim),
        None => false,
    })
}

fn is_match(wanted: &Toml, claim: &Json) -> bool {
    match (wanted, claim) {
        (Toml::String(wanted), Json::String(claim)) => wanted == claim,
        (Toml::Integer(wanted), Json::Number(claim)) => claim.as_i64() == Some(*wanted),
        (Toml::Boolean(wanted), Json::Bool(claim)) => wanted == claim,
        (Toml::Table(wanted), Json::Object(claims)) => all_match(wanted, claims),
        _ => false,
    }
}
