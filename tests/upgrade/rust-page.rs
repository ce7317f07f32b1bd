//! What the fragments of `docs/clients/rust.md` take for granted. `manual` compiles this file once for each fragment.

use std::io::Result;

use palisade_client::{Client, ClientConfig, Credentials, Fence, Holder, Once, SetGuard};

fn export(_: &Fence) -> Result<()> {
    Ok(())
}

async fn work() {}

async fn transfer(_: &SetGuard) -> Result<()> {
    Ok(())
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
    let session = client.default_session().await?;
    {
        let guard = client.fenced("fragment", "fragment").acquire().await?;
        // FRAGMENT
    }
    Ok(client.close().await?)
}
