//! Decides who a client is, and whether it may connect. Both ports ask the same guard.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use palisade_datadir::config::{ConfigError, Security, TlsMode};
use palisade_listener::metrics::Metric;
use palisade_listener::{CredentialReport, refused_files};
use palisade_os::clock;
use palisade_tls::rustls::{self, CertificateError, CommonState};
use palisade_tls::{Certificate, FileError, POLICY_TOKEN_PREFIX, Reloading, TokenHash, Tokens, unix_now};
use palisade_types::access::{Document, Need, StoredTokens, Verb};
use palisade_types::health::{Reason, Trouble};
use palisade_types::reply::TlsStatus;
use palisade_types::{Caller, Diagnostic, Explain, Name, Refusal, ShardId, Time};

use super::certificates::{Certificates, Proof};
use super::in_use::{Credential, CredentialsInUse, Use, fingerprint_of_token};
use super::issuers::{Issuers, Listed};
use super::lock;
use super::policy_tokens::PolicyTokens;
use super::refusals::RefusedClients;
use super::trials::{Place, Trial};

/// Refusals logged in a second.
const LINES_MAX: u32 = 10;

/// How a connection is protected.
#[derive(Clone, Debug)]
pub(crate) enum Channel {
    Plain,
    /// With the other side's certificate, if it has shown one.
    Tls(Option<Arc<Proof>>),
}

/// A client that was let in, and what that rests on.
#[derive(Debug)]
pub(crate) struct Pass {
    pub(crate) caller: Arc<Caller>,
    proof: Option<Arc<Proof>>,
    token: Option<TokenHash>,
    /// It sent a token while this node had no use for tokens.
    has_ignored_token: bool,
    /// Of its channel and its token, once it is tracked.
    pub(crate) fingerprints: [Option<u64>; 2],
    _listed: Option<Listed>,
    _uses: [Option<Use>; 2],
}

impl Pass {
    /// When its certificate ends.
    pub(crate) fn ends(&self) -> Option<Time> {
        self.proof.as_ref().map(|proof| proof.ends)
    }
}

/// Why a client is not let in.
#[derive(Clone, Debug)]
pub(crate) struct Denial {
    /// What the client is told.
    pub(crate) text: Diagnostic,
    /// The fingerprint of the client's token, if the cause is that this node does not know the token.
    pub(crate) unknown_token: Option<u64>,
    /// The token may be in a policy that this node has not applied yet.
    pub(crate) is_temporary: bool,
}

impl<T: Into<Diagnostic>> From<T> for Denial {
    fn from(text: T) -> Denial {
        Denial { text: text.into(), unknown_token: None, is_temporary: false }
    }
}

/// What a shard knows of the access document.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rights {
    pub(crate) document: Option<Arc<Document>>,
    /// It has joined, and does not know yet whether there is one.
    pub(crate) is_joining: bool,
    pub(crate) tokens: Option<Arc<StoredTokens>>,
    /// See [`palisade_shard::Shard::knows_policy`].
    pub(crate) is_current: bool,
}

/// See the module. The default lets everybody in as anonymous.
#[derive(Debug, Default)]
pub(crate) struct Guard {
    settings: Security,
    pub(super) dir: PathBuf,
    pub(crate) certificate_file: PathBuf,
    pub(super) certificates: Option<Reloading<Certificates>>,
    pub(super) tokens: Option<Reloading<Tokens>>,
    /// Known once the node has a directory.
    pub(super) place: Mutex<Option<Place>>,
    /// The first trial that matters and that the set in use fails.
    flaw: Mutex<Option<Diagnostic>>,
    /// An issuer that is not among the authorities, and that a client has been seen to trust.
    trusted_issuer: Mutex<Option<String>>,
    /// Proofs that the renewal has not seen yet, each with the set that verified it.
    pub(super) proofs: Mutex<Vec<(Weak<Proof>, Arc<Certificates>)>>,
    /// How often a token or an authority was taken out. Each core compares it before it reads from a client.
    pub(super) withdrawals: AtomicU64,
    /// The nearest date at which the certificate is valid that was last refused for its dates, and the shards that know it.
    outdated: Mutex<Option<(i64, BTreeSet<ShardId>)>>,
    lines: Mutex<Lines>,
    /// What each shard that runs knows of who may see the status of this node.
    rights: Mutex<BTreeMap<ShardId, Rights>>,
    policy_tokens: Mutex<PolicyTokens>,
    pub(crate) issuers: Issuers,
    pub(crate) credentials_in_use: CredentialsInUse,
    pub(crate) refused_clients: RefusedClients,
    pub(crate) not_allowed: Metric,
    pub(crate) handshakes: Metric,
    pub(crate) put_off: Metric,
    pub(crate) refusals: Metric,
    pub(crate) reloads: Metric,
    pub(crate) bad_reloads: Metric,
}

