//! The socket through which a command reads and writes its key's note. A session belongs to one connection, so only
//! the wrapper can write. Every local process can find the socket, so each request carries a secret.
//!
//! A connection has one request and one answer, in JSON. A request that is cut short does not parse, and writes nothing.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use palisade_client::{CallError, Client, Epoch, Guard, LostReason, Note, Value};
use palisade_tls::diagnostic_of;
use palisade_types::limits::VALUE_BYTES_MAX;
use palisade_types::{Diagnostic, Explain};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{UnixListener, UnixStream};
use tokio::task::JoinSet;

use super::answers;
use super::hold::{Granted, Held};
use crate::args::variable;
use crate::connect;
use crate::exit::{self, Failure};

/// Holds the name of the socket, a colon, and the secret.
pub(crate) const VARIABLE: &str = "PALISADE_NOTE_SECRET";
/// A byte takes up to four characters. The rest is for the other fields.
const MESSAGE_BYTES_MAX: u64 = 5 * VALUE_BYTES_MAX as u64;
/// Connections that are served at a time. Others wait in the kernel, where they cost no descriptor.
const CONNECTIONS_MAX: usize = 64;
/// How long a connection may take to send its request, or to take its answer.
const TRANSFER_TIME: Duration = Duration::from_secs(5);

#[derive(Serialize, Deserialize)]
struct Request {
    secret: String,
    /// The grant that the variables of the command name. A wrapper of 0.2.0 does not answer without these two fields.
    session: String,
    fence: String,
    /// None to read.
    write: Option<Vec<u8>>,
}

#[derive(Serialize, Deserialize)]
enum Answer {
    Note { value: Vec<u8>, epoch: u64 },
    Nothing,
    Failed { status: u8, message: String },
}

/// The wrapper's end.
pub(crate) struct NoteSocket {
    listener: UnixListener,
    name: String,
    secret: String,
    /// The last write may have taken effect without the guard's knowledge.
    in_doubt: bool,
}

impl NoteSocket {
    pub(crate) fn open() -> Result<NoteSocket, Failure> {
        let opened = answers::listen("note").and_then(|(listener, name)| {
            Ok(NoteSocket { listener, name, secret: answers::random()?, in_doubt: false })
        });
        opened.map_err(|e| Failure::new(exit::OS, format!("cannot open a socket for `palisade note`: {e}")))
    }

    /// What the command needs in its environment.
    pub(crate) fn variable(&self) -> (&'static str, String) {
        (VARIABLE, format!("{}:{}", self.name, self.secret))
    }

    /// Carries out requests one after the other. Transfers are tasks, so a slow asker delays no other.
    pub(crate) async fn serve(mut self, client: &Client, kept: &impl Granted) -> Infallible {
        let mut transfers = JoinSet::new();
        loop {
            tokio::select! {
                accepted = self.listener.accept(), if transfers.len() < CONNECTIONS_MAX => match accepted {
                    Ok((asker, _)) => drop(transfers.spawn(take_request(asker))),
                    Err(_) => tokio::time::sleep(answers::REST).await,
                },
                Some(done) = transfers.join_next() => if let Ok(Some((mut asker, request))) = done {
                    let answer = match self.carry_out(request, client, kept).await {
                        Ok(Some(note)) => Answer::Note { value: note.value.to_vec(), epoch: note.epoch.0 },
                        Ok(None) => Answer::Nothing,
                        Err(failure) => Answer::Failed { status: failure.code, message: failure.to_string() },
                    };
                    transfers.spawn(async move {
                        let _ = tokio::time::timeout(TRANSFER_TIME, send(&mut asker, &answer)).await;
                        None
                    });
                },
            }
        }
    }

    async fn carry_out(
        &mut self,
        request: Request,
        client: &Client,
        kept: &impl Granted,
    ) -> Result<Option<Note>, Failure> {
        let guard = kept.guard();
        self.admit(&request, guard)?;
        if !kept.is_valid() {
            // The clock may know before the client's task does.
            let reason = tokio::time::timeout(Duration::ZERO, kept.lost()).await;
            return Err(kept.failure(reason.unwrap_or(LostReason::DeadlinePassed)));
        }
        let Some(value) = request.write else {
            return match self.in_doubt {
                true => Ok(client.note(guard.fence().key()).await?.value),
                false => Ok(guard.note()),
            };
        };
        match guard.set_note(value).await {
            Ok(()) => {
                self.in_doubt = false;
                Ok(None)
            }
            Err(CallError::SessionLost(reason)) => Err(kept.failure(reason)),
            Err(error @ CallError::Refused(_)) => Err(connect::failure(&error)),
            Err(error) => {
                self.in_doubt = true;
                Err(Failure::new(connect::code(&error), error.append("; the note may still be written")))
            }
        }
    }

