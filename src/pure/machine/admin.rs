//! Admins: groups of a channel's proxies or lanes that inherit its settings.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::types::{Name, Qos, Side, Subscription};

/// Settings that an admin's proxies or lanes inherit unless they set their own. An OMG
/// ConsumerAdmin groups the proxies of consumers, a SupplierAdmin the lanes of suppliers.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admin {
    pub qos: Qos,
    /// Its proxies deliver no events; its lanes accept none.
    pub suspended: bool,
    /// The events that its proxies may get, which each proxy can narrow; or the filter that the
    /// events of its lanes must pass.
    pub types: Subscription,
}

/// The admins of a channel. Each side has a default admin, which is stored only once something is
/// set on it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Admins {
    consumer: BTreeMap<Name, Admin>,
    supplier: BTreeMap<Name, Admin>,
}

impl Admins {
    fn of(&self, side: Side) -> &BTreeMap<Name, Admin> {
        match side {
            Side::Consumer => &self.consumer,
            Side::Supplier => &self.supplier,
        }
    }

    pub(super) fn of_mut(&mut self, side: Side) -> &mut BTreeMap<Name, Admin> {
        match side {
            Side::Consumer => &mut self.consumer,
            Side::Supplier => &mut self.supplier,
        }
    }

    /// The admins of a side, by name; the default one first if nothing was ever set for it.
    pub fn iter(&self, side: Side) -> impl Iterator<Item = (Name, Admin)> {
        let (default, set) = (Name::default_admin(), self.of(side));
        let unset = (!set.contains_key(&default)).then(|| (default, Admin::default()));
        let set = set.iter().map(|(name, admin)| (name.clone(), admin.clone()));
        unset.into_iter().chain(set)
    }

    /// The admin of this name, if there is one.
    pub fn get(&self, side: Side, name: &Name) -> Option<Admin> {
        let default = || (*name == Name::default_admin()).then(Admin::default);
        self.written(side, name).cloned().or_else(default)
    }

    /// Whether the default admin of a side is suspended.
    pub fn is_default_suspended(&self, side: Side) -> bool {
        let default = || self.written(side, &Name::default_admin());
        !self.of(side).is_empty() && default().is_some_and(|admin| admin.suspended)
    }

    /// The stored admin of this name; `None` for a default admin on which nothing was ever set.
    pub(super) fn written(&self, side: Side, name: &Name) -> Option<&Admin> {
        self.of(side).get(name)
    }

    /// All stored admins.
    pub(super) fn all_written(&self) -> impl Iterator<Item = (Side, &Name, &Admin)> {
        let sides = [Side::Consumer, Side::Supplier].into_iter();
        sides.flat_map(|side| self.of(side).iter().map(move |(name, admin)| (side, name, admin)))
    }
}
