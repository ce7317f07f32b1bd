//! What a table demands of its writers.

pub(super) struct Protection<'a> {
    pub(super) table: &'a str,
    /// Contains `%s` exactly if there is a column.
    pub(super) key: &'a str,
    pub(super) column: Option<&'a str>,
    pub(super) operations: Vec<Operation>,
    pub(super) only_warns: bool,
    pub(super) renamed_from: Option<&'a str>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Operation {
    Insert,
    Update,
    Delete,
}

impl Operation {
    pub(super) const ALL: [Self; 3] = [Self::Insert, Self::Update, Self::Delete];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Insert => "insert",
            Self::Update => "update",
            Self::Delete => "delete",
        }
    }

    /// The name of this operation's trigger in MySQL and SQLite.
    pub(super) fn trigger(self, table: &str) -> String {
        format!("palisade_{}_{table}", &self.name()[..1])
    }

    /// Accepts the spelling of SQL too, as in `UPDATE, DELETE`.
    pub(super) fn parse(text: &str) -> Result<Self, &'static str> {
        (Self::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(text.trim())))
            .ok_or("expected insert, update or delete, separated by commas")
    }
}
