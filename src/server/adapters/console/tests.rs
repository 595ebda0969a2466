use std::path::{Path, PathBuf};

use http_body_util::BodyExt;

use super::*;

fn files_under(dir: &Path) -> Vec<PathBuf> {
    let paths = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let is_source = |name: &str| !name.starts_with(['.', '#']) && !name.ends_with('~');
    let paths = paths.filter(|path| is_source(&path.file_name().unwrap().to_string_lossy()));
    paths.flat_map(|path| if path.is_dir() { files_under(&path) } else { vec![path] }).collect()
}

#[tokio::test]
async fn every_file_of_the_folder_is_served() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("adapters/console/assets");
    let files = files_under(&folder);
    assert!(files.contains(&folder.join("index.html")));
    for file in &files {
        let path = match file.strip_prefix(&folder).unwrap().to_str().unwrap() {
            "index.html" => "/".to_string(),
            name => format!("/console/{name}"),
        };
        let asset = asset(&path).unwrap_or_else(|| panic!("{path} has no known media type"));
        let (head, body) = asset.answer(&HeaderMap::new()).into_parts();
        assert_eq!(head.status, StatusCode::OK, "{path}");
        assert_eq!(head.headers["content-security-policy"], POLICY, "{path}");
        assert!(body.collect().await.unwrap().to_bytes() == std::fs::read(file).unwrap(), "{path}");
    }
    assert_eq!(ASSETS.len(), files.len() + [ADVICE_FILE].len());
}

#[test]
fn a_file_is_sent_again_only_if_it_has_changed() {
    let [old, new] = [b"1", b"2"].map(|bytes| Asset::new("app.js", bytes).unwrap());
    let [old_tag, tag] = [&old, &new].map(|asset| asset.etag.to_str().unwrap());
    for (cached, status) in [
        (tag.to_string(), 304),
        (format!("W/{tag}"), 304),
        (format!("{old_tag}, {tag}"), 304),
        ("*".to_string(), 304),
        (old_tag.to_string(), 200),
        (String::new(), 200),
    ] {
        let answer = new.answer(&HeaderMap::from_iter([(IF_NONE_MATCH, cached.parse().unwrap())]));
        assert_eq!(answer.status(), status, "{cached}");
        assert_eq!(answer.headers()[ETAG], tag);
    }
}
