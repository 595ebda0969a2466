//! Parses the filter expressions of a command line, before any cluster is asked.

use aqueduct_pure::filter::{Filter, ParseError, check_storable};

use super::exit::Failure;
use super::output::escape;
use crate::types::{Subscription, TypePattern};

/// The advice for an expression that the shell has split into several arguments.
pub const QUOTING_HINT: &str =
    "an expression is one argument: put it in double quotes, as in \"region = 'eu'\"";

impl From<ParseError> for Failure {
    fn from(error: ParseError) -> Failure {
        let failure = Failure::usage(error.to_string()).hint(error.hint());
        Failure { pointer: Some(error.pointer()), ..failure }
    }
}

/// Checks an expression as the cluster would.
pub fn check(expression: Option<&str>) -> Result<(), Failure> {
    check_definition(expression)?;
    expression.map(str::parse::<Filter>).transpose()?;
    Ok(())
}

/// Checks an expression that may repeat a stored one. What only a new filter must not have is left to the cluster.
pub fn check_definition(expression: Option<&str>) -> Result<(), Failure> {
    let Some(text) = expression else { return Ok(()) };
    // `--filter --raw` has lost its value, and would parse as a double negation.
    let name = text.strip_prefix("--").unwrap_or_default();
    if !name.is_empty() && name.chars().all(|c| c.is_ascii_lowercase() || c == '-') {
        let message = format!("expected a filter expression, but found the option '{text}'");
        return Err(Failure::usage(message).hint("write one, as in \"region = 'eu'\""));
    }
    Ok(check_storable(text)?)
}

/// Prints a problem of an expression as a warning on stderr, after `prefix`.
pub fn warn(prefix: &str, problem: &ParseError) {
    eprintln!("warning: {prefix}{}", escape(&problem.to_string()));
    problem.pointer().lines().for_each(|line| eprintln!("       {}", escape(line)));
    eprintln!("  try: {}", escape(problem.hint()));
}

/// The checked subscription that `--type` and `--filter` describe.
pub fn subscription(types: &[TypePattern], filter: Option<&str>) -> Result<Subscription, Failure> {
    check_definition(filter)?;
    Ok(Subscription::from_iter(types.iter().cloned()).with_filter(filter))
}
