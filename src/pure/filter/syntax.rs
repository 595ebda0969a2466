//! The tree of a parsed expression.

use std::cmp::Ordering;

use super::functions::Function;
use super::like::Pattern;
use super::value::{Type, Value};

/// A range of bytes in the text of an expression.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Span {
    pub start: usize,
    pub end: usize,
}

impl Span {
    pub fn of(self, text: &str) -> &str {
        &text[self.start..self.end]
    }

    /// From the start of this span to the end of `last`.
    pub fn to(self, last: Span) -> Span {
        Span { start: self.start, end: last.end }
    }

    pub fn contains(self, inner: Span) -> bool {
        self.start <= inner.start && inner.end <= self.end
    }
}

#[derive(Debug, Clone)]
pub(super) struct Expr {
    pub kind: Kind,
    /// Includes the parentheses around the expression.
    pub span: Span,
    /// The levels of operators in the expression: 0 for a literal or a name.
    pub height: usize,
    pub in_parentheses: bool,
}

/// Chains are flat, so that a long one needs no deep recursion. They apply from left to right.
#[derive(Debug, Clone)]
pub(super) enum Kind {
    Literal(Value),
    Read(Reference),
    Exists(Reference),
    Not(Box<Expr>),
    Negate(Box<Expr>),
    Logic(Box<Expr>, Vec<(Logic, Expr)>),
    Arithmetic(Box<Expr>, Vec<(Arithmetic, Expr)>),
    Compare(Box<Expr>, Comparison, Box<Expr>),
    Like {
        operand: Box<Expr>,
        pattern: Box<Pattern>,
        negated: bool,
    },
    In {
        operand: Box<Expr>,
        list: List,
        negated: bool,
    },
    /// `IN` with a list of the body. `list` reads a path.
    InData {
        operand: Box<Expr>,
        list: Box<Expr>,
        negated: bool,
    },
    /// Without a function if none has this name and number of arguments.
    Call {
        function: Option<Function>,
        name: Span,
        arguments: Vec<Expr>,
    },
}

