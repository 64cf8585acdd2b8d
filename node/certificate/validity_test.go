package certificate

import (
	"crypto/x509"
	"io"
	"testing"

	"time"

	"warren/internal/simtime"
)

func TestReloadWaitsUntilTheNewCertificateIsValid(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		pki := newTestPKI(t)
		r := mustNewReloader(t, pki.server, io.Discard)
		for _, start := range []time.Duration{-3 * time.Hour, time.Hour} {
			template := newTemplate("next")
			template.NotBefore, template.NotAfter = time.Now().Add(start), time.Now().Add(start+2*time.Hour)
			c, key, err := sign(template, pki.cert, pki.key)
			mustSucceed(t, err)
			der, err := x509.MarshalPKCS8PrivateKey(key)
			mustSucceed(t, err)
			mustSucceed(t, writePEM(pki.path("server.key"), 0o600, "PRIVATE KEY", der))
			writeCertificates(t, pki.path("server.pem"), c)
			if r.Reload() == nil || r.Certificates()[0].Subject != "CN=server" {
				t.Errorf("a certificate that starts in %v has replaced a valid one", start)
			}
			if warnings := mustNewReloader(t, pki.server, io.Discard).Warnings(); len(warnings) != 1 {
				t.Errorf("a start with that certificate has the warnings %q", warnings)
			}
		}
		time.Sleep(2 * time.Hour)
		if err := r.Reload(); err != nil || r.Certificates()[0].Subject != "CN=next" {
			t.Errorf("the certificate is not used once it is valid: %v", err)
		}
	})
}
