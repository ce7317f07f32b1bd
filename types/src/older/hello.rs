//! The phrases that say why a hello was refused, where protocol versions before 11 have no number for the reason.
//!
//! Older peers decide by these phrases, so the texts of current refusals must contain them too.

/// Begins the refusal of a connection that lacks TLS.
pub const TLS_REQUIRED: &str = "this node requires TLS";
/// Follows `node N ` at the start of the refusal of a removed member.
pub const HAS_LEFT: &str = "has left the cluster";
/// Follows `node N ` in the refusal of an old copy. Without it, an older node would forget the refusal at its next
/// start, and could then vote with data that it has lost.
pub const OLD_COPY: &str = "runs from an old copy";

/// Whether a refusal of credentials says that the connection lacks TLS.
pub fn needs_tls(text: &str) -> bool {
    text.starts_with(TLS_REQUIRED)
}

/// Whether a refusal of a directory says that its node was removed.
pub fn is_removal(text: &str) -> bool {
    text.contains(HAS_LEFT)
}

/// Whether a refusal of a directory says that the directory is an old copy.
pub fn is_old_copy(text: &str) -> bool {
    text.contains(OLD_COPY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_phrases_are_those_that_released_programs_know() {
        let released = ["this node requires TLS", "has left the cluster", "runs from an old copy"];
        assert_eq!([TLS_REQUIRED, HAS_LEFT, OLD_COPY], released);
    }
}
