package certificate

import (
	"io"
	"os/exec"
	"strings"
	"testing"
)

func TestParseOpenSSLKeyFormats(t *testing.T) {
	openssl, err := exec.LookPath("openssl")
	if err != nil {
		t.Skip("openssl is not installed")
	}
	pki := newTestPKI(t)
	plainKeyFile := pki.server.Pairs[0].KeyFile
	for name, args := range map[string][]string{
		"PKCS 8 with a password":   {"pkcs8", "-topk8", "-in", plainKeyFile, "-passout", "pass:secret"},
		"with scrypt":              {"pkcs8", "-topk8", "-scrypt", "-in", plainKeyFile, "-passout", "pass:secret"},
		"SEC 1":                    {"ec", "-in", plainKeyFile},
		"SEC 1 with a password":    {"ec", "-aes256", "-in", plainKeyFile, "-passout", "pass:secret"},
		"with the curve before it": {"ec", "-in", plainKeyFile, "-param_enc", "named_curve"},
	} {
		o := pki.server
		o.Pairs = []Pair{{CertFile: o.Pairs[0].CertFile, KeyFile: pki.path("key"), Password: "secret"}}
		if out, err := exec.Command(openssl, append(args, "-out", o.Pairs[0].KeyFile)...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", name, err, out)
		}
		if _, _, err := handshake(t, mustNewReloader(t, o, io.Discard), pki.clientConfig(t)); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if !strings.Contains(name, "password") {
			continue
		}
		for password, want := range map[string]string{"": "set its password", "wrong": "cannot be decrypted"} {
			o.Pairs[0].Password = password
			if _, err := o.load(nil); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s, password %q: got %v", name, password, err)
			}
		}
	}
}
