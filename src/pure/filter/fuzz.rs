//! The entry point for fuzzing the JSON scanner.

use serde_json::Value as Json;

use super::json::Document;
use super::syntax::Segment;
use super::value::Value;

/// The value at each path of keys and indexes. `None` if the text is not JSON.
pub fn find_in_json(text: &str, paths: &[Vec<Json>]) -> Option<Vec<Option<Value>>> {
    let document = Document::scan(text)?;
    let segment = |part: &Json| match part.as_str() {
        Some(key) => Segment::Key(key.into()),
        None => Segment::Index(part.as_i64().unwrap_or_default()),
    };
    let find = |path: &Vec<Json>| {
        let path: Vec<Segment> = path.iter().map(segment).collect();
        Some(document.find(&path, &mut 0)?.scalar(&mut 0).into_owned())
    };
    Some(paths.iter().map(find).collect())
}
