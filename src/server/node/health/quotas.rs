//! The use and the limits of quotas.

use crate::support::metrics::Sample;
use crate::types::QuotaResource;
use crate::wire::admin::QuotaList;

pub(super) fn metrics(list: &QuotaList, sample: &mut Sample) {
    for quota in &list.quotas {
        for resource in QuotaResource::ALL {
            let labels = [("quota", quota.name.as_str()), ("resource", resource.as_str())];
            let help = "What the channels under a quota use, without their history.";
            sample.gauge_of("quota_used", help, &labels, quota.used.of(*resource) as f64);
            if let Some(max) = quota.spec.limit(*resource) {
                sample.gauge_of("quota_limit", "A limit of a quota.", &labels, max as f64);
            }
        }
    }
}
