//! Finds the selectors that an event can pass, without evaluating the others.
//!
//! The filters of a selector are a list of conditions that must all hold. If one of them is
//! `key = literal` or `key IN (literals)`, and those before it (the *guards*) hold, an event with
//! another key does not pass and causes no error. Selectors with the same guards and
//! key expression form a [`Group`], which evaluates the guards and the key once for all. Whenever
//! that fails, all its members are evaluated, so that each gets its own error.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use super::eval::{Evaluator, Fault};
use super::limits::EVALUATION_STEPS_MAX;
use super::number::Number;
use super::syntax::{Comparison, Expr, Kind};
use super::value::{Type, Value};
use super::{Selector, Subject};

/// The conditions of a selector that are considered, from the first.
const CONDITIONS_MAX: usize = 16;

/// Members are positions in the set.
#[derive(Debug, Default)]
pub(super) struct Index {
    pub groups: Vec<Group>,
    /// The members that are evaluated for every event.
    pub ungrouped: Vec<usize>,
    /// The members whose filters do not parse.
    pub unparsed: Vec<usize>,
}

#[derive(Debug)]
pub(super) struct Group {
    pub members: Vec<usize>,
    /// The number of events for which some members were not evaluated.
    pub skipped: AtomicU64,
    /// A member, if all have its type patterns.
    patterns_of: Option<Arc<Selector>>,
    guards: Vec<Expr>,
    key: Expr,
    cast: Option<Type>,
    by_text: BTreeMap<Box<str>, Vec<usize>>,
    by_number: BTreeMap<Number, Vec<usize>>,
    /// Whether a literal is not a number, and so fails when the event's value is one.
    fails_for_numbers: bool,
}

/// A condition that compares a key expression with literals.
struct Equality<'a> {
    key: &'a Expr,
    /// The type that the event's value is cast to. With `None` the literals are cast to its type.
    cast: Option<Type>,
    literals: Vec<&'a Value>,
}

/// What the members of a group have in common: the texts of guards and key, and the cast.
type Shape<'a> = (Vec<&'a str>, &'a str, Option<Type>);

/// A way to index a member.
struct Choice<'a> {
    shape: Shape<'a>,
    guards: Vec<&'a Expr>,
    equality: Equality<'a>,
}

impl Index {
    pub fn new(selectors: &[Arc<Selector>]) -> Index {
        let choices: Vec<Vec<Choice>> = selectors.iter().map(|s| choices(s)).collect();
        let mut distinct: BTreeMap<&Shape, BTreeSet<&[&Value]>> = BTreeMap::new();
        for choice in choices.iter().flatten() {
            distinct.entry(&choice.shape).or_default().insert(&choice.equality.literals);
        }
        let mut index = Index::default();
        let mut shapes: BTreeMap<&Shape, Vec<(usize, &Choice)>> = BTreeMap::new();
        for (member, choices) in choices.iter().enumerate() {
            // The first of the conditions that tell the most members apart.
            match choices.iter().rev().max_by_key(|choice| distinct[&choice.shape].len()) {
                Some(choice) => shapes.entry(&choice.shape).or_default().push((member, choice)),
                None if selectors[member].stages().is_ok() => index.ungrouped.push(member),
                None => index.unparsed.push(member),
            }
        }
        for members in shapes.into_values() {
            match members[..] {
                [(alone, _)] => index.ungrouped.push(alone),
                _ => index.groups.push(Group::new(&members, selectors)),
            }
        }
        index
    }
}

fn choices(selector: &Selector) -> Vec<Choice<'_>> {
    let filters = selector.stages().unwrap_or_default().iter().map(|stage| &stage.filter);
    let conditions = filters.flat_map(|f| f.root.conjuncts().into_iter().map(|e| (&*f.text, e)));
    let (mut choices, mut guards, mut texts) = (Vec::new(), Vec::new(), Vec::new());
    for (text, condition) in conditions.take(CONDITIONS_MAX) {
        if let Some(equality) = Equality::of(condition) {
            let shape = (texts.clone(), equality.key.span.of(text), equality.cast);
            choices.push(Choice { shape, guards: guards.clone(), equality });
        }
        guards.push(condition);
        texts.push(condition.span.of(text));
    }
    choices
}