impl Guard {
    /// Reads the files.
    ///
    /// # Errors
    /// When one cannot be used.
    pub(crate) fn new(dir: &Path, settings: &Security) -> Result<Guard, ConfigError> {
        let refuse = |key, FileError { file, problem }| ConfigError::Value {
            file,
            key,
            why: problem.context("cannot use this file"),
        };
        let mut guard = Guard { settings: settings.clone(), dir: dir.to_owned(), ..Guard::default() };
        if let Some(paths) = settings.files.clone() {
            guard.certificate_file = dir.join(&paths.certificate);
            let dir = dir.to_owned();
            let read = Reloading::new(move |files| Certificates::read(files, &dir, &paths));
            guard.certificates = Some(read.map_err(|error| refuse("tls", error))?);
        }
        if let Some(file) = settings.tokens.as_ref().map(|path| dir.join(path)) {
            let read = Reloading::new(move |files| files.tokens(&file));
            guard.tokens = Some(read.map_err(|error| refuse("tokens", error))?);
        }
        // One bad line must not keep a node down after a reboot.
        if let Some(error) =
            guard.token_fault().filter(|_| guard.tokens().is_some_and(|it| *it == Tokens::default()))
        {
            return Err(refuse("tokens", error));
        }
        Ok(guard)
    }

    pub(crate) fn mode(&self) -> TlsMode {
        self.settings.tls
    }

    /// Whether TLS or tokens are configured.
    pub(crate) fn has_files(&self) -> bool {
        self.certificates.is_some() || self.tokens.is_some()
    }

    /// The set in use, unless TLS is off.
    pub(crate) fn certificates(&self) -> Option<Arc<Certificates>> {
        self.certificates.as_ref().map(Reloading::current)
    }

    /// The tokens in use, if there is a list.
    pub(crate) fn tokens(&self) -> Option<Arc<Tokens>> {
        self.tokens.as_ref().map(Reloading::current)
    }

    /// Why a part of the token file is not in use.
    pub(crate) fn token_fault(&self) -> Option<FileError> {
        self.tokens.as_ref()?.refusal()
    }

    fn stored_tokens(&self) -> Option<Arc<StoredTokens>> {
        lock(&self.policy_tokens).tokens.clone()
    }

    /// A node without any of this ignores a token as older builds do, so clients can get theirs first.
    fn checks_tokens(&self) -> bool {
        self.has_files() || self.stored_tokens().is_some()
    }

    /// The names in the token file, and whether there may be more, if there is a file and the caller may know.
    pub(crate) fn file_tokens(&self, caller: &Caller) -> Option<(Vec<Name>, bool)> {
        let tokens = self.tokens().filter(|_| self.allows(caller, Need::All(Verb::Access)).is_ok())?;
        let mut names = tokens.entries().map(|(_, name)| name.clone());
        let listed = names.by_ref().take(palisade_wire::FILE_TOKENS_MAX).collect();
        Some((listed, names.next().is_some() || self.token_fault().is_some()))
    }

    /// Whether the token file lists a token that the policy has revoked under another name.
    pub(crate) fn has_renamed_token(&self) -> bool {
        let Some((tokens, stored)) = self.tokens().zip(self.stored_tokens()) else { return false };
        let overruled = stored.overruled();
        tokens
            .entries()
            .any(|(hash, name)| overruled.covers(name, &hash.to_bytes()) && !overruled.names.contains(name))
    }

