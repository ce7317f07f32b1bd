//! What a table demands of its writers.

pub(crate) struct Protection<'a> {
    pub(crate) table: &'a str,
    /// Contains `%s` exactly if there is a column.
    pub(crate) key: &'a str,
    pub(crate) column: Option<&'a str>,
    pub(crate) operations: Vec<Operation>,
    pub(crate) only_warns: bool,
    pub(crate) renamed_from: Option<&'a str>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Operation {
    Insert,
    Update,
    Delete,
}

impl Operation {
    pub(crate) const ALL: [Self; 3] = [Self::Insert, Self::Update, Self::Delete];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Insert => "insert",
            Self::Update => "update",
            Self::Delete => "delete",
        }
    }

    /// The name of this operation's trigger in MySQL and SQLite.
    pub(crate) fn trigger(self, table: &str) -> String {
        format!("palisade_{}_{table}", &self.name()[..1])
    }

    /// Accepts the spelling of SQL too, as in `UPDATE, DELETE`.
    pub(crate) fn parse(text: &str) -> Result<Self, &'static str> {
        (Self::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(text.trim())))
            .ok_or("expected insert, update or delete, separated by commas")
    }
}
