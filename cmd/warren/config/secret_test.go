package config

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"warren/cluster"
)

func TestClusterSecretSources(t *testing.T) {
	const validSecret = "0123456789abcdef"
	file := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(file, []byte("in a file\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	cookie := func(v string) cluster.Access { return cluster.Access{Secret: []byte(v), SecretIsCookie: true} }
	for _, c := range []struct {
		text string
		env  map[string]string
		want cluster.Access
	}{
		{"", nil, cluster.Access{}},
		{"cluster.admit_any_host = true", nil, cluster.Access{AdmitAnyHost: true}},
		{"", map[string]string{"RABBITMQ_ERLANG_COOKIE": "short"}, cookie("short")},
		{"", map[string]string{"RABBITMQ_ERL_COOKIE": "bitnami"}, cookie("bitnami")},
		{"", map[string]string{"RABBITMQ_ERLANG_COOKIE_FILE": file}, cookie("in a file")},
		{"", map[string]string{"RABBITMQ_ERLANG_COOKIE": "a", "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "+S 2 -setcookie 'b'"}, cookie("b")},
		{"cluster.secret = " + validSecret, map[string]string{"RABBITMQ_ERLANG_COOKIE": "short"}, cluster.Access{Secret: []byte(validSecret)}},
		{"cluster.previous_secret = none", map[string]string{"WARREN_SECRET": validSecret}, cluster.Access{Secret: []byte(validSecret), PreviouslyNone: true}},
		{"cluster.previous_secret_file = " + file, map[string]string{"WARREN_SECRET": validSecret}, cluster.Access{Secret: []byte(validSecret), PreviousSecret: []byte("in a file")}},
	} {
		cfg, err := loadText(t, c.text, c.env)
		if err != nil || !reflect.DeepEqual(cfg.Access, c.want) {
			t.Errorf("%q with %v: got %+v, %v", c.text, c.env, cfg.Access, err)
		}
	}
}

func TestInvalidClusterSecretRejected(t *testing.T) {
	for _, c := range []struct {
		text string
		env  map[string]string
		want string
	}{
		{"cluster.secret = short", map[string]string{"RABBITMQ_ERLANG_COOKIE": "short"}, "the minimum is 16"},
		{"cluster.previous_secret = none", nil, "needs cluster.secret"},
		{"cluster.previous_secret = same", map[string]string{"RABBITMQ_ERLANG_COOKIE": "same"}, "is the same"},
		{"", map[string]string{"RABBITMQ_ERLANG_COOKIE_FILE": filepath.Join(t.TempDir(), "missing")}, "RABBITMQ_ERLANG_COOKIE_FILE"},
	} {
		if _, err := loadText(t, c.text, c.env); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%q with %v: got %v, want %q", c.text, c.env, err, c.want)
		}
	}
}

func TestClusterPortWithoutSecretWarning(t *testing.T) {
	for text, wantWarning := range map[string]bool{"": true, "cluster.listen = 127.0.0.1:25672": false, "cluster.secret = 0123456789abcdef": false} {
		cfg, err := loadText(t, text, nil)
		var out strings.Builder
		if err == nil {
			err = Print(&out, &cfg)
		}
		if err != nil || strings.Contains(out.String(), "# warning: the cluster port") != wantWarning || wantWarning && !strings.Contains(out.String(), "set cluster.secret_file") {
			t.Errorf("%q: %v\n%s", text, err, &out)
		}
	}
}