    /// How the set in use would fare in a place. There are none without TLS.
    pub(crate) fn trials(&self, place: &Place) -> Vec<Trial> {
        self.certificates().map(|set| set.trials(place)).unwrap_or_default()
    }

    /// Why no client accepts this node's certificate.
    pub(crate) fn unusable(&self) -> Option<Diagnostic> {
        self.certificates()?.http.unusable()
    }

    /// Why probably none does. Only a client can show whether the chain lacks an intermediate, or has a root that this
    /// node does not know.
    pub(crate) fn incomplete_chain(&self) -> Option<Diagnostic> {
        let set = self.certificates()?;
        let issuer =
            set.missing_issuer.as_ref().filter(|_| *lock(&self.trusted_issuer) != set.missing_issuer)?;
        Some(
            format!(
                "this node's certificate chain ends at the unknown issuer {issuer}, and no client has \
                 accepted the chain yet"
            )
            .hint("append that issuer's certificate to the certificate file"),
        )
    }

    /// A client of the binary protocol has connected. With TLS, it has verified this node's certificate.
    pub(crate) fn note_client(&self, channel: &Channel) {
        if let (Channel::Tls(_), Some(set)) = (channel, self.certificates()) {
            lock(&self.trusted_issuer).clone_from(&set.missing_issuer);
        }
    }

    pub(crate) fn hides_values(&self) -> bool {
        self.settings.hides_values
    }

    /// Why some members or clients may refuse the certificate, now or soon.
    pub(crate) fn flaws(&self) -> impl Iterator<Item = Trouble> + use<> {
        let flaw = lock(&self.flaw).clone().or_else(|| self.incomplete_chain());
        let due = self.certificates().map(|set| set.due()).unwrap_or_default();
        let due = due.into_iter().map(|(which, left)| crate::status::expiry_warning(&which, left));
        flaw.into_iter().chain(due).map(|why| Reason::Certificate.because(why))
    }

    /// The files that were changed and cannot be used. The node may not start with them.
    pub(crate) fn rejected_files(&self) -> impl Iterator<Item = Trouble> + use<> {
        let all = [
            (Reason::Certificate, "certificates", self.certificates.as_ref().and_then(Reloading::refusal)),
            (Reason::Tokens, "tokens", self.token_fault()),
        ];
        all.into_iter()
            .filter_map(|(reason, files, error)| Some(reason.because(refused_files(files, &error?))))
    }

    /// What the metrics say of the files.
    pub(crate) fn report(&self) -> CredentialReport {
        let mut report = CredentialReport::default();
        self.certificates.iter().for_each(|files| report.add_files("certificates", files.refusal()));
        self.tokens.iter().for_each(|files| report.add_files("tokens", files.refusal()));
        for (role, one) in self.certificates().iter().flat_map(|set| set.needed()) {
            report.add_certificate(role, one, one.not_after());
        }
        report
    }

    /// What is to be said of the files, other than the outcome of trials.
    pub(crate) fn warnings(&self) -> Vec<Diagnostic> {
        let Some(set) = self.certificates() else { return Vec::new() };
        let due = set.due().into_iter().map(|(which, left)| crate::status::expiry_warning(&which, left));
        set.authorities.warnings().iter().cloned().chain(due).chain(self.incomplete_chain()).collect()
    }

    /// Logs the set with which the node starts.
    pub(crate) fn announce(&self) {
        if let Some(error) = self.token_fault() {
            tracing::warn!(%error, "not all tokens are in use");
        }
        let Some(set) = self.certificates() else { return };
        let own = set.identity.certificate();
        tracing::info!(tls = self.mode().as_str(), name = own.label(), serial = own.serial(), "TLS is on");
        set.log_warnings();
    }

    /// Tells the guard where its node stands.
    pub(crate) fn serve(&self, place: Place) {
        if lock(&self.place).replace(place.clone()) != Some(place) {
            self.try_again();
        }
    }

    /// The set or the place has changed.
    pub(super) fn try_again(&self) {
        let place = lock(&self.place);
        let trials = place.iter().flat_map(|place| self.trials(place));
        let flaw = trials.filter(|trial| trial.matters).find_map(|trial| trial.flaw);
        if let Some(why) = &flaw {
            tracing::warn!(why = why.to_string(), "peers or clients will refuse this node's certificate");
        }
        *lock(&self.flaw) = flaw;
    }

