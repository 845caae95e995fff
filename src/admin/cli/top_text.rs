//! Formats a sample of `ombak top` as plain text, or to fit a terminal window.

use indicatif::HumanBytes;

use crate::domain::printable;
use crate::support::telemetry::top::snapshot::{Busy, DiskUsage, ROWS_MAX, Rate, Snapshot};

const CURSOR_HOME: &str = "\x1b[H";
const ERASE_LINE: &str = "\x1b[2K";
const ERASE_BELOW: &str = "\x1b[J";
const BOLD: &str = "\x1b[1m";
const NORMAL: &str = "\x1b[m";
const WRAP_OFF: &str = "\x1b[?7l";
const WRAP_ON: &str = "\x1b[?7h";

/// A table whose lines are aligned and escaped.
struct Table {
    heading: String,
    rows: Vec<String>,
}

impl Table {
    /// The first `numbers` columns are aligned to the right.
    fn new<const N: usize>(heading: [&str; N], numbers: usize, rows: impl Iterator<Item = [String; N]>) -> Self {
        let mut lines = vec![heading.map(str::to_owned)];
        lines.extend(rows.map(|row| row.map(printable::line)));
        let widths: [usize; N] =
            std::array::from_fn(|at| lines.iter().map(|line| line[at].chars().count()).max().unwrap_or(0));
        let mut lines = lines.iter().map(|line| {
            let cells = line.iter().zip(widths).enumerate().map(|(at, (cell, width))| match at {
                0 => format!("{cell:>10}"),
                _ if at < numbers => format!("{cell:>width$}"),
                _ if at + 1 < N => format!("{cell:width$}"),
                _ => cell.clone(),
            });
            cells.collect::<Vec<_>>().join("  ").trim_end_matches(' ').to_owned()
        });
        Self { heading: lines.next().unwrap_or_default(), rows: lines.collect() }
    }
}

pub(super) fn plain(snapshot: &Snapshot) -> String {
    let mut text = summary(snapshot).join("\n") + "\n";
    for Table { heading, rows } in tables(snapshot) {
        let rows = if rows.is_empty() { format!("{:>10}", "none") } else { rows.join("\n") };
        text += &format!("\n{heading}\n{rows}\n");
    }
    text
}

/// Redraws the window. It leaves the terminal in its normal mode, so the command needs no cleanup after a signal.
pub(super) fn screen(snapshot: &Snapshot, columns: usize, rows: usize) -> String {
    let mut lines: Vec<_> = summary(snapshot).iter().flat_map(|line| wrapped(line, columns)).collect();
    let tables = tables(snapshot);
    // The last row stays free for the cursor.
    let rows_free = rows.saturating_sub(lines.len() + 1);
    let height = |shown: usize| tables.iter().map(|table| 1 + table.rows.len().min(shown)).sum::<usize>();
    let shown = (1..=ROWS_MAX).rev().find(|shown| height(*shown) <= rows_free).unwrap_or(1);
    let has_gaps = height(shown) + tables.len() <= rows_free;
    for table in &tables {
        let remark = match table.rows.len() {
            0 => "  (none)".to_owned(),
            count if count > shown => format!("  ({} more)", count - shown),
            _ => String::new(),
        };
        lines.extend(has_gaps.then(String::new));
        lines.push(format!("{BOLD}{}{NORMAL}", shortened(&(table.heading.clone() + &remark), columns)));
        lines.extend(table.rows.iter().take(shown).map(|row| shortened(row, columns)));
    }
    if lines.len() >= rows {
        lines.truncate(rows.saturating_sub(2));
        lines.push("The window is too small to show the rest.".to_owned());
    }
    let lines: String = lines.iter().map(|line| format!("{ERASE_LINE}{line}\n")).collect();
    // Wide characters can make a line longer than the window.
    format!("{CURSOR_HOME}{WRAP_OFF}{lines}{WRAP_ON}{ERASE_BELOW}")
}

fn shortened(line: &str, columns: usize) -> String {
    if line.chars().count() <= columns {
        line.to_owned()
    } else {
        line.chars().take(columns - 1).chain(['…']).collect()
    }
}

fn wrapped(line: &str, columns: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in line.split(' ') {
        match lines.last_mut().filter(|last| last.len() + word.len() < columns) {
            Some(last) => *last += &format!(" {word}"),
            None => lines.push(word.to_owned()),
        }
    }
    lines
}

fn summary(snapshot: &Snapshot) -> Vec<String> {
    let Snapshot { time, total, syncs, connections, undercount_per_second, notes, .. } = snapshot;
    let figures = |Rate { per_second, p50_us, p99_us }: &Rate| {
        format!("{per_second:.0}/s, median {}, p99 {}", latency(*p50_us), latency(*p99_us))
    };
    let mut lines = vec![
        format!("{time}, connections: {connections}"),
        format!("requests: {}, errors: {:.0}/s", figures(&total.rate), total.errors_per_second),
    ];
    lines.extend(syncs.as_ref().map(|syncs| format!("disk syncs: {}", figures(syncs))));
    if *undercount_per_second > 0.0 {
        lines
            .push(format!("The rates of buckets, keys and clients may be up to {undercount_per_second:.0}/s too low."));
    }
    lines.extend(notes.iter().cloned());
    lines.iter().map(printable::line).collect()
}

