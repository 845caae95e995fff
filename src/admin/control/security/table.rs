//! Tables as Riak's commands print them.

use crate::support::sorting::DynSort;

/// Draws a table with empty lines around it, or nothing if it has no rows. Each column has a title and a smallest
/// width, and is as wide as its longest cell. A cell may have several lines.
pub(super) fn table<const N: usize>(columns: [(&str, usize); N], rows: &[[String; N]]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let mut widths = columns.map(|(_, width)| width);
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = cell.lines().map(|line| line.chars().count()).fold(*width, usize::max);
        }
    }
    let border = format!("+{}+", widths.map(|width| "-".repeat(width)).join("+"));
    let line = |cells: [&str; N]| {
        let cells = cells.into_iter().zip(widths).map(|(cell, width)| centred(cell, width) + "|");
        format!("|{}", cells.collect::<String>())
    };
    let mut lines = vec![String::new(), border.clone(), line(columns.map(|(title, _)| title)), border.clone()];
    for row in rows {
        let cells = row.each_ref().map(|cell| cell.lines().collect::<Vec<_>>());
        let height = cells.iter().map(Vec::len).max().unwrap_or(0);
        let at = |index| cells.each_ref().map(|cell| cell.get(index).copied().unwrap_or_default());
        lines.extend((0..height).map(|index| line(at(index))));
    }
    lines.extend([border, String::new(), String::new()]);
    lines.join("\n")
}

/// Centres a text. As in Riak, an odd blank goes to the right. The width may exceed the limit of the standard library's
/// formats.
fn centred(text: &str, width: usize) -> String {
    let blanks = width.saturating_sub(text.chars().count());
    let left = blanks / 2;
    [&" ".repeat(left), text, &" ".repeat(blanks - left)].concat()
}

/// Joins names into lines of about `width` characters. As in Riak, the lines are sorted, but the names within a line
/// are in reverse order.
pub(super) fn listed<'a>(names: impl Iterator<Item = &'a str>, width: usize) -> String {
    let mut names: Vec<&str> = names.collect();
    names.dyn_sort();
    let mut lines: Vec<Vec<&str>> = Vec::new();
    let length = |name: &&str| name.chars().count();
    for name in names {
        match lines.last_mut() {
            Some(line) if length(&name) + line.iter().map(length).sum::<usize>() + 2 + 2 * line.len() <= width => {
                line.insert(0, name);
            }
            _ => lines.push(vec![name]),
        }
    }
    lines.iter().map(|line| line.join(", ")).collect::<Vec<_>>().join(",\n")
}
