//! Collects plain values at scrape time as OpenMetrics text. The core keeps only plain counters
//! and histograms.

use std::fmt::Write;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const PREFIX: &str = "aqueduct_";
const END: &str = "# EOF\n";

/// Labels of one series, name and value.
type Labels<'a> = &'a [(&'static str, &'a str)];

#[derive(Debug, Clone, Copy)]
enum Kind {
    Gauge,
    Counter,
    /// The series of a histogram that have this suffix.
    Histogram(&'static str),
}

/// The upper bounds of a histogram's buckets, in seconds.
const BOUNDS: [f64; 16] = [
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5,
    5.0, 10.0,
];

/// Counts durations by their length.
#[derive(Debug, Default)]
pub(crate) struct Histogram {
    counts: [AtomicU64; BOUNDS.len() + 1],
    total_us: AtomicU64,
}

impl Histogram {
    pub fn observe(&self, took: Duration) {
        let bucket = BOUNDS.partition_point(|bound| *bound < took.as_secs_f64());
        self.counts[bucket].fetch_add(1, Ordering::Relaxed);
        self.total_us.fetch_add(took.as_micros() as u64, Ordering::Relaxed);
    }
}

/// One metric, whose series must follow each other in the text.
#[derive(Debug)]
struct Family {
    name: &'static str,
    text: String,
}

/// Values gathered for one scrape. Series of different metrics may be added in any order.
#[derive(Debug, Default)]
pub struct Sample(Vec<Family>);

impl Sample {
    /// Adds a gauge without labels.
    pub fn gauge(&mut self, name: &'static str, help: &'static str, value: f64) {
        self.series(name, help, Kind::Gauge, &[], value);
    }

    /// Adds a counter without labels.
    pub fn counter(&mut self, name: &'static str, help: &'static str, value: f64) {
        self.series(name, help, Kind::Counter, &[], value);
    }

    /// Adds one labelled series of a gauge.
    pub fn gauge_of(&mut self, name: &'static str, help: &'static str, labels: Labels, value: f64) {
        self.series(name, help, Kind::Gauge, labels, value);
    }

    /// Adds one labelled series of a counter.
    pub fn counter_of(
        &mut self,
        name: &'static str,
        help: &'static str,
        labels: Labels,
        value: f64,
    ) {
        self.series(name, help, Kind::Counter, labels, value);
    }

    /// Adds a histogram of seconds.
    pub(crate) fn histogram(&mut self, name: &'static str, help: &'static str, of: &Histogram) {
        let bounds = BOUNDS.iter().map(|bound| format!("{bound:?}")).chain(["+Inf".into()]);
        let mut count = 0.0;
        for (bound, bucket) in bounds.zip(&of.counts) {
            count += bucket.load(Ordering::Relaxed) as f64;
            self.series(name, help, Kind::Histogram("_bucket"), &[("le", &bound)], count);
        }
        let total_s = of.total_us.load(Ordering::Relaxed) as f64 / 1e6;
        self.series(name, help, Kind::Histogram("_sum"), &[], total_s);
        self.series(name, help, Kind::Histogram("_count"), &[], count);
    }

    fn series(&mut self, name: &'static str, help: &str, kind: Kind, labels: Labels, value: f64) {
        let (kind, suffix) = match kind {
            Kind::Gauge => ("gauge", ""),
            Kind::Counter => ("counter", "_total"),
            Kind::Histogram(suffix) => ("histogram", suffix),
        };
        // The metrics with many series are added last.
        let at = self.0.iter().rposition(|family| family.name == name).unwrap_or_else(|| {
            let text = format!("# HELP {PREFIX}{name} {help}\n# TYPE {PREFIX}{name} {kind}\n");
            self.0.push(Family { name, text });
            self.0.len() - 1
        });
        let text = &mut self.0[at].text;
        text.extend([PREFIX, name, suffix]);
        push_labels(text, labels);
        push_value(text, value);
    }

    /// The sample as OpenMetrics text, every name prefixed with `aqueduct_`.
    pub fn into_text(self) -> String {
        let families = self.0.iter().map(|family| family.text.as_str());
        families.chain([END]).collect::<Vec<_>>().concat()
    }
}

fn push_labels(text: &mut String, labels: Labels) {
    for (at, (name, value)) in labels.iter().enumerate() {
        text.extend([if at == 0 { "{" } else { "," }, name, "=\""]);
        if value.bytes().any(|byte| matches!(byte, b'\\' | b'"' | b'\n')) {
            text.push_str(&value.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n"));
        } else {
            text.push_str(value);
        }
        text.push('"');
    }
    if !labels.is_empty() {
        text.push('}');
    }
}

fn push_value(text: &mut String, value: f64) {
    // Most values are counts, and an integer is formatted several times faster than a float.
    let whole = value as i64;
    // Writing to a string cannot fail.
    let _ = match whole as f64 == value {
        true => writeln!(text, " {whole}.0"),
        false => writeln!(text, " {value:?}"),
    };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sample_becomes_openmetrics_text() {
        let mut sample = Sample::default();
        sample.gauge("term", "Raft term.", 7.0);
        sample.counter_of("accepted", "Events accepted.", &[("channel", "a")], 3.0);
        sample.gauge_of("lag", "Seconds.", &[("channel", "a"), ("consumer", "b")], 0.25);
        sample.counter_of("accepted", "Events accepted.", &[("channel", "b\"\n\\")], 4e12);
        let wanted = r#"# HELP aqueduct_term Raft term.
# TYPE aqueduct_term gauge
aqueduct_term 7.0
# HELP aqueduct_accepted Events accepted.
# TYPE aqueduct_accepted counter
aqueduct_accepted_total{channel="a"} 3.0
aqueduct_accepted_total{channel="b\"\n\\"} 4000000000000.0
# HELP aqueduct_lag Seconds.
# TYPE aqueduct_lag gauge
aqueduct_lag{channel="a",consumer="b"} 0.25
# EOF
"#;
        assert_eq!(sample.into_text(), wanted);
    }

    #[test]
    fn a_bucket_counts_all_durations_up_to_its_bound() {
        let histogram = Histogram::default();
        for ms in [1, 2, 20_000] {
            histogram.observe(Duration::from_millis(ms));
        }
        let mut sample = Sample::default();
        sample.histogram("wait", "Waits.", &histogram);
        let text = sample.into_text();
        for end in [
            " histogram",
            r#"_bucket{le="0.0005"} 0.0"#,
            r#"_bucket{le="0.001"} 1.0"#,
            r#"_bucket{le="10.0"} 2.0"#,
            r#"_bucket{le="+Inf"} 3.0"#,
            "_sum 20.003",
            "_count 3.0",
        ] {
            assert!(text.contains(&format!("aqueduct_wait{end}\n")), "{end} in {text}");
        }
    }
}