    /// What a finished handshake under this set has proved.
    ///
    /// # Errors
    /// When the certificate cannot be read.
    pub(crate) fn channel(
        &self,
        set: &Arc<Certificates>,
        tls: &CommonState,
        may_be_member: bool,
    ) -> Result<Channel, Diagnostic> {
        self.handshakes.one();
        let Some(shown @ [_, ..]) = tls.peer_certificates() else { return Ok(Channel::Tls(None)) };
        let chain: Option<Vec<Certificate>> = shown.iter().map(|der| Certificate::parse(der)).collect();
        let chain =
            chain.ok_or_else(|| "a certificate in the chain is malformed".hint("reissue the certificate"))?;
        let proof = Arc::new(set.proof(chain, may_be_member, unix_now()));
        // The authority may have been taken out during the handshake.
        let newer = self.certificates().filter(|current| !Arc::ptr_eq(current, set));
        if newer.is_some_and(|newer| newer.authorities.verify_client(&proof.chain, proof.at).is_err()) {
            proof.distrust();
        }
        lock(&self.proofs).push((Arc::downgrade(&proof), Arc::clone(set)));
        Ok(Channel::Tls(Some(proof)))
    }

    /// Judges a client. An empty token is none.
    ///
    /// # Errors
    /// What the client is told. It is neither counted nor logged here.
    pub(crate) fn admit(
        &self,
        channel: &Channel,
        from: SocketAddr,
        token: &[u8],
        now: Time,
    ) -> Result<Pass, Denial> {
        let from = SocketAddr::new(from.ip().to_canonical(), from.port());
        let has_ignored_token = !token.is_empty() && !self.checks_tokens();
        let is_for_policy = token.trim_ascii().starts_with(POLICY_TOKEN_PREFIX.as_bytes());
        let token = (!token.is_empty() && !has_ignored_token).then(|| TokenHash::of(token));
        let proof = match channel {
            _ if self.needs_tls(channel) => {
                let hint = match token {
                    Some(_) => "to send a token, also give the CA file (--authorities FILE)",
                    None => "connect with the CA file and a client certificate (--credentials DIR)",
                };
                return Err("this node requires TLS".hint(hint).into());
            }
            Channel::Plain if token.is_some() && !from.ip().is_loopback() => {
                return Err("a token is accepted only over TLS or loopback"
                    .hint("use TLS, and replace this token, because it was sent unencrypted")
                    .into());
            }
            Channel::Tls(None) if token.is_none() && !self.settings.allows_anonymous => {
                let has_tokens = self.tokens.is_some() || self.stored_tokens().is_some();
                let or_token = if has_tokens { " or a token (--token-file FILE)" } else { "" };
                return Err(format!("this node requires a client certificate (--credentials DIR){or_token}")
                    .hint("create credentials with `palisade certs`")
                    .into());
            }
            Channel::Plain => None,
            Channel::Tls(proof) => proof.clone(),
        };
        let mut names = proof.as_ref().map_or(Ok(Vec::new()), |proof| names_of(proof, now))?;
        let name_of = |hash| self.name_of(hash).ok_or_else(|| self.unknown(hash, is_for_policy));
        names.extend(token.as_ref().map(name_of).transpose()?);
        let caller = Caller::new(names, Name::new(&from.to_string()).ok()).map_err(|why| why.explain())?;
        let caller = Arc::new(caller.with_admins(&self.settings.admins));
        let _listed = proof.as_ref().map(|proof| self.issuers.list(proof.chain[0].issuer(), &caller));
        Ok(Pass {
            caller,
            proof,
            token,
            has_ignored_token,
            fingerprints: [None, None],
            _listed,
            _uses: [None, None],
        })
    }

