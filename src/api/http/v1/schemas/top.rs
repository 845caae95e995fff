//! The schema of a sample of the server's activity.

use serde_json::json;

use super::forms::{Named, all, described, list, object, of_type, or_null};

pub(super) fn schemas() -> Named {
    let text = || of_type("string");
    let number = || of_type("number");
    let flag = || of_type("boolean");
    let count = || json!({ "type": "integer", "minimum": 0 });
    let rate = json!({ "per_second": number(), "p50_us": or_null(count()), "p99_us": or_null(count()) });
    let mut request_rate = rate.clone();
    request_rate["errors_per_second"] = number();
    let mut named_rate = request_rate.clone();
    named_rate["door"] = text();
    named_rate["request"] = text();
    let busy = object(json!({ "bucket": text(), "key": text(), "atomix": flag(), "per_second": number() }), &["key"]);
    let client = json!({
        "address": or_null(text()), "user": or_null(text()), "door": text(), "connections": count(),
        "per_second": number(),
    });
    let running = json!({
        "seconds": number(), "door": text(), "request": text(), "client": or_null(text()), "user": or_null(text()),
        "bucket": or_null(text()), "waits_for_durability": flag(),
    });
    let disk = json!({
        "buckets": list(all(json!({ "bucket": text(), "bytes": count() }))),
        "other_bytes": count(), "unflushed_bytes": count(), "skips_buckets": flag(),
    });
    let background = json!({ "name": text(), "seconds": or_null(number()), "count": or_null(count()) });
    let top = json!({
        "time": text(), "sample_seconds": number(), "total": all(request_rate), "syncs": or_null(all(rate)),
        "connections": count(), "requests": list(all(named_rate)),
        "busiest_buckets": list(busy.clone()), "busiest_keys": list(busy),
        "undercount_per_second": described("Bucket, key and client rates may be this much too low.", number()),
        "clients": list(all(client)), "running": list(all(running)), "disk": or_null(all(disk)),
        "background": list(all(background)), "notes": described("What this sample lacks.", list(text())),
    });
    let description = "A sample of the server's activity. Each ranking has at most 20 entries. Names are meant for \
                       display: long ones are truncated, and bytes that are not UTF-8 are escaped.";
    vec![("Top", described(description, all(top)))]
}
