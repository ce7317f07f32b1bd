//! A connection of a caller by HTTP. It does little, because it shares its CPUs with the servers that it measures.

use std::io::{self, Write as _};
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use palisade_tls::Token;
use palisade_tls::rustls::ClientConfig;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::error::{BenchError, Result};

/// Callers come from so many addresses, because a proxy limits each.
const HOSTS: u8 = 16;

pub(crate) struct Caller<S = TcpStream> {
    stream: S,
    /// Further lines of each request's head.
    headers: String,
    input: Vec<u8>,
}

/// The head of an answer. Without a length, the body comes in chunks.
struct Head {
    status: u16,
    length: Option<usize>,
}

impl Caller {
    pub(crate) async fn connect(address: &str) -> Result<Caller> {
        static NEXT: AtomicU8 = AtomicU8::new(0);
        let host = Ipv4Addr::new(127, 0, 0, 1 + NEXT.fetch_add(1, Ordering::Relaxed) % HOSTS);
        let connect = async {
            let socket = TcpSocket::new_v4()?;
            socket.bind((host, 0).into())?;
            let stream = socket.connect(address.parse().map_err(io::Error::other)?).await?;
            stream.set_nodelay(true).map(|()| stream)
        };
        let stream = connect.await.map_err(|e| BenchError::io(address, e))?;
        Ok(Caller { stream, headers: String::new(), input: Vec::with_capacity(1_024) })
    }

    /// Connects with TLS, and sends this token with each request.
    pub(crate) async fn secured(
        address: &str,
        tls: Arc<ClientConfig>,
        token: &Token,
    ) -> Result<Caller<TlsStream<TcpStream>>> {
        let Caller { stream, input, .. } = Caller::connect(address).await?;
        let stream = TlsConnector::from(tls).connect(Ipv4Addr::LOCALHOST.into(), stream).await;
        let headers = format!("authorization: Bearer {}\r\n", token.as_str());
        Ok(Caller { stream: stream.map_err(|e| BenchError::io(address, e))?, headers, input })
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Caller<S> {
    /// The status and the body of the answer.
    pub(crate) async fn post(&mut self, path: &str, body: &str) -> Result<(u16, String)> {
        let Head { status, length } = self.ask(path, body).await?;
        let mut body = self.take(length.unwrap_or(0)).await?;
        while length.is_none()
            && let Some(chunk) = self.chunk().await?
        {
            body.push_str(&chunk);
        }
        Ok((status, body))
    }

    /// The body of an answer that must be a success.
    pub(super) async fn call(&mut self, path: &str, body: &str) -> Result<String> {
        match self.post(path, body).await? {
            (200, body) => Ok(body),
            (status, body) => Err(BenchError::Protocol(format!("{path}: {status} {body}"))),
        }
    }

    /// A text in such an answer.
    pub(super) async fn field(&mut self, path: &str, body: &Value, name: &str) -> Result<String> {
        let answer = self.call(path, &body.to_string()).await?;
        let field =
            serde_json::from_str::<Value>(&answer).ok().and_then(|all| Some(all[name].as_str()?.into()));
        field.ok_or_else(|| BenchError::Protocol(format!("{path}: no {name} in {answer}")))
    }

    /// Opens a session, and returns its handle.
    pub(super) async fn open(&mut self, ttl_ms: u32) -> Result<String> {
        self.field("/v1/sessions/open", &json!({ "ttl_ms": ttl_ms, "owner": "bench" }), "session").await
    }

    /// Begins an answer that is read by [`Caller::chunk`].
    pub(crate) async fn stream(&mut self, path: &str, body: &str) -> Result<()> {
        match self.ask(path, body).await? {
            Head { status: 200, length: None } => Ok(()),
            Head { status, length } => Err(BenchError::Protocol(format!(
                "{path}: {status} {}",
                self.take(length.unwrap_or(0)).await?
            ))),
        }
    }

    /// The next chunk of a body. Behind the last, its trailers are skipped.
    pub(super) async fn chunk(&mut self) -> Result<Option<String>> {
        let size = usize::from_str_radix(&self.line().await?, 16).map_err(unexpected)?;
        let chunk = self.take(size).await?;
        while !self.line().await?.is_empty() {}
        Ok((size > 0).then_some(chunk))
    }

    async fn ask(&mut self, path: &str, body: &str) -> Result<Head> {
        let (mut request, length) = (Vec::with_capacity(body.len() + 128), body.len());
        let _ = write!(
            request,
            "POST {path} HTTP/1.1\r\nhost: localhost\r\n{}content-length: {length}\r\n\r\n{body}",
            self.headers
        );
        self.stream.write_all(&request).await.map_err(|e| BenchError::io(path, e))?;
        loop {
            self.receive().await?;
            let mut headers = [httparse::EMPTY_HEADER; 24];
            let mut head = httparse::Response::new(&mut headers);
            let httparse::Status::Complete(size) = head.parse(&self.input).map_err(unexpected)? else {
                continue;
            };
            let length =
                head.headers.iter().find(|header| header.name.eq_ignore_ascii_case("content-length"));
            let length = length.and_then(|header| str::from_utf8(header.value).ok()?.parse().ok());
            let status = head.code.unwrap_or_default();
            self.input.drain(..size);
            return Ok(Head { status, length });
        }
    }

    async fn line(&mut self) -> Result<String> {
        loop {
            if let Some(end) = self.input.iter().position(|byte| *byte == b'\n') {
                return Ok(self.take(end + 1).await?.trim_end().to_owned());
            }
            self.receive().await?;
        }
    }

    async fn take(&mut self, count: usize) -> Result<String> {
        while self.input.len() < count {
            self.receive().await?;
        }
        String::from_utf8(self.input.drain(..count).collect()).map_err(unexpected)
    }

    async fn receive(&mut self) -> Result<()> {
        match self.stream.read_buf(&mut self.input).await {
            Ok(0) => Err(unexpected("it closed the connection")),
            Ok(_) => Ok(()),
            Err(error) => Err(BenchError::io("an answer", error)),
        }
    }
}

fn unexpected(what: impl ToString) -> BenchError {
    BenchError::Protocol(what.to_string())
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn answers_with_a_length_and_in_chunks_follow_each_other_however_they_are_cut() {
        let answers = [
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\na\r\n0123\r\n6789\r\n0\r\nTrailer: x\r\n\r\n",
            "HTTP/1.1 409 Conflict\r\nContent-Length: 2\r\n\r\n{}",
        ];
        for piece in [1, 7, 1_000] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let mut caller = Caller::connect(&listener.local_addr().unwrap().to_string()).await.unwrap();
            let (mut socket, _) = listener.accept().await.unwrap();
            tokio::spawn(async move {
                for answer in answers {
                    assert!(socket.read(&mut [0; 512]).await.unwrap() > 0);
                    for bytes in answer.as_bytes().chunks(piece) {
                        socket.write_all(bytes).await.unwrap();
                        tokio::task::yield_now().await;
                    }
                }
            });
            assert_eq!(caller.post("/", "").await.unwrap(), (200, "ab0123\r\n6789".to_owned()));
            assert_eq!(caller.post("/", "").await.unwrap(), (409, "{}".to_owned()));
        }
    }
}
