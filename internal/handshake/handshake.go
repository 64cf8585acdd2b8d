// Package handshake classifies the errors of connections that end before a login, in the same way for all ports.
package handshake

import (
	"errors"
	"io"
	"net"
	"strings"
	"syscall"
)

// ErrProbe matches the error for a request that only tests whether a port responds.
var ErrProbe = errors.New("the request is a health check")

// IsHangUp reports whether the peer has closed or reset the connection.
func IsHangUp(err error) bool {
	op, isSocketError := errors.AsType[*net.OpError](err)
	if isSocketError && (op.Op == "read" || op.Op == "write") { // the codes for a reset differ between systems
		return !op.Timeout()
	}
	return errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)
}

// IsSSLProbe reports whether a server's TLS handshake failed on a hello of SSL 3.0, which HAProxy's ssl-hello-chk sends.
func IsSSLProbe(err error) bool { return strings.HasSuffix(err.Error(), "unsupported versions: []") }

// CertificateAdvice says what to do about a client that rejects the certificate.
const CertificateAdvice = "check that the client trusts its authority, that it has the host name which the client uses, and that it has not expired"

// ExplainRejection returns an explanation if the error of a server's TLS handshake means that the client rejected the
// certificate, and otherwise "". It takes a text, because crypto/tls and net/http do not export these errors.
func ExplainRejection(errorText string) string {
	alert, isFromClient := strings.CutPrefix(errorText, "remote error: tls: ")
	switch {
	case isFromClient && strings.Contains(alert, "certificate"):
		return "the client rejected this node's certificate (" + alert + "): " + CertificateAdvice
	case errorText == "local error: tls: bad record MAC": // in TLS 1.3, OpenSSL sends its alert without encryption
		return "the client most likely rejected this node's certificate: " + CertificateAdvice
	}
	return ""
}
