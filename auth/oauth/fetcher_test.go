package oauth

import (
	"crypto/tls"
	"crypto/x509"
	"net/http"
	"testing"
)

func TestCertificateChainDepthLimit(t *testing.T) {
	f, err := newFetcher(&Provider{Depth: new(1)})
	if err != nil {
		t.Fatal(err)
	}
	verify := f.client.Transport.(*http.Transport).TLSClientConfig.VerifyConnection
	for length, wantAccepted := range map[int]bool{2: true, 3: true, 4: false} { // the length includes the leaf and the root
		err := verify(tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{make([]*x509.Certificate, length)}})
		if (err == nil) != wantAccepted {
			t.Errorf("chain of %d certificates: err = %v, want accepted = %v", length, err, wantAccepted)
		}
	}
}