    /// Counts a client's credentials as in use, until its pass is dropped.
    pub(crate) fn track(&self, channel: &Channel, pass: Pass, now: Time) -> Pass {
        let of_channel = match channel {
            Channel::Plain => Some(Credential::Plain),
            Channel::Tls(None) => pass.token.is_none().then_some(Credential::AnonymousTls),
            Channel::Tls(Some(proof)) => self.certificates().and_then(|set| {
                let is_trusted = |issuer: &Name| set.authority_names().any(|name| name == issuer);
                proof
                    .chain
                    .iter()
                    .filter_map(Certificate::issuer)
                    .rfind(is_trusted)
                    .map(Credential::Authority)
            }),
        };
        let token = pass.token.and_then(|hash| Some(Credential::Token(hash, self.name_of(&hash)?)));
        let shown = [of_channel, token];
        let fingerprints = shown.each_ref().map(|it| it.as_ref().map(Credential::fingerprint));
        Pass { fingerprints, _uses: shown.map(|it| Some(self.credentials_in_use.add(&it?, now))), ..pass }
    }

    /// The sorted fingerprints of all credentials that [`Guard::admit`] accepts.
    pub(crate) fn accepted_credentials(&self) -> Vec<u64> {
        let mut all = Vec::from_iter((!self.needs_tls(&Channel::Plain)).then_some(Credential::Plain));
        if let Some(set) = self.certificates() {
            all.extend(self.settings.allows_anonymous.then_some(Credential::AnonymousTls));
            all.extend(set.authority_names().cloned().map(Credential::Authority));
        }
        if let Some(tokens) = self.tokens() {
            all.extend(
                tokens.entries().filter_map(|(hash, _)| Some(Credential::Token(*hash, self.name_of(hash)?))),
            );
        }
        if let Some(tokens) = self.stored_tokens() {
            let stored = tokens.all().iter();
            all.extend(stored.map(|it| Credential::Token(TokenHash::from_bytes(it.hash), it.name.clone())));
        }
        all.iter().map(Credential::fingerprint).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Whether clients on this channel are refused because it is not encrypted.
    pub(crate) fn needs_tls(&self, channel: &Channel) -> bool {
        matches!(channel, Channel::Plain) && self.mode() == TlsMode::Require
    }

    /// The policy decides. The file counts only where the policy says nothing.
    fn name_of(&self, token: &TokenHash) -> Option<Name> {
        let (stored, hash) = (self.stored_tokens().unwrap_or_default(), token.to_bytes());
        let in_file =
            || self.tokens()?.name_of(token).filter(|it| !stored.overruled().covers(it, &hash)).cloned();
        stored.name_of(&hash).cloned().or_else(in_file)
    }

    /// Refuses a token that has no name. The refusal is final unless a newer policy could have the token, so a cluster
    /// that has only token files always refuses for good.
    fn unknown(&self, token: &TokenHash, is_for_policy: bool) -> Denial {
        let PolicyTokens { tokens: stored, may_be_old, .. } = lock(&self.policy_tokens).clone();
        // The token may have arrived since it was looked up.
        let is_new = stored.as_ref().is_some_and(|stored| stored.name_of(&token.to_bytes()).is_some());
        let is_temporary = is_new || may_be_old && (is_for_policy || stored.is_some());
        let text = match (&self.tokens, &stored) {
            _ if is_temporary => {
                "this node does not know the token, but its access policy may be out of date"
                    .hint("try another node, or retry when this node has caught up with a leader")
            }
            (Some(listed), Some(_)) if listed.current().name_of(token).is_some() => {
                "the access policy has revoked this token or its name, so its line in the token file has no effect"
                    .hint("ask an operator for a new token from `palisade access token add`")
            }
            (None, None) => "this node does not accept tokens".hint(
                "add the token with `palisade access token add`, set `tokens` on the node, or \
                 connect without a token",
            ),
            (Some(_), None) => "this node does not know the token".hint(
                "unless the token was revoked, add the line that `palisade certs token` printed to \
                 the node's `tokens` file",
            ),
            (_, Some(_)) => "this node does not know the token".hint(
                "check that the token was copied completely. It may have been revoked, so ask an operator \
                 to check `palisade access token list`",
            ),
        };
        Denial { text, unknown_token: Some(fingerprint_of_token(token)), is_temporary }
    }

    /// Why a client that was let in has to go.
    pub(crate) fn lapse(&self, pass: &Pass, now: Time) -> Option<Diagnostic> {
        let is_gone = |token| !self.name_of(&token).is_some_and(|name| pass.caller.holds(&name));
        let of_token = pass.token.is_some_and(is_gone).then_some("the token was removed");
        let is_checked_now = pass.has_ignored_token && self.checks_tokens();
        let of_token =
            of_token.or(is_checked_now.then_some("the token was ignored, and must now be checked"));
        of_token.map(Diagnostic::from).or_else(|| pass.proof.as_ref()?.lapse(now))
    }

    /// A number that changes when [`Guard::lapse`] may have another answer for a pass that has not ended.
    pub(crate) fn withdrawals(&self) -> u64 {
        self.withdrawals.load(Ordering::Acquire)
    }

    /// Counts a refusal, and logs it unless there are too many.
    pub(crate) fn refused(&self, from: &dyn std::fmt::Display, why: impl Explain) {
        self.refusals.one();
        let Some(skipped) = lock(&self.lines).take(clock::now()) else { return };
        let why = why.explain().to_string();
        tracing::warn!(%from, why, not_logged = (skipped > 0).then_some(skipped), "refused a connection");
    }

    /// The same for a request that lacks a right.
    pub(crate) fn not_allowed(&self, caller: &Caller, refusal: &Refusal) {
        self.not_allowed.one();
        let Some(skipped) = lock(&self.lines).take(clock::now()) else { return };
        let (from, not_logged) = (caller.address().map(Name::as_str), (skipped > 0).then_some(skipped));
        tracing::warn!(from, why = refusal.to_string(), not_logged, "refused a request");
    }

    /// A handshake has failed. If that was for the dates of the other side's certificate, this node's clock may be wrong.
    pub(super) fn note_failure(&self, error: &io::Error) {
        use CertificateError::{ExpiredContext, NotValidYetContext};
        if let Some(rustls::Error::InvalidCertificate(
            ExpiredContext { not_after: date, .. } | NotValidYetContext { not_before: date, .. },
        )) = error.get_ref().and_then(|inner| inner.downcast_ref())
        {
            *lock(&self.outdated) = date.as_secs().try_into().ok().map(|date| (date, BTreeSet::new()));
        }
    }

    /// See [`palisade_shard::Fact::Outdated`]. It says so once to each shard.
    pub(crate) fn take_outdated(&self, shard: ShardId) -> Option<i64> {
        lock(&self.outdated).as_mut().and_then(|(date, told)| told.insert(shard).then_some(*date))
    }

    pub(crate) fn set_rights(&self, shard: ShardId, rights: Rights) {
        let mut all = lock(&self.rights);
        all.insert(shard, rights);
        self.follow_tokens(&all);
    }

    fn follow_tokens(&self, shards: &BTreeMap<ShardId, Rights>) {
        let is_changed = lock(&self.policy_tokens).follow(shards);
        self.withdrawals.fetch_add(u64::from(is_changed), Ordering::Release);
    }

    /// A shard has ended, and its document would grow old. The last one stays until the process ends.
    pub(crate) fn forget_rights(&self, shard: ShardId) {
        let mut all = lock(&self.rights);
        if all.len() > 1 {
            all.remove(&shard);
        }
        all.entry(shard).and_modify(|last| last.is_current = false);
        self.follow_tokens(&all);
    }

    /// Whether a caller may see the status and the metrics of this node.
    pub(crate) fn shows_status(&self, caller: &Caller) -> Result<(), Refusal> {
        self.allows(caller, Need::Status)
    }

    /// Whether a caller may see its configuration, which names the admins and the files of its keys.
    pub(crate) fn shows_settings(&self, caller: &Caller) -> bool {
        [Verb::Members, Verb::Backup].into_iter().any(|verb| self.allows(caller, Need::All(verb)).is_ok())
    }

    /// By the lowest shard that knows.
    fn allows(&self, caller: &Caller, need: Need<'_>) -> Result<(), Refusal> {
        // One that still reads its log has no document either.
        let rights =
            lock(&self.rights).values().min_by_key(|it| (it.is_joining, it.document.is_none())).cloned();
        let Rights { document, is_joining, .. } = rights.unwrap_or_default();
        if is_joining && self.has_files() && !caller.is_admin() {
            return Err(Refusal::NotLeader { leader: None });
        }
        document.map_or(Ok(()), |document| document.allows(caller, need))
    }

    /// For `palisade status`.
    pub(crate) fn status(&self, plain_clients: usize) -> TlsStatus {
        let soonest = self.certificates().and_then(|set| {
            let (role, first) = set.needed().min_by_key(|(_, one)| one.not_after())?;
            Some((format!("{role} certificate {}", first.label()), first.not_after() - unix_now()))
        });
        let mut status = TlsStatus::new(self.mode().as_str().to_owned(), plain_clients as u64, soonest);
        status.due = self.certificates().map(|set| set.due()).unwrap_or_default();
        status
    }
}

fn names_of(proof: &Proof, now: Time) -> Result<Vec<Name>, Diagnostic> {
    match (proof.lapse(now), proof.chain[0].names()) {
        (Some(why), _) => Err(why),
        (None, []) => Err("the certificate has no usable name".hint(
            "issue a certificate with a URI, a DNS name, or a common name that is a UTF8String \
             (BMPString is not supported)",
        )),
        (None, names) => Ok(names.to_vec()),
    }
}

/// The lines left in this second.
#[derive(Debug, Default)]
struct Lines {
    until: Time,
    left: u32,
    skipped: u64,
}

impl Lines {
    /// If a line may be logged, how many were skipped before it.
    fn take(&mut self, now: Time) -> Option<u64> {
        if now >= self.until {
            (self.until, self.left) = (now + Duration::from_secs(1), LINES_MAX);
        }
        self.skipped += u64::from(self.left == 0);
        self.left = self.left.checked_sub(1)?;
        Some(std::mem::take(&mut self.skipped))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_refusals_a_second_are_logged_and_the_next_line_counts_the_others() {
        let mut lines = Lines::default();
        assert_eq!((0..25).filter_map(|ms| lines.take(Time::from_millis(ms))).count(), 10);
        assert_eq!([1_000, 1_001].map(|ms| lines.take(Time::from_millis(ms))), [Some(15), Some(0)]);
    }

    #[test]
    fn a_token_names_its_caller_over_tls_or_loopback_until_it_is_removed_or_renamed() {
        let dir = tempfile::tempdir().unwrap();
        let list = |name| {
            std::fs::write(dir.path().join("tokens"), format!("{name} {}", TokenHash::of(b"abc"))).unwrap()
        };
        list("nightly");
        let admins = vec![Name::new("token:nightly").unwrap()];
        let mut settings = Security::default();
        (settings.tokens, settings.admins) = (Some("tokens".into()), admins);
        let guard = Guard::new(dir.path(), &settings).unwrap();
        let admit = |channel, from: &str, token: &str| {
            guard.admit(&channel, from.parse().unwrap(), token.as_bytes(), Time::ZERO)
        };
        let pass = admit(Channel::Plain, "[::ffff:127.0.0.1]:9", "abc").unwrap();
        assert_eq!((pass.caller.name().as_str(), pass.caller.is_admin()), ("token:nightly", true));
        assert_eq!(pass.caller.address().unwrap().as_str(), "127.0.0.1:9");
        let far = "192.0.2.1:9";
        assert!(admit(Channel::Tls(None), far, "abc").is_ok());
        assert!(
            admit(Channel::Plain, far, "abc")
                .unwrap_err()
                .text
                .to_string()
                .contains("only over TLS or loopback")
        );
        assert!(
            admit(Channel::Plain, "[::1]:9", "abd")
                .unwrap_err()
                .text
                .to_string()
                .contains("does not know the token")
        );
        let nobody = admit(Channel::Plain, far, "").unwrap().caller;
        assert!(nobody.is_anonymous() && !nobody.is_admin());
        assert_eq!(guard.lapse(&pass, Time::ZERO), None);
        for name in ["another", "#"] {
            list(name);
            assert_eq!(guard.tokens.as_ref().unwrap().reload(), Ok(true));
            assert_eq!(guard.lapse(&pass, Time::ZERO), Some("the token was removed".into()));
        }
    }
}
