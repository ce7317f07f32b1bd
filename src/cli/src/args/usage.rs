//! The arguments of `usage`.

use clap::Args;
use palisade_client::Quota;

#[derive(Args, Debug)]
pub(crate) struct UsageArgs {
    /// A name, key prefix, owner tag or address. If no account has this name, any part of a name matches.
    pub(crate) account: Option<String>,
    /// Sort by the use of one quota.
    ///
    /// The quotas are sessions, keys, stored-keys, waiters, bytes, watches, connections and requests. Without this
    /// option, the first account is the one that is closest to a quota, or to a limit of the cluster.
    #[arg(long, value_name = "QUOTA", value_parser = quota)]
    pub(crate) by: Option<Quota>,
    /// Print at most this many accounts.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) limit: u64,
    /// Print all accounts.
    #[arg(long, conflicts_with = "limit")]
    pub(crate) all: bool,
}

fn quota(text: &str) -> Result<Quota, String> {
    let word = text.trim().to_lowercase().replace('-', "_");
    Quota::named(&word).or((word == "requests").then_some(Quota::Requests)).ok_or_else(|| {
        let words: Vec<String> = Quota::ALL.iter().map(|quota| quota.word().replace('_', "-")).collect();
        format!("unknown quota; use one of {}", words.join(", "))
    })
}
