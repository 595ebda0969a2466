//! Runs the examples of `docs/reference/filters.md`.

use aqueduct::types::Event;
use aqueduct::unstable::filter::{Filter, Origin, Subject};

const MANUAL: &str = include_str!("../docs/reference/filters.md");

/// The first code block in this language.
fn block(language: &str) -> &'static str {
    let (_, rest) = MANUAL.split_once(&format!("```{language}\n")).unwrap();
    rest.split_once("\n```").unwrap().0
}

/// The rows of the table whose first column has this title, without backticks.
fn table(title: &str) -> Vec<Vec<String>> {
    let lines = MANUAL.lines().skip_while(|line| !line.starts_with(&format!("| {title} |")));
    let cells = |line: &str| line.split('|').skip(1).map(|c| c.trim().replace('`', "")).collect();
    let rows: Vec<_> = lines.skip(2).take_while(|line| line.starts_with('|')).map(cells).collect();
    assert!(!rows.is_empty(), "no table '{title}'");
    rows
}

#[test]
fn the_examples_have_their_results() {
    let event = Event::from_cloud_event(block("json").as_bytes()).unwrap().encode().unwrap();
    for row in table("expression") {
        let filter: Filter = row[0].parse().unwrap();
        let evaluation = filter.evaluate(&Subject::new(&event, &Origin::default(), 1));
        let error = evaluation.error.map(|error| match error.is_unknown() {
            true => "unknown".into(),
            false => format!("error {}", error.kind()),
        });
        assert_eq!(error.unwrap_or(evaluation.value.to_string()), row[1], "{filter}");
    }
}

#[test]
fn mistakes_are_refused_and_their_corrections_are_not() {
    for row in table("refused") {
        assert!(Filter::parse_unchecked(&row[0]).is_ok(), "{}", row[0]);
        assert!(row[0].parse::<Filter>().is_err(), "{}", row[0]);
        row[2].parse::<Filter>().unwrap();
    }
}

#[test]
fn the_parse_error_is_as_shown() {
    let error = block("text").lines().next().unwrap().parse::<Filter>().unwrap_err();
    assert_eq!(format!("{}\n{}", error.pointer(), error.hint()), block("text"));
}
