//! `palisade note`: reads a key's note, or writes that of the key which this command holds.

use std::ffi::OsString;

use clap::{Args, Subcommand};

use super::lookalikes::Lookalikes;
use crate::args::Global;
use crate::connect;
use crate::exec::note_socket::Wrapper;
use crate::exit::Failure;
use crate::output::{self, stored};

#[derive(Args, Debug)]
pub(crate) struct NoteArgs {
    #[command(subcommand)]
    pub(crate) verb: NoteVerb,
}

#[derive(Subcommand, Debug)]
pub(crate) enum NoteVerb {
    /// Print a key's note exactly as it was written.
    ///
    /// If the key has no note, nothing is printed.
    Get {
        /// The key [default: the key that the calling command holds].
        key: Option<String>,
    },
    /// Write the note of the key that the calling command holds.
    ///
    /// Call `note set` from a command that runs under `lock`, `elect`, `once` or `share`. An empty value removes the note.
    Set {
        /// The note (at most 16 KiB), or `-` to read stdin. Put -- before a value that can begin with a dash.
        #[arg(allow_negative_numbers = true)]
        value: OsString,
    },
}

pub(crate) async fn run(global: &Global, args: NoteArgs) -> Result<u8, Failure> {
    let (key, note) = match args.verb {
        NoteVerb::Set { value } => {
            Wrapper::of_environment()?
                .ask(Some(super::value::read("a note", &value)?), global.timeout)
                .await?;
            return Ok(0);
        }
        NoteVerb::Get { key: None } => {
            let wrapper = Wrapper::of_environment()?;
            (wrapper.key.clone(), wrapper.ask(None, global.timeout).await?)
        }
        NoteVerb::Get { key: Some(key) } => {
            let client = connect::client(global)?;
            let note = client.note(&key).await?.value;
            if note.is_none() {
                Lookalikes::new(global, &client).say_if_value(&key).await;
            }
            (key, note)
        }
    };
    let row = stored::KeyNoteJson::new(&key, note.as_ref());
    output::print_bytes(global, row, note.as_ref().map_or(&[], |note| &note.value))?;
    Ok(0)
}