impl Equality<'_> {
    fn of(condition: &Expr) -> Option<Equality<'_>> {
        let (key, cast, literals) = match &condition.kind {
            Kind::Compare(left, Comparison::Equal, right) => match right.literal() {
                Some(literal) => (left, Some(literal.type_of()), vec![literal]),
                None => (right, None, vec![left.literal()?]),
            },
            Kind::In { operand, list, negated: false } => {
                (operand, None, list.items.iter().map(Expr::literal).collect::<Option<_>>()?)
            }
            _ => return None,
        };
        (cast != Some(Type::Bool)).then_some(Equality { key, cast, literals })
    }
}

impl Group {
    fn new(members: &[(usize, &Choice)], selectors: &[Arc<Selector>]) -> Group {
        let (first, Choice { guards, equality, .. }) = members[0];
        let has_same_patterns = |(member, _): &(usize, &Choice)| {
            let (one, other) = (selectors[first].interest(), selectors[*member].interest());
            one.own.iter().eq(other.own.iter()) && one.admin.iter().eq(other.admin.iter())
        };
        let mut group = Group {
            members: members.iter().map(|(member, _)| *member).collect(),
            skipped: AtomicU64::new(0),
            patterns_of: members.iter().all(has_same_patterns).then(|| selectors[first].clone()),
            guards: guards.iter().copied().cloned().collect(),
            key: equality.key.clone(),
            cast: equality.cast,
            by_text: BTreeMap::new(),
            by_number: BTreeMap::new(),
            fails_for_numbers: false,
        };
        for (member, choice) in members {
            choice.equality.literals.iter().for_each(|literal| group.insert(literal, *member));
        }
        group
    }

    fn insert(&mut self, literal: &Value, member: usize) {
        let add = |members: &mut Vec<usize>| {
            if members.last() != Some(&member) {
                members.push(member);
            }
        };
        add(self.by_text.entry(literal.borrowed().into_text().into()).or_default());
        match literal.to_number() {
            Some(number) => add(self.by_number.entry(number).or_default()),
            None => self.fails_for_numbers = true,
        }
    }

    /// The members that may pass the event or fail on it.
    pub fn candidates(&self, subject: &Subject, steps: &mut usize) -> &[usize] {
        if self.patterns_of.as_ref().is_some_and(|member| !member.wants_type(subject, steps)) {
            return &[];
        }
        let mut evaluator = Evaluator::new(subject);
        let found = self.look_up(&mut evaluator);
        *steps += evaluator.steps;
        // Near the limit, a member's further steps decide whether its evaluation fails.
        let is_far_from_limit = evaluator.steps < EVALUATION_STEPS_MAX / 4;
        let is_certain = is_far_from_limit && !evaluator.has_met_malformed_json();
        found.ok().filter(|_| is_certain).unwrap_or(&self.members)
    }

    fn look_up<'g: 's, 's>(
        &'g self,
        evaluator: &mut Evaluator<'s, '_>,
    ) -> Result<&'g [usize], Fault<'g>> {
        for guard in &self.guards {
            if !evaluator.truth(guard)? {
                return Ok(&[]);
            }
        }
        let value = evaluator.value(&self.key)?;
        let found = match self.cast.unwrap_or(value.type_of()) {
            Type::Text => self.by_text.get(&*evaluator.cast_to_text(value)),
            Type::Number if !self.fails_for_numbers => {
                self.by_number.get(&evaluator.cast_to_number(&value, &self.key)?)
            }
            _ => Some(&self.members),
        };
        Ok(found.map_or(&[], Vec::as_slice))
    }
}
