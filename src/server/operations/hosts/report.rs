//! Checks what an agent or a node has sent.

use aqueduct_client::unstable::shorten;

use crate::types::{Code, HOST_TEXT_BYTES_MAX, HostLoad, Rejection};
use crate::wire::admin::HostReport;

/// Refuses a load that is not in percent.
pub fn check_load(load: HostLoad) -> Result<(), Rejection> {
    let values = [("cpu", load.cpu), ("memory", load.memory), ("disk", load.disk)];
    match values.into_iter().find(|(_, value)| *value > Some(100)) {
        Some((field, Some(value))) => {
            Err(Rejection::new(Code::BadRequest, format!("the report has {value} % for {field}"))
                .hint("send a percentage from 0 to 100, or null"))
        }
        _ => Ok(()),
    }
}

/// Refuses a report with invalid values. Its problem may quote a service, and becomes one short line.
pub fn checked(mut report: HostReport) -> Result<HostReport, Rejection> {
    check_load(report.load)?;
    // People write addresses into the configuration of load balancers.
    let is_address = |text: &String| {
        (1..=HOST_TEXT_BYTES_MAX).contains(&text.len())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || ".-_:[]%".contains(c))
    };
    if !report.service.iter().all(is_address) {
        let message = format!("the service of host '{}' is not an address", report.name);
        return Err(Rejection::new(Code::BadRequest, message)
            .hint(format!("use HOST:PORT, in at most {HOST_TEXT_BYTES_MAX} bytes")));
    }
    report.problem = report.problem.map(|problem| {
        shorten(&problem.replace(char::is_control, " "), HOST_TEXT_BYTES_MAX).into_owned()
    });
    Ok(report)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(service: &str, cpu: u8) -> HostReport {
        let mut report = HostReport::new("web1".parse().unwrap());
        (report.service, report.load.cpu) = (Some(service.into()), Some(cpu));
        report
    }

    #[test]
    fn invalid_values_are_refused() {
        for (service, cpu, is_valid) in [
            ("web-1.example.org:80", 100, true),
            ("[fe80::1%eth0]:80", 0, true),
            ("web1:80", 101, false),
            ("", 0, false),
            ("web1:80\nserver x", 0, false),
            (&"x".repeat(HOST_TEXT_BYTES_MAX + 1), 0, false),
        ] {
            assert_eq!(checked(report(service, cpu)).is_ok(), is_valid, "{service:?} {cpu}");
        }
    }

    #[test]
    fn a_problem_becomes_one_short_line() {
        let mut report = report("web1:80", 0);
        report.problem = Some(format!("a\n\x1b{}", "ä".repeat(HOST_TEXT_BYTES_MAX)));
        let problem = checked(report).unwrap().problem.unwrap();
        assert_eq!((&problem[..5], problem.len()), ("a  ä", HOST_TEXT_BYTES_MAX));
        assert!(problem.ends_with("ä…"), "{problem}");
    }
}
