//! What the fragments of `docs/clients/rust.md` take for granted. `manual` compiles this file once for each fragment.

use std::io::Result;

use palisade_client::{Client, ClientConfig, Credentials, Fence, Note, Once};

/// The member would take its places again after each return.
async fn consume(_: Option<u16>, _: Option<Note>, _: &Fence) -> Result<u64> {
    std::process::exit(0)
}

/// The candidate would campaign again after each return.
async fn schedule(_: &Fence) -> Result<()> {
    std::process::exit(0)
}

async fn report(_: &Fence) -> Result<u32> {
    Ok(1)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> std::result::Result<(), Box<dyn std::error::Error>> {
    let client = Client::from_env()?;
    {
        // FRAGMENT
    }
    Ok(client.close().await?)
}
