//! `palisade note`: reads a key's note, or writes that of the key which this command holds.

use crate::args::{Global, NoteArgs, NoteVerb};
use crate::connect;
use crate::exec::note_socket::Wrapper;
use crate::exit::Failure;
use crate::output::Output;
use crate::output::stored;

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
