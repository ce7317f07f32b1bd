//! Tables for a terminal. They fit its usual width, and lose nothing: a cell that is too long goes on in the next line.

use std::borrow::Cow;

use textwrap::{Options, WordSplitter};
use unicode_width::UnicodeWidthStr;

/// The most columns of a line. Some characters take two.
pub(crate) const WIDTH: usize = 100;
const GAP: &str = "  ";
/// The width of the longest session ID, in brackets and with a comma.
const NUMBER_MAX: usize = 25;
/// No column shrinks so far that it cuts a word of this width.
const SHORT_WORD: usize = 10;

/// Its columns are as wide as its first rows need, so that a long listing can be printed page by page.
pub(crate) struct Table {
    headings: &'static [&'static str],
    width: usize,
    widths: Option<Vec<usize>>,
}

impl Table {
    pub(crate) fn new(headings: &'static [&'static str]) -> Table {
        Table { headings, width: WIDTH, widths: None }
    }

    /// A table as wide as the terminal, which would otherwise break the lines in the middle of a long number.
    pub(crate) fn fitted(headings: &'static [&'static str]) -> Table {
        let columns = rustix::termios::tcgetwinsize(std::io::stdout()).map_or(0, |size| size.ws_col.into());
        Table { width: if columns == 0 { WIDTH } else { columns }, ..Table::new(headings) }
    }

    /// The lines of these rows, and of the headings before the first.
    pub(crate) fn lines(&mut self, mut rows: Vec<Vec<String>>) -> Vec<String> {
        if rows.is_empty() {
            return Vec::new();
        }
        if self.widths.is_none() {
            rows.insert(0, self.headings.iter().map(|heading| (*heading).to_owned()).collect());
        }
        let widths = self.widths.get_or_insert_with(|| widths(&rows, self.width));
        rows.iter().flat_map(|row| lines_of(row, &widened(row, widths))).collect()
    }
}

fn widths(rows: &[Vec<String>], width: usize) -> Vec<usize> {
    let widest = |column: usize| rows.iter().map(|row| row[column].width()).max().unwrap_or(0);
    let mut widths: Vec<usize> = (0..rows[0].len()).map(widest).collect();
    let room = width.saturating_sub(GAP.len() * (widths.len() - 1));
    let least = |column: usize| {
        let words = rows.iter().flat_map(|row| row[column].split(' '));
        words
            .map(|word| if is_number(word) { word.len() } else { word.width().min(SHORT_WORD) })
            .fold(1, usize::max)
    };
    let least: Vec<usize> = (0..widths.len()).map(least).collect();
    while widths.iter().sum::<usize>() > room
        && let Some((widest, _)) =
            widths.iter_mut().zip(&least).filter(|(width, least)| **width > **least).max()
    {
        *widest -= 1;
    }
    // Later rows may need more.
    let spare = room.saturating_sub(widths.iter().sum());
    *widths.last_mut().expect("a table has columns") += spare;
    widths
}

/// An epoch, a revision or a session ID, perhaps in brackets. Users copy these, so they stay on one line.
fn is_number(word: &str) -> bool {
    let is_plain = word.bytes().all(|byte| byte.is_ascii_digit() || b"-(),;:".contains(&byte));
    is_plain && word.len() <= NUMBER_MAX && word.contains(|c: char| c.is_ascii_digit())
}

/// On a later page, a number can be wider than its column. The last column then gives way.
fn widened(row: &[String], widths: &[usize]) -> Vec<usize> {
    let least =
        |cell: &String| cell.split(' ').filter(|word| is_number(word)).map(str::len).fold(1, usize::max);
    let mut wider: Vec<usize> = row.iter().zip(widths).map(|(cell, width)| least(cell).max(*width)).collect();
    let (excess, last) = (wider.iter().sum::<usize>() - widths.iter().sum::<usize>(), wider.len() - 1);
    wider[last] = wider[last].saturating_sub(excess).max(least(&row[last]));
    wider
}

fn lines_of(row: &[String], widths: &[usize]) -> Vec<String> {
    let cells: Vec<_> = row.iter().zip(widths).map(|(cell, width)| wrap(cell, *width)).collect();
    let line = |n: usize| {
        let parts = cells.iter().zip(widths).map(|(cell, width)| {
            let part = cell.get(n).map_or("", |part| part);
            format!("{part}{}", " ".repeat(width.saturating_sub(part.width())))
        });
        parts.collect::<Vec<_>>().join(GAP).trim_end().to_owned()
    };
    (0..cells.iter().map(Vec::len).max().unwrap_or(0)).map(line).collect()
}

/// Cuts a text into lines, at blanks where it has some.
pub(crate) fn wrap(text: &str, width: usize) -> Vec<Cow<'_, str>> {
    // A key or a session ID must not be cut at its hyphen.
    textwrap::wrap(text, Options::new(width).word_splitter(WordSplitter::NoHyphenation))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_never_cut() {
        let (epoch, holder) = ("1886666666666669", "(12-1886666666666667)");
        let long = "k".repeat(300);
        let row =
            [&long, epoch, &long, &long, &long, &format!("{long} {holder} and 2 more")].map(str::to_owned);
        let headings = &["A", "B", "C", "D", "E", "F"];
        let first_page = Table::new(headings).lines(vec![row.to_vec()]);
        assert!(first_page.iter().all(|line| line.width() <= WIDTH), "{first_page:#?}");
        let mut table = Table::new(headings);
        table.lines(vec![[&long, "0", "", "", "", ""].map(str::to_owned).to_vec()]);
        for lines in [first_page, table.lines(vec![row.to_vec()])] {
            assert!(
                [epoch, holder].iter().all(|it| lines.iter().any(|line| line.contains(it))),
                "{lines:#?}"
            );
        }
    }

    #[test]
    fn the_locks_fit_a_terminal_of_80_columns() {
        let holder = "worker-7f9c4d-x2k8p:4711 (0-1886545759560533)";
        let row = ["billing/invoices/export", "advisory", "1886545759560537", "1", "2.6 s", holder];
        let mut table = Table { width: 80, ..Table::new(crate::output::columns::LOCKS) };
        let lines = table.lines(vec![row.map(str::to_owned).to_vec()]);
        assert!(lines.iter().all(|line| line.width() <= 80), "{lines:#?}");
        for whole in ["WAITING", "advisory", "1886545759560537", "(0-1886545759560533)"] {
            assert!(lines.iter().any(|line| line.contains(whole)), "{lines:#?}");
        }
    }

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
