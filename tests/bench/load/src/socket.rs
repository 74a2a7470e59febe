// SPDX-License-Identifier: Apache-2.0
//! A TCP connection, with TLS if the command line asks for it.

use std::io::{self, Error, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use rustls::pki_types::{CertificateDer, pem::PemObject};
use rustls::{ClientConfig, ClientConnection, RootCertStore};

/// Bounds the handshake and blocking calls.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

static TLS: OnceLock<Arc<ClientConfig>> = OnceLock::new();

/// Makes all later connections use TLS, trusting the authority in a PEM file.
#[allow(deprecated, reason = "ring has no post-quantum key exchange, but builds much faster")]
pub fn use_tls(authority: &Path) -> io::Result<()> {
    let mut roots = RootCertStore::empty();
    let certificate = CertificateDer::from_pem_file(authority)
        .map_err(|e| Error::other(format!("{}: {e}", authority.display())))?;
    roots.add(certificate).map_err(Error::other)?;
    let config =
        ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(Error::other)?
            .with_root_certificates(roots)
            .with_no_client_auth();
    TLS.get_or_init(|| Arc::new(config));
    Ok(())
}

pub struct Socket {
    pub tcp: TcpStream,
    tls: Option<Box<ClientConnection>>,
}

impl Socket {
    /// Connects and completes the handshake. The socket is blocking.
    pub fn connect(addr: SocketAddr, timeout: Duration) -> io::Result<Self> {
        let mut socket = Self::plain(TcpStream::connect_timeout(&addr, timeout)?)?;
        socket.tcp.set_read_timeout(Some(READ_TIMEOUT))?;
        if let Some(config) = TLS.get() {
            let mut tls =
                ClientConnection::new(config.clone(), addr.ip().into()).map_err(Error::other)?;
            tls.complete_io(&mut socket.tcp)?;
            socket.tls = Some(Box::new(tls));
        }
        Ok(socket)
    }

    pub fn plain(tcp: TcpStream) -> io::Result<Self> {
        tcp.set_nodelay(true)?;
        Ok(Self { tcp, tls: None })
    }

    /// With TLS, a short read does not mean that the socket is empty.
    pub fn is_tls(&self) -> bool {
        self.tls.is_some()
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some(tls) = &mut self.tls else { return self.tcp.read(buffer) };
        loop {
            match tls.reader().read(buffer) {
                Err(e) if e.kind() == ErrorKind::WouldBlock => tls.read_tls(&mut self.tcp)?,
                result => return result,
            };
            tls.process_new_packets().map_err(Error::other)?;
        }
    }
}

impl Write for Socket {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.flush()?;
        match &mut self.tls {
            Some(tls) => tls.writer().write(bytes),
            None => self.tcp.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        let Some(tls) = &mut self.tls else { return Ok(()) };
        while tls.wants_write() {
            tls.write_tls(&mut self.tcp)?;
        }
        Ok(())
    }
}
