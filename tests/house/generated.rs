//! Keeps the generated tables in the manual up to date.
//!
//! A table starts after the line `<!-- generated: PREFIX... -->` and ends at the next empty line. Each row belongs to
//! the table that lists the longest prefix of the row's name. The prefix `*` matches all remaining rows. Rows are
//! sorted in the order of the prefixes, and otherwise keep their order.

use std::fs;

use super::source::read;

pub struct Row {
    name: String,
    /// Written before this row if it is the first of its table.
    header: String,
    text: String,
}

impl Row {
    pub fn new<const N: usize>(name: &str, columns: [&str; N], cells: [&str; N]) -> Self {
        let header = format!("{}|{}\n", table_line(&columns), "---|".repeat(N));
        Self { name: name.to_owned(), header, text: table_line(&cells) }
    }

    /// A paragraph that takes the place of a table. It is indented, because a fenced block would be run as an example.
    pub fn preformatted(name: &str, paragraph: &str) -> Self {
        let text = format!("    {}\n", paragraph.replace('\n', "\n    "));
        Self { name: name.to_owned(), header: String::new(), text }
    }
}

fn table_line(cells: &[&str]) -> String {
    let cells: Vec<String> = cells.iter().map(|cell| cell.replace('|', "\\|")).collect();
    let line = format!("| {} |", cells.join(" | "));
    line.split_whitespace().collect::<Vec<_>>().join(" ") + "\n"
}

/// The prefixes in a marker line. Other lines have none.
fn prefixes(line: &str) -> Vec<&str> {
    let list = line.strip_prefix("<!-- generated:").and_then(|rest| rest.strip_suffix("-->"));
    list.unwrap_or_default().split_whitespace().map(|prefix| prefix.trim_end_matches('*')).collect()
}

fn longest_prefix<'a>(prefixes: &[&'a str], name: &str) -> &'a str {
    let matching = prefixes.iter().copied().filter(|&prefix| name.starts_with(prefix));
    matching.max_by_key(|prefix| prefix.len()).unwrap_or_else(|| panic!("no table lists a prefix of `{name}`"))
}

fn regenerate(page: &str, rows: &[Row]) -> String {
    let all_prefixes: Vec<&str> = page.lines().flat_map(prefixes).collect();
    assert!(!all_prefixes.is_empty(), "the page has no generated table");
    let mut result = String::new();
    let mut lines = page.lines().peekable();
    while let Some(line) = lines.next() {
        result.extend([line, "\n"]);
        let mut table: Vec<&Row> = Vec::new();
        for prefix in prefixes(line) {
            let count_before = table.len();
            table.extend(rows.iter().filter(|row| longest_prefix(&all_prefixes, &row.name) == prefix));
            assert!(table.len() > count_before, "the prefix `{prefix}` selects no row in {line}");
        }
        if let Some(first) = table.first() {
            result.push_str(&first.header);
            result.extend(table.iter().map(|row| row.text.as_str()));
            while lines.next_if(|old_row| !old_row.is_empty()).is_some() {}
        }
    }
    result
}

/// Fails unless the page's generated tables contain exactly these rows. With `UPDATE_DOCS`, rewrites them instead.
pub fn check_page(path: &str, rows: &[Row]) {
    let page = read(path);
    let expected = regenerate(&page, rows);
    if page != expected {
        let may_update = std::env::var_os("UPDATE_DOCS").is_some();
        assert!(may_update, "{path} is outdated: run `UPDATE_DOCS=1 cargo test --test house`");
        // Other tests read the page concurrently, so replace it atomically.
        let temporary = format!("{path}.new");
        fs::write(&temporary, expected).unwrap();
        fs::rename(&temporary, path).unwrap();
    }
}

#[test]
fn rows_replace_the_table_with_the_longest_matching_prefix() {
    let rows = ["x|y", "ab", "ac"].map(|name| Row::new(name, ["name"], [name]));
    let page = "<!-- generated: a * -->\n| outdated |\n\nProse.\n\n<!-- generated: ab -->\n";
    let expected = "<!-- generated: a * -->\n| name |\n|---|\n| ac |\n| x\\|y |\n\nProse.\n\n\
                    <!-- generated: ab -->\n| name |\n|---|\n| ab |\n";
    assert_eq!(regenerate(page, &rows), expected);
    assert_eq!(regenerate(expected, &rows), expected);
}

#[test]
#[should_panic(expected = "no table lists a prefix of `b`")]
fn a_row_without_a_table_is_an_error() {
    regenerate("<!-- generated: a -->\n", &["a", "b"].map(|name| Row::new(name, ["name"], [name])));
}