fn tables(snapshot: &Snapshot) -> Vec<Table> {
    let rate = |per_second: f64| format!("{per_second:.0}");
    let optional = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
    let bucket = |busy: &Busy| format!("{}{}", if busy.atomix { "Atomix map " } else { "" }, busy.bucket);
    let requests = snapshot.requests.iter().map(|kind| {
        let Rate { per_second, p50_us, p99_us } = kind.rate.rate;
        let name = format!("{} {}", kind.protocol, kind.request);
        [rate(per_second), rate(kind.rate.errors_per_second), latency(p50_us), latency(p99_us), name]
    });
    let buckets = snapshot.busiest_buckets.iter().map(|busy| [rate(busy.per_second), bucket(busy)]);
    let keys = snapshot.busiest_keys.iter().map(|busy| [rate(busy.per_second), bucket(busy), optional(&busy.key)]);
    let clients = snapshot.clients.iter().map(|group| {
        let connections = group.connections.to_string();
        [rate(group.per_second), connections, optional(&group.address), group.protocol.clone(), optional(&group.user)]
    });
    let running = snapshot.running.iter().map(|request| {
        let bucket = request.bucket.as_ref().map(|bucket| format!(" {bucket}")).unwrap_or_default();
        let state = if request.waits_for_durability { "syncing" } else { "running" };
        let name = format!("{} {}{bucket}", request.protocol, request.request);
        [duration(request.seconds), state.to_owned(), optional(&request.client), optional(&request.user), name]
    });
    let background = snapshot.background.iter().map(|work| {
        let amount = work.seconds.map(duration).or(work.count.map(|count| count.to_string()));
        [optional(&amount), work.name.clone()]
    });
    let mut tables = vec![
        Table::new(["REQ/S", "ERRORS/S", "MEDIAN", "P99", "REQUEST"], 4, requests),
        Table::new(["REQ/S", "BUSIEST BUCKET"], 1, buckets),
        Table::new(["REQ/S", "BUCKET", "BUSIEST KEY"], 1, keys),
        Table::new(["REQ/S", "CONNECTIONS", "CLIENT", "PROTOCOL", "USER"], 2, clients),
        Table::new(["AGE", "STATE", "CLIENT", "USER", "RUNNING REQUEST"], 1, running),
    ];
    tables.extend(snapshot.disk.as_ref().map(largest_buckets));
    tables.push(Table::new(["AGE/COUNT", "BACKGROUND WORK"], 1, background));
    tables
}

fn largest_buckets(disk: &DiskUsage) -> Table {
    let rest = format!("other: {}, unflushed: {}", HumanBytes(disk.other_bytes), HumanBytes(disk.unflushed_bytes));
    let rows = disk.buckets.iter().map(|size| [HumanBytes(size.bytes).to_string(), size.bucket.clone()]);
    Table::new(["EST. SIZE", &format!("LARGEST BUCKET ({rest})")], 1, rows)
}

fn latency(us: Option<u64>) -> String {
    us.map_or_else(|| "-".to_owned(), |us| duration(us as f64 / 1e6))
}

fn duration(seconds: f64) -> String {
    match seconds {
        ..0.001 => format!("{:.0} us", seconds * 1e6),
        ..1.0 => format!("{:.1} ms", seconds * 1e3),
        _ => format!("{seconds:.1} s"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_screen_fits_its_window_and_names_cannot_control_the_terminal() {
        let name = format!("\x1b]0;title\x07\n{}", "long ".repeat(40));
        let busy = vec![json!({ "bucket": "b", "key": name, "atomix": false, "per_second": 1 }); ROWS_MAX];
        let snapshot = json!({
            "time": "now", "sample_seconds": 1, "total": { "per_second": 0, "errors_per_second": 0 }, "connections": 0,
            "requests": [], "busiest_buckets": busy, "busiest_keys": busy, "undercount_per_second": 0, "running": [],
            "clients": [{ "user": name, "door": "pbc", "connections": 1, "per_second": 0 }],
            "background": [], "notes": [name],
        });
        let snapshot: Snapshot = serde_json::from_value(snapshot).unwrap();
        assert!(!plain(&snapshot).contains(['\x1b', '\x07']));
        for (columns, rows, remark) in [(80, 24, "more)"), (60, 8, "too small"), (200, 100, "(none)")] {
            let own = [CURSOR_HOME, ERASE_LINE, ERASE_BELOW, BOLD, NORMAL, WRAP_OFF, WRAP_ON];
            let text = own.iter().fold(screen(&snapshot, columns, rows), |text, code| text.replace(code, ""));
            assert!(!text.contains(['\x1b', '\x07']) && text.contains(remark), "{text}");
            assert!(text.lines().count() < rows && text.lines().all(|line| line.chars().count() <= columns), "{text}");
        }
    }
}
