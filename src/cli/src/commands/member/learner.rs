//! Explains why a learner cannot vote yet.

use std::time::Duration;

use palisade_client::{Client, NodeId, Refusal};
use palisade_types::problem::{Problem, Subject};
use palisade_types::{Diagnostic, Explain};

const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// The cluster's own account. The refusal knows only the lag, which rises even during a healthy snapshot transfer. It
/// is still used if the cluster lists no problem, or the caller may not read the list.
pub(super) async fn why_behind(client: &Client, node: NodeId, refusal: &Refusal) -> Diagnostic {
    let overview = tokio::time::timeout(ANSWER_WITHIN, client.overview()).await.ok().and_then(Result::ok);
    overview.and_then(|it| explain(node, &it.problems)).unwrap_or_else(|| refusal.explain())
}

fn explain(node: NodeId, problems: &[Problem]) -> Option<Diagnostic> {
    let its = || problems.iter().filter(|it| it.subject == Subject::Node(node));
    let causes = its().map(Problem::cause).reduce(|all, next| format!("{all}; {next}"))?;
    let hint = its().find_map(|it| it.text.hints().first());
    Some(format!("node {node} cannot vote until it has caught up ({causes})").with_hints(hint))
}

#[cfg(test)]
mod tests {
    use palisade_types::health::Reason;
    use palisade_types::problem::Severity;

    use super::*;

    #[test]
    fn only_the_problems_of_the_learner_explain_its_wait() {
        let of =
            |node, text| Problem::new(Reason::Members, Severity::Warning, Subject::Node(NodeId(node)), text);
        let all = [of(2, "the disk hangs".hint("replace it")), of(4, "receiving a snapshot".hint("wait"))];
        let expected = "node 4 cannot vote until it has caught up (receiving a snapshot)".hint("wait");
        assert_eq!(explain(NodeId(4), &all), Some(expected));
        assert_eq!(explain(NodeId(5), &all), None);
    }
}
