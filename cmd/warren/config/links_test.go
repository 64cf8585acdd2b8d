package config

import (
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warren/bridge/dial"
	"warren/node/settings"
)

// loadAdvanced reads an advanced.config.
func loadAdvanced(t *testing.T, text string) settings.Config {
	t.Helper()
	path := filepath.Join(t.TempDir(), "advanced.config")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := loadConfig(t, map[string]string{"RABBITMQ_ADVANCED_CONFIG_FILE": path})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestLinkTLSFromAdvancedConfig(t *testing.T) {
	c := loadAdvanced(t, `[{amqp_client, [{prefer_ipv6, false}, {ssl_options, [{cacertfile, "/ca"}, {certfile, "/c"}, {keyfile, "/k"},
		{password, "p"}, {depth, 2}, {versions, ['tlsv1.3']}, {server_name_indication, disable}, {fail_if_no_peer_cert, true}]}]}].`)
	got := c.LinkTLS
	if got.Refusal != nil || got.CAFile != "/ca" || fmt.Sprint(got.Pair) != "{/c /k p}" || got.Depth != 2 || got.Anybody || !got.AnyName ||
		!slices.Equal(got.Versions, []uint16{tls.VersionTLS13}) {
		t.Errorf("got %+v", got)
	}
}

func TestStaticShovelNamesFiles(t *testing.T) {
	c := loadAdvanced(t, `[{rabbitmq_shovel, [{shovels, [{s, [{source, [{uris, ["amqps://a?cacertfile=/ca&keyfile=/k"]}]}]}]}]}].`)
	if got, want := c.TLSFiles(), []dial.File{{Path: "/ca", IsCA: true}, {Path: "/k"}}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestUnsupportedLinkTLSOptionStopsLinksOnly(t *testing.T) {
	for line, want := range map[string]string{
		"crl_check = false":      "<nil>",
		"crl_check = peer":       "revocation",
		"verify = none":          "amqp_client.ssl_options.verify: ",
		"depth = 300":            "amqp_client.ssl_options.depth: ",
		"versions.1 = tlsv1_2":   "amqp_client.ssl_options.versions.1: ",
		"cacerts.1 = x":          "PEM files",
		"cacertfil = /ca":        "not supported",
		"versions.1 = tlsv1.1":   "no listed version",
		"password = encrypted:x": "encrypted values",
	} {
		c, err := loadText(t, "amqp_client.ssl_options."+line, nil)
		if err != nil || !strings.Contains(fmt.Sprint(c.LinkTLS.Refusal), want) {
			t.Errorf("%s: the refusal is %v, want %q (error: %v)", line, c.LinkTLS.Refusal, want, err)
		}
	}
	for option, value := range map[string]string{"verify_fun": "{m, f}", "verify": "none", "depth": "300", "versions": "[tlsv1_2]"} {
		c := loadAdvanced(t, fmt.Sprintf(`[{amqp_client, [{ssl_options, [{%s, %s}]}]}].`, option, value))
		if !strings.Contains(fmt.Sprint(c.LinkTLS.Refusal), option) {
			t.Errorf("%s: the refusal is %v", option, c.LinkTLS.Refusal)
		}
	}
}

func TestHarmlessClientKeysAreIgnored(t *testing.T) {
	for key, value := range map[string]string{
		"prefer_ipv6": "true", "gen_server_call_timeout": "1000",
		"ssl_options.hostname_verification": "wildcard", "ssl_options.dh": "x", "ssl_options.dhfile": "/dh.pem",
	} {
		key = "amqp_client." + key
		c, err := loadText(t, key+" = "+value, nil)
		if err != nil || c.LinkTLS.Refusal != nil || !slices.Contains(c.Unused, key) {
			t.Errorf("%s: the refusal is %v, and the unused keys are %q (error: %v)", key, c.LinkTLS.Refusal, c.Unused, err)
		}
	}
	c := loadAdvanced(t, `[{amqp_client, [{ssl_options, [{cacertfile, "/ca"}, {dh, <<1, 2>>}, {dhfile, "/dh.pem"},
		{customize_hostname_check, [{match_fun, fun public_key:pkix_verify_hostname_match_fun/1}]}]}]}].`)
	if c.LinkTLS.Refusal != nil || c.LinkTLS.CAFile != "/ca" {
		t.Errorf("advanced.config: got %+v", c.LinkTLS)
	}
}

func TestWeakLinkTLSWarns(t *testing.T) {
	for line, want := range map[string]string{"verify = verify_none": "any server certificate", "sni = none": "any name"} {
		c, err := loadText(t, "amqp_client.ssl_options."+line, nil)
		if err != nil || !strings.Contains(strings.Join(c.Advice, "\n"), want) {
			t.Errorf("%s: the warnings are %q, want %q (error: %v)", line, c.Advice, want, err)
		}
	}
}

func TestAMQP10ShovelsHaveTheirOwnTLSOptions(t *testing.T) {
	c := loadAdvanced(t, `[{amqp10_client, [{ssl_options, [{cacertfile, "/ca"}]}]}].`)
	if c.AMQP10LinkTLS.CAFile != "/ca" || c.LinkTLS.CAFile != "" {
		t.Errorf("the CA of AMQP 1.0 is %q, and that of AMQP 0-9-1 is %q", c.AMQP10LinkTLS.CAFile, c.LinkTLS.CAFile)
	}
	for _, option := range []string{"{crl_check, true}", "{verify_fun, {m, f}}"} {
		c = loadAdvanced(t, `[{amqp10_client, [{ssl_options, [`+option+`]}]}].`)
		if c.AMQP10LinkTLS.Refusal == nil || c.LinkTLS.Refusal != nil {
			t.Errorf("%s: the refusal of AMQP 1.0 is %v, and that of AMQP 0-9-1 is %v", option, c.AMQP10LinkTLS.Refusal, c.LinkTLS.Refusal)
		}
	}
}