impl Kind {
    /// Compares all but the operands.
    fn has_same_operator(&self, other: &Kind) -> bool {
        fn same_chain<T: PartialEq>(one: &[(T, Expr)], other: &[(T, Expr)]) -> bool {
            one.iter().map(|link| &link.0).eq(other.iter().map(|link| &link.0))
        }
        match (self, other) {
            // 2 and 2.0 are equal, but divide and print differently.
            (Kind::Literal(Value::Number(a)), Kind::Literal(Value::Number(b))) => {
                a.is_integer() == b.is_integer() && a.to_string() == b.to_string()
            }
            (Kind::Literal(a), Kind::Literal(b)) => a == b,
            (Kind::Read(a), Kind::Read(b)) | (Kind::Exists(a), Kind::Exists(b)) => {
                a.place == b.place
            }
            (Kind::Not(_), Kind::Not(_)) | (Kind::Negate(_), Kind::Negate(_)) => true,
            (Kind::Logic(_, a), Kind::Logic(_, b)) => same_chain(a, b),
            (Kind::Arithmetic(_, a), Kind::Arithmetic(_, b)) => same_chain(a, b),
            (Kind::Compare(_, a, _), Kind::Compare(_, b, _)) => a == b,
            (Kind::Like { pattern: a, negated, .. }, Kind::Like { pattern: b, negated: n, .. }) => {
                a == b && negated == n
            }
            (Kind::In { negated: a, .. }, Kind::In { negated: b, .. })
            | (Kind::InData { negated: a, .. }, Kind::InData { negated: b, .. }) => a == b,
            (Kind::Call { function: a, .. }, Kind::Call { function: b, .. }) => {
                a.is_some() && a == b
            }
            _ => false,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Logic {
    And,
    Or,
    Xor,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Remainder,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

impl Comparison {
    pub fn holds(self, order: Ordering) -> bool {
        match self {
            Comparison::Equal => order.is_eq(),
            Comparison::NotEqual => order.is_ne(),
            Comparison::Less => order.is_lt(),
            Comparison::LessOrEqual => order.is_le(),
            Comparison::Greater => order.is_gt(),
            Comparison::GreaterOrEqual => order.is_ge(),
        }
    }

    /// Whether the comparison is defined for numbers only.
    pub fn is_ordering(self) -> bool {
        !matches!(self, Comparison::Equal | Comparison::NotEqual)
    }
}

/// The right side of `IN`.
#[derive(Debug, Clone)]
pub(super) struct List {
    pub items: Vec<Expr>,
    /// The items in order, if all are literals of one type; otherwise empty.
    pub sorted: Vec<Value>,
}

impl List {
    pub fn new(items: Vec<Expr>) -> List {
        let literals: Option<Vec<Value>> = items.iter().map(|e| e.literal().cloned()).collect();
        let mut sorted = literals.unwrap_or_default();
        if sorted.windows(2).any(|pair| pair[0].type_of() != pair[1].type_of()) {
            sorted.clear();
        }
        sorted.sort();
        List { items, sorted }
    }
}

/// A place in the event, and where the expression names it.
#[derive(Debug, Clone)]
pub(super) struct Reference {
    pub place: Place,
    pub span: Span,
}

#[derive(Debug, Clone, PartialEq)]
pub(super) enum Place {
    /// A bare identifier, as written and in lower case.
    Attribute {
        known: Option<Attribute>,
        written: Box<str>,
        lower: Box<str>,
    },
    Field(Box<str>),
    Header(Box<str>),
    Priority,
    Size,
    Data(Vec<Segment>),
}

/// An attribute that is not stored as a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Attribute {
    SpecVersion,
    Id,
    Source,
    Type,
    Subject,
    Time,
    ContentType,
    Schema,
    Domain,
    PartitionKey,
    Priority,
    Timeout,
    Start,
    Stop,
    PackedHeader,
    PackedFields,
}

/// The bare name of an event's key.
pub(super) const KEY: &str = "key";

impl Place {
    /// The place that a bare identifier names.
    pub fn attribute(written: &str) -> Place {
        let lower = written.to_ascii_lowercase();
        let known = match lower.as_str() {
            "data" => return Place::Data(Vec::new()),
            "specversion" => Some(Attribute::SpecVersion),
            "id" => Some(Attribute::Id),
            "source" => Some(Attribute::Source),
            "type" => Some(Attribute::Type),
            "subject" => Some(Attribute::Subject),
            "time" => Some(Attribute::Time),
            "datacontenttype" => Some(Attribute::ContentType),
            "dataschema" => Some(Attribute::Schema),
            "domain" => Some(Attribute::Domain),
            "partitionkey" => Some(Attribute::PartitionKey),
            "aqpriority" => Some(Attribute::Priority),
            "aqtimeoutms" => Some(Attribute::Timeout),
            "aqstartms" => Some(Attribute::Start),
            "aqstopms" => Some(Attribute::Stop),
            "aqheader" => Some(Attribute::PackedHeader),
            "aqfields" => Some(Attribute::PackedFields),
            _ => None,
        };
        Place::Attribute { known, written: written.into(), lower: lower.into() }
    }
}

/// A part of a path into JSON.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Segment {
    Key(Box<str>),
    /// From 0, or from -1 for the last element.
    Index(i64),
}

impl Expr {
    pub fn new(kind: Kind, span: Span) -> Expr {
        let mut expr = Expr { kind, span, height: 0, in_parentheses: false };
        expr.height = expr.operands().iter().map(|e| e.height + 1).max().unwrap_or(0);
        expr
    }

    pub fn literal(&self) -> Option<&Value> {
        match &self.kind {
            Kind::Literal(value) => Some(value),
            _ => None,
        }
    }

    pub fn operands(&self) -> Vec<&Expr> {
        fn chain<'a, T>(first: &'a Expr, rest: &'a [(T, Expr)]) -> Vec<&'a Expr> {
            std::iter::once(first).chain(rest.iter().map(|(_, operand)| operand)).collect()
        }
        match &self.kind {
            Kind::Literal(_) | Kind::Read(_) | Kind::Exists(_) => Vec::new(),
            Kind::Not(operand) | Kind::Negate(operand) | Kind::Like { operand, .. } => {
                vec![operand]
            }
            Kind::Logic(first, rest) => chain(first, rest),
            Kind::Arithmetic(first, rest) => chain(first, rest),
            Kind::Compare(left, _, right) | Kind::InData { operand: left, list: right, .. } => {
                vec![left, right]
            }
            Kind::In { operand, list, .. } => [&**operand].into_iter().chain(&list.items).collect(),
            Kind::Call { arguments, .. } => arguments.iter().collect(),
        }
    }

    /// Visits the expression and all that are inside it, from left to right.
    pub fn walk<'a>(&'a self, visit: &mut dyn FnMut(&'a Expr)) {
        visit(self);
        self.operands().into_iter().for_each(|operand| operand.walk(visit));
    }

    /// Whether the two trees are equal, apart from their spans and parentheses.
    pub fn is_same(&self, other: &Expr) -> bool {
        let (ours, theirs) = (self.operands(), other.operands());
        self.kind.has_same_operator(&other.kind)
            && ours.len() == theirs.len()
            && ours.iter().zip(theirs).all(|(one, other)| one.is_same(other))
    }

    /// The parts that `AND` joins, in the order of their evaluation; or else the whole expression.
    pub fn conjuncts(&self) -> Vec<&Expr> {
        match &self.kind {
            Kind::Logic(_, rest) if rest.iter().all(|(logic, _)| *logic == Logic::And) => {
                self.operands().into_iter().flat_map(Expr::conjuncts).collect()
            }
            _ => vec![self],
        }
    }

    /// The type of the result, unless it depends on the event.
    pub fn result_type(&self) -> Option<Type> {
        match &self.kind {
            Kind::Literal(value) => Some(value.type_of()),
            Kind::Read(Reference { place: Place::Priority | Place::Size, .. })
            | Kind::Negate(_)
            | Kind::Arithmetic(..) => Some(Type::Number),
            Kind::Read(_) => None,
            Kind::Call { function, .. } => function.map(Function::result_type),
            _ => Some(Type::Bool),
        }
    }
}
