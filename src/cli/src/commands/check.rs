//! `palisade check`: inside a command that `lock`, `elect` or `put` runs, whether it still holds what it was
//! given. Two must say so: the process that renews the session, which alone knows how much of the lease is
//! left, and the cluster, in a linearizable read.

use std::time::Duration;

use clap::Args;
use palisade_client::{CallError, Client, Epoch, Revision, SessionId, Standing};
use palisade_os::clock;
use palisade_tls::diagnostic_of;
use palisade_types::Explain;

use crate::args::variables::CLUSTER;
use crate::args::{Global, variable};
use crate::connect;
use crate::exec::answers::{self, Told};
use crate::exit::{self, Failure};
use crate::output::{self, row::rows};

#[derive(Args, Debug)]
pub(crate) struct CheckArgs {
    /// Print the time left on the lease, such as `12.345s`.
    ///
    /// The lease lasts this long even if all further renewals fail.
    #[arg(long)]
    pub(crate) remaining: bool,
}

/// What the environment says that this process was given.
struct Given {
    key: String,
    session: SessionId,
    /// None: an ephemeral key.
    epoch: Option<Epoch>,
    /// Where the process that keeps it answers.
    socket: String,
}

/// Checks: 0, or 84 when it is lost.
pub(crate) async fn run(global: &Global, args: &CheckArgs) -> Result<u8, Failure> {
    let given = Given::of_environment(variable)?;
    // Any other cluster would call the lock lost.
    let client = client_of_wrapper(global)?;
    // Whoever renews it knows of a loss first, also when no cluster can be reached.
    if let Err(failure) = given.left(global).await {
        // One that is stopped says nothing, but the cluster may know by now.
        if failure.code == exit::UNAVAILABLE && matches!(given.is_held(&client).await, Ok(false)) {
            return Err(given.lost("the cluster says that it is not held any more"));
        }
        return Err(failure);
    }
    if !given.is_held(&client).await? {
        return Err(given.lost("the cluster says that it is not held any more"));
    }
    let left = given.left(global).await?;
    if global.json || args.remaining {
        output::print(global, HeldJson::new(&given, left), seconds(left))?;
    }
    Ok(0)
}

/// A client that uses only the cluster of the process that runs this command.
pub(super) fn client_of_wrapper(global: &Global) -> Result<Client, Failure> {
    connect::client_for(global, if variable(CLUSTER).is_some() { CLUSTER } else { connect::CLUSTER })
}

impl Given {
    fn of_environment(variable: impl Fn(&str) -> Option<String>) -> Result<Given, Failure> {
        let given = |name: &str| {
            variable(name).ok_or_else(|| {
                Failure::usage(format!("{name} is not set").hint(
                    "run `palisade check` inside a command that `palisade lock`, `elect` or `put` started",
                ))
            })
        };
        let session = given("PALISADE_SESSION")?.parse();
        let epoch = variable("PALISADE_EPOCH").map(|text| text.parse().map(Epoch)).transpose();
        Ok(Given {
            key: given("PALISADE_KEY")?,
            session: session.map_err(|e| Failure::usage(format!("PALISADE_SESSION: {e}")))?,
            epoch: epoch.map_err(|e| Failure::usage(format!("PALISADE_EPOCH: {e}")))?,
            socket: given(answers::VARIABLE)?,
        })
    }

    fn lost(&self, why: &str) -> Failure {
        let epoch = self.epoch.map(|epoch| format!(" under epoch {epoch}")).unwrap_or_default();
        Failure::new(exit::LOST, format!("lost {}{epoch}: {why}", self.key))
    }

    /// What is left of the lease, at least.
    async fn left(&self, global: &Global) -> Result<Duration, Failure> {
        let asked = clock::moment();
        let told = answers::ask(&self.socket, global.timeout).await;
        let told = told.map_err(|e| {
            Failure::new(
                exit::OS,
                diagnostic_of(&e).context(format!("cannot query the socket in {}", answers::VARIABLE)),
            )
        })?;
        match told {
            Told::Left(left) => match left.saturating_sub(clock::moment().since(asked)) {
                Duration::ZERO => Err(self.lost("the lease has expired")),
                left => Ok(left),
            },
            Told::Gone => Err(self.lost("the `palisade` process that held it has exited or released it")),
            Told::Elsewhere => Err(Failure::new(
                exit::UNAVAILABLE,
                format!(
                    "cannot reach the `palisade` process that holds {}: it is in another network namespace",
                    self.key
                )
                .hint("run `palisade check` in the network namespace of that process"),
            )),
            Told::Silent => Err(Failure::new(
                exit::UNAVAILABLE,
                format!("the `palisade` process that holds {} does not answer", self.key)
                    .hint("check whether that process is stopped"),
            )),
        }
    }

