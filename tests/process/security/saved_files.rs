//! Every kind of text file that a user provides, in every way of saving it.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use palisade_fence::PublicKey;
use palisade_tls::{FileError, Files, Token};

use crate::security::tls_files::openssl;
use crate::support::{finish, format, free_ports, palisade};

/// Uses a file, and returns what it was understood to contain, or else the error.
type Reader<'a> = &'a dyn Fn(&Path) -> Result<String, String>;

/// Each way of saving a text, and whether the result must be accepted.
fn ways_of_saving(text: &str) -> [(&'static str, Vec<u8>, bool); 8] {
    let crlf = text.replace('\n', "\r\n");
    let marked = format!("\u{feff}{crlf}");
    let utf16 = |text: &str, unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect();
    [
        ("CRLF", crlf.clone().into(), true),
        ("UTF-8 with a mark", marked.clone().into(), true),
        ("UTF-16 LE with a mark", utf16(&marked, u16::to_le_bytes), true),
        ("UTF-16 BE with a mark", utf16(&marked, u16::to_be_bytes), true),
        ("UTF-16 LE without a mark", utf16(&crlf, u16::to_le_bytes), false),
        ("UTF-16 BE without a mark", utf16(&crlf, u16::to_be_bytes), false),
        ("UTF-32", marked.chars().flat_map(|c| u32::from(c).to_le_bytes()).collect(), false),
        ("Latin-1", [b"\xe9", crlf.as_bytes()].concat(), false),
    ]
}

fn run(words: &[&str], path: &Path) -> Result<String, String> {
    let end = finish(palisade().args(words).arg(path));
    if end.code == Some(0) { Ok(end.stdout) } else { Err(end.stderr) }
}

fn shown(read: Result<impl std::fmt::Debug, FileError>) -> Result<String, String> {
    read.map(|content| format!("{content:?}")).map_err(|error| error.to_string())
}

#[test]
fn every_file_is_read_as_windows_saves_it_and_any_other_encoding_is_named() {
    let temporary = tempfile::tempdir().unwrap();
    let (dir, node) = (temporary.path(), temporary.path().join("node"));
    if !openssl(dir, "root ca") {
        return;
    }
    assert_eq!(finish(&mut format(&node, free_ports(), 1)).code, Some(0));
    let settings = fs::read_to_string(node.join("palisade.toml")).unwrap();
    for (name, text) in [
        ("node/palisade.toml", &*format!("fence_signing_key = 'fence.pem'\ntokens = 'tokens'\n{settings}")),
        ("node/fence.pem", include_str!("../../../net/fence/tests/data/one.pem")),
        ("node/tokens", &format!("zoë {}\n", Token::new("hush").unwrap().hash())),
        ("public.pem", include_str!("../../../net/fence/tests/data/one.pub.pem")),
        ("access.toml", "[[allow]]\nwho = ['cn:zoë']\nmay = ['lock']\nkeys = ['a/']\n"),
        ("token", "hush\n"),
    ] {
        fs::write(dir.join(name), text).unwrap();
        fs::set_permissions(dir.join(name), fs::Permissions::from_mode(0o600)).unwrap();
    }
    let check_node = |_: &Path| run(&["serve", "--check"], &node);
    let kinds: [(&str, Reader<'_>); 8] = [
        ("node/palisade.toml", &check_node),
        ("node/fence.pem", &check_node),
        ("node/tokens", &|file| check_node(file).and(shown(Files::default().tokens(file)))),
        ("access.toml", &|file| run(&["access", "check"], file)),
        ("token", &|file| shown(Files::default().token(file).map(|token| token.hash()))),
        ("ca/tls.crt", &|file| shown(Files::default().certificates(file))),
        ("ca/tls.key", &|file| shown(Files::default().key(file).map(|key| key.secret_der().to_vec()))),
        ("public.pem", &|file| {
            shown(Files::default().public_pem(file).map(|pem| PublicKey::from_pem(&pem).unwrap()))
        }),
    ];
    for (name, read) in kinds {
        let file = dir.join(name);
        let (text, clean) = (fs::read_to_string(&file).unwrap(), read(&file).unwrap());
        for (way, bytes, is_text) in ways_of_saving(&text) {
            fs::write(&file, bytes).unwrap();
            match read(&file) {
                Ok(found) => assert!(is_text && found == clean, "{name} in {way}: {found}"),
                Err(why) => assert!(
                    !is_text && why.contains(name) && why.contains("save the file as UTF-8"),
                    "{name} in {way}: {why}"
                ),
            }
        }
        fs::write(&file, text).unwrap();
    }
}
