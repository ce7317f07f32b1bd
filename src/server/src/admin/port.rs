//! TLS and identities on the administration port.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{FromRequestParts, Request};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use palisade_listener::{Link, Service, Serving};
use palisade_os::clock;
use palisade_tls::rustls::{CommonState, ServerConfig};
use palisade_types::{Caller, Diagnostic};
use tower_service::Service as _;

use crate::tls::{Certificates, Channel, Denial};
use crate::views::CoreView;

const JOINING: &str = "joining: until this node has caught up with a leader, it only answers the clients \
                       listed in `admins`\n";

/// No request keeps its connection from making way for a new one, so a probe always finds room.
pub(super) struct Port {
    pub(super) view: CoreView,
    pub(super) router: Router,
}

impl Service for Port {
    type Certificates = Arc<Certificates>;
    type Client = Origin;

    fn certificates(&self) -> Option<(Arc<ServerConfig>, Arc<Certificates>)> {
        self.view.guard().certificates().map(|set| (Arc::clone(&set.server), set))
    }

    fn connected(&self, link: &Link, tls: Option<(Arc<Certificates>, &CommonState)>) -> Option<Origin> {
        let (from, guard) = (link.address?, self.view.guard());
        let channel =
            tls.map_or(Ok(Channel::Plain), |(set, handshake)| guard.channel(&set, handshake, false));
        let channel = channel.inspect_err(|why| guard.refused(&from, why)).ok()?;
        Some(Origin { from, channel, view: self.view.clone() })
    }

    async fn answer(&self, origin: &Origin, _serving: Serving, mut request: Request) -> Response {
        request.extensions_mut().insert(origin.clone());
        let Ok(response) = self.router.clone().call(request).await;
        response
    }

    fn handshake_failed(&self, from: SocketAddr, why: &Diagnostic) {
        self.view.guard().refused(&from, why);
    }
}

/// Where a connection comes from, and what its handshake has proved.
#[derive(Clone)]
pub(super) struct Origin {
    from: SocketAddr,
    channel: Channel,
    view: CoreView,
}

impl Origin {
    /// Who sends a request. Each is judged anew, so a connection that is kept open outlives no credential.
    pub(super) fn caller(&self, headers: &HeaderMap) -> Result<Arc<Caller>, Denial> {
        let shown =
            headers.get(header::AUTHORIZATION).and_then(|value| value.as_bytes().split_first_chunk::<7>());
        let token =
            shown.filter(|(scheme, _)| scheme.eq_ignore_ascii_case(b"bearer ")).map(|(_, token)| token);
        let pass =
            self.view.guard().admit(&self.channel, self.from, token.unwrap_or_default(), clock::now())?;
        Ok(pass.caller)
    }
}

/// As a handler's argument: the caller would be let in as a client (or 401), and may see the status (or 403).
pub(super) struct Admitted(pub(super) Arc<Caller>);

impl<S: Sync> FromRequestParts<S> for Admitted {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Admitted, Response> {
        let origin = parts.extensions.get::<Origin>().expect("the port adds it");
        let caller =
            origin.caller(&parts.headers).map_err(|Denial { text: why, is_temporary, .. }| {
                origin.view.guard().refused(&origin.from, &why);
                if is_temporary {
                    return (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")).into_response();
                }
                let text = format!(
                    "{why}\nOn the admin port, use HTTPS with a client certificate or with `Authorization: \
                 Bearer TOKEN`.\n"
                );
                let headers = [(header::WWW_AUTHENTICATE, "Bearer"), (header::CONNECTION, "close")];
                (StatusCode::UNAUTHORIZED, headers, text).into_response()
            })?;
        let guard = origin.view.guard();
        guard.shows_status(&caller).map(|()| Admitted(Arc::clone(&caller))).map_err(|refusal| {
            if !refusal.is_not_allowed() {
                return (StatusCode::SERVICE_UNAVAILABLE, JOINING).into_response();
            }
            guard.not_allowed(&caller, &refusal);
            (StatusCode::FORBIDDEN, format!("{refusal}\n")).into_response()
        })
    }
}
