//! Formats metrics for Prometheus, and as JSON.

use std::collections::BTreeMap;

use prometheus::proto;
use prometheus::{Encoder, TextEncoder};
use serde_json::{Map, Value as Json, json};

use super::histogram::Distribution;
use super::measure::{Measure, Value};
use super::metrics::{Metric, MetricType};

/// The media type of the text.
pub(crate) const TEXT: &str = prometheus::TEXT_FORMAT;

/// The metrics in Prometheus' text format, sorted by their names.
/// # Errors
/// When the format cannot express them.
pub(crate) fn text(measures: &[Measure]) -> prometheus::Result<Vec<u8>> {
    let families: Vec<_> = by_metric(measures).into_values().map(|of_metric| family(&of_metric)).collect();
    let mut text = Vec::new();
    TextEncoder::new().encode(&families, &mut text)?;
    Ok(text)
}

fn by_metric(measures: &[Measure]) -> BTreeMap<&'static str, Vec<&Measure>> {
    let mut by_metric: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for measure in measures {
        by_metric.entry(measure.metric.name).or_default().push(measure);
    }
    by_metric
}

fn family(measures: &[&Measure]) -> proto::MetricFamily {
    let mut family = proto::MetricFamily::default();
    if let Some(Measure { metric, .. }) = measures.first() {
        family.set_name(metric.name.to_owned());
        family.set_help(metric.description().to_owned());
        family.set_field_type(match metric.metric_type {
            MetricType::Counter => proto::MetricType::COUNTER,
            MetricType::Gauge => proto::MetricType::GAUGE,
            MetricType::Histogram => proto::MetricType::HISTOGRAM,
        });
    }
    family.set_metric(measures.iter().map(|measure| sample(measure)).collect());
    family
}

fn sample(measure: &Measure) -> proto::Metric {
    let Measure { metric, labels, value } = measure;
    let labels = metric.labels.iter().zip(labels).map(|(name, value)| {
        let mut label = proto::LabelPair::default();
        label.set_name((*name).to_owned());
        label.set_value(value.clone().into_owned());
        label
    });
    let mut sample = proto::Metric::from_label(labels.collect());
    let number = match value {
        Value::Number(number) => *number as f64,
        Value::Fraction(number) => *number,
        Value::Distribution(distribution) => {
            sample.set_histogram(histogram(metric, distribution));
            return sample;
        }
    };
    if metric.metric_type == MetricType::Counter {
        let mut counter = proto::Counter::default();
        counter.set_value(number);
        sample.set_counter(counter);
    } else {
        let mut gauge = proto::Gauge::default();
        gauge.set_value(number);
        sample.set_gauge(gauge);
    }
    sample
}

/// The sum of a distribution, and the number of values up to each bound.
fn sum_and_bounds(metric: &Metric, distribution: &Distribution) -> (f64, Vec<(f64, u64)>) {
    match metric.unit() {
        "seconds" => (distribution.seconds(), distribution.up_to_seconds()),
        // The bounds go from 64 bytes to 64 MiB.
        "bytes" => (distribution.sum() as f64, distribution.up_to_sizes(6..=26)),
        _ => (distribution.sum() as f64, distribution.up_to_sizes(0..=12)),
    }
}

fn histogram(metric: &Metric, distribution: &Distribution) -> proto::Histogram {
    let (sum, bounds) = sum_and_bounds(metric, distribution);
    let buckets = bounds.into_iter().map(|(bound, count)| {
        let mut bucket = proto::Bucket::default();
        bucket.set_upper_bound(bound);
        bucket.set_cumulative_count(count);
        bucket
    });
    let mut histogram = proto::Histogram::default();
    histogram.set_bucket(buckets.collect());
    histogram.set_sample_sum(sum);
    histogram.set_sample_count(distribution.count());
    histogram
}

/// The metrics as a JSON object, with a member for each metric. It is a number. If the metric has labels, it is a list
/// of objects with the labels and the number. A histogram has its count, its sum and three percentiles instead of a
/// number.
pub(crate) fn json(measures: &[Measure]) -> Json {
    let metrics = by_metric(measures).into_iter().map(|(name, of_metric)| {
        let values = match &of_metric[..] {
            [Measure { metric, value, .. }] if metric.labels.is_empty() => json_value(metric, value),
            several => several.iter().map(|measure| json_labelled(measure)).collect(),
        };
        (name.to_owned(), values)
    });
    Json::Object(metrics.collect())
}

fn json_labelled(Measure { metric, labels, value }: &Measure) -> Json {
    let labels = metric.labels.iter().zip(labels).map(|(name, value)| ((*name).to_owned(), Json::from(&**value)));
    let mut labelled: Map<_, _> = labels.collect();
    match json_value(metric, value) {
        Json::Object(members) => labelled.extend(members),
        number => drop(labelled.insert("value".to_owned(), number)),
    }
    Json::Object(labelled)
}

fn json_value(metric: &Metric, value: &Value) -> Json {
    match value {
        Value::Number(number) => (*number).into(),
        Value::Fraction(number) => (*number).into(),
        Value::Distribution(distribution) => {
            let count = distribution.count();
            let [half, of_95, of_99] = [50, 95, 99];
            if metric.unit() == "seconds" {
                let seconds = |percent| distribution.us_of(percent) as f64 / 1e6;
                json!({ "count": count, "sum": distribution.seconds(), "p50": seconds(half), "p95": seconds(of_95), "p99": seconds(of_99) })
            } else {
                let size = |percent| distribution.size_of(percent);
                json!({ "count": count, "sum": distribution.sum(), "p50": size(half), "p95": size(of_95), "p99": size(of_99) })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::telemetry::histogram::Histogram;
    use crate::support::telemetry::metrics;

    fn measures() -> [Measure; 5] {
        let siblings = Histogram::<1>::new();
        [1, 1, 5000].into_iter().for_each(|size| siblings.add(0, size));
        [
            Measure::labelled(&metrics::LOGINS, "ok", 2_u64),
            Measure::new(&metrics::PANICS, 1_u64),
            Measure::labelled(&metrics::LOGINS, "a \"b\"\\\n", 3_u64),
            Measure::new(&metrics::PROCESS_CPU, 0.25),
            Measure::new(&metrics::STORE_SYNC_WRITES, siblings.read(0)),
        ]
    }

    #[test]
    fn each_metric_stands_once_in_the_text() {
        let text = String::from_utf8(text(&measures()).unwrap()).unwrap();
        let logins = "# TYPE ombak_logins_total counter\nombak_logins_total{outcome=\"ok\"} 2\n\
                      ombak_logins_total{outcome=\"a \\\"b\\\"\\\\\\n\"} 3\n";
        assert!(text.contains(logins), "{text}");
        assert!(text.contains("# HELP ombak_panics_total panics"), "{text}");
        assert!(text.contains("\nprocess_cpu_seconds_total 0.25\n"), "{text}");
        for line in ["_bucket{le=\"1\"} 2", "_bucket{le=\"4096\"} 2", "_bucket{le=\"+Inf\"} 3", "_sum 5002", "_count 3"]
        {
            assert!(text.contains(&format!("\nombak_store_sync_writes{line}\n")), "{line}: {text}");
        }
    }

    #[test]
    fn labels_make_a_list_in_json() {
        let json = json(&measures());
        assert_eq!(json["ombak_panics_total"], 1);
        assert_eq!(json["ombak_logins_total"][0], json!({ "outcome": "ok", "value": 2 }));
        assert_eq!(
            json["ombak_store_sync_writes"],
            json!({ "count": 3, "sum": 5002, "p50": 1, "p95": 4609, "p99": 4609 })
        );
    }
}
