// Which servers a TLS connection trusts, at a proxy and at a gate. These are the rules of all Palisade clients.

import { isIP } from "node:net";
import tls from "node:tls";

/** Every certificate is trusted as an issuer. By default, Node trusts only a chain that ends at a root. */
export function contextOf(authorities: string): tls.SecureContext {
  return tls.createSecureContext({ ca: authorities, allowPartialTrustChain: true });
}

export function tlsOptions(host: string, secureContext?: tls.SecureContext): tls.ConnectionOptions {
  // The name that is sent to the server cannot be an address, or end with a dot.
  return { secureContext, servername: isIP(host) ? "" : host.replace(/\.$/, ""), checkServerIdentity };
}

/** Node would accept the common name of a certificate that has no DNS name among its alternative names. */
function checkServerIdentity(host: string, certificate: tls.PeerCertificate): Error | undefined {
  return tls.checkServerIdentity(host, { ...certificate, subject: { ...certificate.subject, CN: "" } });
}
