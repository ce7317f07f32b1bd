//! Tables for a terminal. They fit its usual width, and lose nothing: a cell that is too long goes on in the next line.

use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

/// The most columns of a line. Some characters take two.
pub(crate) const WIDTH: usize = 100;
const GAP: &str = "  ";

/// Its columns are as wide as its first rows need, so that a long listing can be printed page by page.
pub(crate) struct Table {
    headings: &'static [&'static str],
    widths: Option<Vec<usize>>,
}

impl Table {
    pub(crate) fn new(headings: &'static [&'static str]) -> Table {
        Table { headings, widths: None }
    }

    /// The lines of these rows, and of the headings before the first.
    pub(crate) fn lines(&mut self, mut rows: Vec<Vec<String>>) -> Vec<String> {
        if rows.is_empty() {
            return Vec::new();
        }
        if self.widths.is_none() {
            rows.insert(0, self.headings.iter().map(|heading| (*heading).to_owned()).collect());
        }
        let widths = self.widths.get_or_insert_with(|| widths(&rows));
        rows.iter().flat_map(|row| lines_of(row, widths)).collect()
    }
}

fn widths(rows: &[Vec<String>]) -> Vec<usize> {
    let widest = |column: usize| rows.iter().map(|row| row[column].width()).max().unwrap_or(0);
    let mut widths: Vec<usize> = (0..rows[0].len()).map(widest).collect();
    let room = WIDTH - GAP.len() * (widths.len() - 1);
    while widths.iter().sum::<usize>() > room
        && let Some(widest) = widths.iter_mut().max()
    {
        *widest -= 1;
    }
    // Later rows may need more.
    let spare = room - widths.iter().sum::<usize>();
    *widths.last_mut().expect("a table has columns") += spare;
    widths
}

fn lines_of(row: &[String], widths: &[usize]) -> Vec<String> {
    let cells: Vec<Vec<&str>> = row.iter().zip(widths).map(|(cell, width)| wrap(cell, *width)).collect();
    let line = |n: usize| {
        let parts = cells.iter().zip(widths).map(|(cell, width)| {
            let part = cell.get(n).unwrap_or(&"");
            format!("{part}{}", " ".repeat(width.saturating_sub(part.width())))
        });
        parts.collect::<Vec<_>>().join(GAP).trim_end().to_owned()
    };
    (0..cells.iter().map(Vec::len).max().unwrap_or(0)).map(line).collect()
}

/// Cuts a text into lines, at blanks where it has some.
pub(crate) fn wrap(mut text: &str, width: usize) -> Vec<&str> {
    let mut lines = Vec::new();
    while let Some((end, next)) = overflow(text, width) {
        let blank = if next == ' ' { Some(end) } else { text[..end].rfind(' ').filter(|at| *at > 0) };
        lines.push(&text[..blank.unwrap_or(end)]);
        text = &text[blank.map_or(end, |at| at + 1)..];
    }
    lines.push(text);
    lines
}

/// The first character that does not fit into a line, and where it is. One always fits.
fn overflow(text: &str, width: usize) -> Option<(usize, char)> {
    let mut used = 0;
    text.char_indices().find(|(at, next)| {
        used += next.width().unwrap_or(0);
        used > width && *at > 0
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_fits_and_every_character_is_shown() {
        let row = |cells: [&str; 3]| cells.map(str::to_owned).to_vec();
        let mut table = Table::new(&["KEY", "N", "REASON"]);
        assert!(table.lines(Vec::new()).is_empty());
        assert_eq!(table.lines(vec![row(["a/key", "7", "why"])]), ["KEY    N  REASON", "a/key  7  why"]);
        let long = row([&"é鍵🔒".repeat(512), "12345", &"word ".repeat(100)]);
        for lines in [table.lines(vec![long.clone()]), Table::new(&["A", "B", "C"]).lines(vec![long])] {
            assert!(lines.iter().all(|line| line.width() <= WIDTH), "{lines:#?}");
            assert_eq!(["é", "word"].map(|part| lines.concat().matches(part).count()), [512, 100]);
        }
    }
}