    fn admit(&self, request: &Request, guard: &Guard) -> Result<(), Failure> {
        // The time of the comparison must not show how much of a guess was right.
        let differs = self.secret.bytes().zip(request.secret.bytes()).fold(0, |all, (a, b)| all | (a ^ b));
        if differs != 0 || request.secret.len() != self.secret.len() {
            return Err(Failure::usage(format!("{VARIABLE} has the wrong secret")));
        }
        if request.session != guard.session().to_string() || request.fence != guard.fence().to_ascii() {
            return Err(no_wrapper());
        }
        Ok(())
    }
}

async fn take_request(mut asker: UnixStream) -> Option<(UnixStream, Request)> {
    let request = tokio::time::timeout(TRANSFER_TIME, receive(&mut asker)).await.ok()?.ok()?;
    Some((asker, request))
}

async fn send(stream: &mut UnixStream, message: &impl Serialize) -> io::Result<()> {
    stream.write_all(&serde_json::to_vec(message)?).await?;
    stream.shutdown().await
}

async fn receive<T: DeserializeOwned>(stream: &mut UnixStream) -> io::Result<T> {
    let mut bytes = Vec::new();
    stream.take(MESSAGE_BYTES_MAX).read_to_end(&mut bytes).await?;
    Ok(serde_json::from_slice(&bytes)?)
}

fn no_wrapper() -> Failure {
    Failure::usage("this command does not hold a key that can have a note".hint(
        "run it under `palisade lock`, `elect` or `once`. To read a \
         note from anywhere, run `palisade note get KEY`",
    ))
}

/// The command's end: the innermost wrapper around this process.
pub(crate) struct Wrapper {
    pub(crate) key: String,
    socket: String,
    request: Request,
}

impl Wrapper {
    pub(crate) fn of_environment() -> Result<Wrapper, Failure> {
        let given = |name| variable(name).ok_or_else(no_wrapper);
        let both = given(VARIABLE)?;
        let (socket, secret) = both.split_once(':').ok_or_else(no_wrapper)?;
        let (session, fence) = (given("PALISADE_SESSION")?, given("PALISADE_FENCE")?);
        let request = Request { secret: secret.to_owned(), session, fence, write: None };
        Ok(Wrapper { key: given("PALISADE_KEY")?, socket: socket.to_owned(), request })
    }

    /// Writes these bytes, or reads the note if there are none.
    pub(crate) async fn ask(self, write: Option<Vec<u8>>, within: Duration) -> Result<Option<Note>, Failure> {
        let Wrapper { key, socket, request } = self;
        let doubt = if write.is_some() { "; the note may still be written" } else { "" };
        let request = Request { write, ..request };
        let exchange = async {
            let mut stream = answers::connect(&socket).await?;
            send(&mut stream, &request).await?;
            receive(&mut stream).await
        };
        let error = match tokio::time::timeout(within, exchange).await {
            Ok(Ok(Answer::Note { value, epoch })) => {
                return Ok(Some(Note { value: Value::from(&value[..]), epoch: Epoch(epoch) }));
            }
            Ok(Ok(Answer::Nothing)) => return Ok(None),
            Ok(Ok(Answer::Failed { status, message })) => {
                return Err(Failure::new(status, Diagnostic::from_line(&message)));
            }
            Ok(Err(error)) => error,
            Err(_) => io::ErrorKind::WouldBlock.into(),
        };
        let (code, message) = match answers::unanswered(&socket, error) {
            Ok(answers::Told::Gone) => (
                exit::LOST,
                format!("lost {key}: the `palisade` process that held it has exited or released it").into(),
            ),
            Ok(answers::Told::Elsewhere) => (
                exit::UNAVAILABLE,
                format!(
                    "cannot reach the `palisade` process that holds {key}: it is in \
                     another network namespace"
                )
                .hint("run `palisade note` in the network namespace of that process"),
            ),
            Ok(_) => (
                exit::UNAVAILABLE,
                format!(
                    "the `palisade` process that holds {key} is stopped, or is waiting for the cluster{doubt}"
                )
                .into(),
            ),
            Err(error) => {
                (exit::OS, diagnostic_of(&error).context(format!("cannot query the socket in {VARIABLE}")))
            }
        };
        Err(Failure::new(code, message))
    }
}
