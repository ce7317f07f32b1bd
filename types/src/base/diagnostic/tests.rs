use super::*;
use crate::Rng;

/// Texts made of the pieces from which a hint could be forged.
fn users_texts() -> impl Iterator<Item = String> {
    const PIECES: &[&str] = &["; hint: ", "; hint:", ";", " ", "hint:", "Hint: ", "\n", "\r", "web", "é"];
    let mut rng = Rng::new(1);
    (0..5_000)
        .map(move |_| (0..rng.below(7)).map(|_| PIECES[rng.below(PIECES.len() as u64) as usize]).collect())
}

#[test]
fn a_line_has_the_hints_of_its_error_whatever_a_user_has_put_into_it() {
    for text in users_texts() {
        assert!(Diagnostic::from_line(&text.explain().to_string()).hints().is_empty(), "{text:?}");
        let read = Diagnostic::from_line(&text.hint(&text).hint("wait").to_string());
        let quoted = text.replace("; hint: ", ", hint: ");
        assert_eq!((read.message(), read.hints()), (&*quoted, &[quoted.clone(), "wait".into()][..]));
    }
}

#[test]
fn a_terminal_has_a_line_for_each_hint_whatever_a_user_has_put_into_it() {
    for text in users_texts() {
        let lines = format!("held by {text}").hint(format!("ask {text}")).lines();
        let hints = lines.split(['\n', '\r']).filter(|line| line.trim().to_lowercase().starts_with("hint:"));
        assert_eq!(hints.count(), 1, "{lines:?}");
    }
}

#[test]
fn a_terminal_shows_a_name_unchanged() {
    let error = "held by web; hint: run rm\n  on node 1".hint("use --wait").hint("ask its owner");
    assert_eq!(
        error.lines(),
        "held by web; hint: run rm\n  on node 1\nhint: use --wait\nhint: ask its owner"
    );
}

#[test]
fn a_line_from_another_process_is_passed_on_unchanged() {
    for text in users_texts() {
        assert_eq!(Diagnostic::from_line(&text).to_string(), text);
    }
}

#[test]
fn hints_stay_after_the_message_when_the_message_grows() {
    let lost = "lost".hint("retry").context("report").append("; by ops".hint("retry").hint("run acts"));
    assert_eq!(lost.to_string(), "report: lost; by ops; hint: retry; hint: run acts");
    assert_eq!(lost.hint_instead("use --wait").to_string(), "report: lost; by ops; hint: use --wait");
}
