//! `palisade note`: reads a key's note, or writes that of the key which this command holds.

use std::ffi::OsString;
use std::io::Read;
use std::os::unix::ffi::OsStringExt;

use palisade_types::limits::VALUE_BYTES_MAX;

use crate::args::{Global, NoteArgs, NoteVerb};
use crate::connect;
use crate::exec::note_socket::Wrapper;
use crate::exit::{self, Failure};
use crate::output::Output;
use crate::output::stored;

pub(crate) async fn run(global: &Global, args: NoteArgs) -> Result<u8, Failure> {
    let (key, note) = match args.verb {
        NoteVerb::Set { value } => {
            Wrapper::of_environment()?.ask(Some(bytes(value)?), global.timeout).await?;
            return Ok(0);
        }
        NoteVerb::Get { key: None } => {
            let wrapper = Wrapper::of_environment()?;
            (wrapper.key.clone(), wrapper.ask(None, global.timeout).await?)
        }
        NoteVerb::Get { key: Some(key) } => {
            let answer = stored::if_supported(connect::client(global)?.note(&key).await)?;
            (key, answer.and_then(|answer| answer.value))
        }
    };
    let mut out = Output::new(global.json);
    if global.json {
        out.line(|| stored::keyed_note_json(&key, note.as_ref()), String::new)?;
    } else if let Some(note) = note {
        out.bytes(&note.value)?;
    }
    out.flush()?;
    Ok(0)
}

fn bytes(value: OsString) -> Result<Vec<u8>, Failure> {
    let mut bytes = value.into_vec();
    if bytes == b"-" {
        bytes.clear();
        let read = std::io::stdin().take(VALUE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes);
        read.map_err(|e| Failure::new(exit::OS, format!("cannot read stdin: {e}")))?;
    }
    if bytes.len() > VALUE_BYTES_MAX {
        return Err(Failure::usage(format!("a note has at most {VALUE_BYTES_MAX} bytes")));
    }
    Ok(bytes)
}
