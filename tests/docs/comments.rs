//! Reads the doc comments from which parts of the manual are generated.

/// The lines of the doc comment that ends these lines of source, without `///`. Attributes may follow the comment.
pub(crate) fn at_end<'a>(lines: &[&'a str]) -> Vec<&'a str> {
    let above = lines.iter().rev().map(|line| line.trim()).skip_while(|line| line.starts_with("#["));
    let mut comment: Vec<&str> = above.map_while(|line| line.strip_prefix("///")).map(str::trim).collect();
    comment.reverse();
    comment
}

/// The first paragraph of a comment, as the cell of a table.
pub(crate) fn cell(comment: &[&str]) -> String {
    let paragraph = comment.split(|line| line.is_empty()).next().unwrap_or_default();
    paragraph.join(" ").trim_end_matches('.').replace('|', "\\|")
}

/// The items of the list in a comment. Each is written as `- Subject: Text.`, and becomes two cells.
pub(crate) fn items(comment: &[&str]) -> Vec<(String, String)> {
    let items = comment.chunk_by(|_, next| !next.starts_with("- ")).filter(|item| item[0].starts_with("- "));
    let cells = |item: String| {
        let (subject, text) = item[2..].split_once(": ").unwrap_or_else(|| panic!("`{item}` has no subject"));
        (subject.to_owned(), text.to_owned())
    };
    items.map(cell).map(cells).collect()
}