    /// What the cluster says. A client without `read` has only the word of the process that renews the session.
    async fn is_held(&self, client: &Client) -> Result<bool, Failure> {
        match self.is_listed(client).await {
            Err(error) if error.is_not_allowed() => Ok(true),
            listed => Ok(listed?),
        }
    }

    async fn is_listed(&self, client: &Client) -> Result<bool, CallError> {
        let Some(epoch) = self.epoch else {
            let seen = client.get(&self.key).await?.value;
            // `put` may have a new session by now, and has said that the key is still its own.
            return Ok(seen.is_some_and(|row| !row.is_lasting() && !row.ending));
        };
        let seen = client.describe(&self.key).await?.value;
        let ours = seen.holders.iter().find(|h| h.session == self.session && h.epoch == epoch);
        match ours {
            Some(holder) => Ok(holder.standing == Standing::Live),
            // So many share the lock that not all are listed.
            None if seen.holding > u32::try_from(seen.holders.len()).unwrap_or(u32::MAX) => {
                self.lives(client).await
            }
            None => Ok(false),
        }
    }

    /// Whether the session lives.
    async fn lives(&self, client: &Client) -> Result<bool, CallError> {
        let before = SessionId { opened: Revision(self.session.opened.0.saturating_sub(1)), ..self.session };
        let page = client.sessions(Some(before), 1).await?;
        Ok(page.rows.first().is_some_and(|row| row.session == self.session))
    }
}

rows! {
    struct HeldJson(given: &Given, left: Duration) {
        held: bool = true,
        key: String = given.key.clone(),
        epoch: Option<u64> = given.epoch.map(|epoch| epoch.0),
        session: String = given.session.to_string(),
        remaining_ms: u64 = u64::try_from(left.as_millis()).unwrap_or(u64::MAX),
    }
}

/// As timeout(1) and our own flags read it; what is less than a millisecond is left out.
fn seconds(left: Duration) -> String {
    format!("{}.{:03}s", left.as_secs(), left.subsec_millis())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outside_a_command_and_with_nonsense_in_the_environment_it_is_a_usage_error() {
        let all = [
            ("PALISADE_KEY", "k"),
            ("PALISADE_SESSION", "0-7"),
            ("PALISADE_EPOCH", "5"),
            ("PALISADE_CHECK", "palisade-check-0"),
        ];
        let without = |left_out: &str| {
            let look = |name: &str| {
                all.iter().find(|(n, _)| *n == name && *n != left_out).map(|(_, value)| (*value).to_owned())
            };
            Given::of_environment(look)
        };
        assert!(without("").is_ok_and(|given| given.epoch == Some(Epoch(5))));
        assert!(without("PALISADE_EPOCH").is_ok_and(|given| given.epoch.is_none()), "an ephemeral key");
        for name in ["PALISADE_KEY", "PALISADE_SESSION", "PALISADE_CHECK"] {
            let failure = without(name).err().unwrap();
            assert_eq!(failure.code, exit::USAGE);
            assert!(failure.to_string().starts_with(name), "{failure}");
        }
        let nonsense = |name: &str| Some(if name == "PALISADE_SESSION" { "0-7" } else { "x" }.to_owned());
        assert_eq!(Given::of_environment(nonsense).err().map(|f| f.code), Some(exit::USAGE), "an epoch");
        assert_eq!(Given::of_environment(|_| Some("x".to_owned())).err().map(|f| f.code), Some(exit::USAGE));
    }

    #[test]
    fn what_is_left_is_said_as_our_flags_read_it() {
        let left = Duration::from_micros(12_345_999);
        assert_eq!(seconds(left), "12.345s");
        assert_eq!(crate::args::duration(&seconds(left)), Ok(Duration::from_millis(12_345)));
        assert_eq!(seconds(Duration::from_millis(7)), "0.007s");
    }
}
