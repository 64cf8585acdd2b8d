package uri

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestParse(t *testing.T) {
	for _, c := range []struct{ text, wantString, address, vhost string }{
		{"amqp://", "amqp://", "", "/"},
		{"amqp:///shop", "amqp:///shop", "", "shop"},
		{"amqp://u:p@", "amqp://", "", "/"},
		{"amqp://u:p%40@h/%2f", "amqp://h/%2f", "h:5672", "/"},
		{"amqp://h/", "amqp://h", "h:5672", "/"},
		{"amqp://:@/", "amqp://", "", "/"},
		{"amqp://u@/shop", "amqp:///shop", "", "shop"},
		{"AMQP://m%71_1:7/a%2fb", "amqp://mq_1:7/a%2fb", "mq_1:7", "a/b"},
		{"amqp://h:/a+b c?", "amqp://h/a+b%20c", "h:5672", "a+b c"},
		{"amqp://u:p@h:7/a@b", "amqp://h:7/a@b", "h:7", "a@b"},
		{"amqp://[fe80::1%25eth0]:7", "amqp://[fe80::1%eth0]:7", "[fe80::1%eth0]:7", "/"},
		{"amqp://:7", "amqp://localhost:7", "localhost:7", "/"},
		{"amqps://[::1]/a%20b?verify=verify_none", "amqps://[::1]/a%20b", "[::1]:5671", "a b"},
	} {
		u, err := Parse(c.text)
		if err != nil || u.String() != c.wantString || u.VHost() != c.vhost || u.IsLocal() != (c.address == "") || !u.IsLocal() && u.Address() != c.address {
			t.Errorf("%s: got %s, address %s, vhost %s, error %v", c.text, u, u.Address(), u.VHost(), err)
		}
	}
}

func TestOptions(t *testing.T) {
	u, err := Parse("amqps://u:p%2F@h?heartbeat=5&connection_timeout=250&auth_mechanism=external&auth_mechanism=plain&cacertfile=/a.pem")
	if err != nil {
		t.Fatal(err)
	}
	o := u.Options()
	if o.User != "u" || o.Password != "p/" || o.Heartbeat != 5*time.Second || o.ConnectTimeout != 250*time.Millisecond ||
		fmt.Sprint(o.Mechanisms) != "[EXTERNAL PLAIN]" || o.TLS.CAFile != "/a.pem" {
		t.Errorf("got %+v", o)
	}
}

func mustParse(t *testing.T, text string) URI {
	t.Helper()
	u, err := Parse(text)
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return u
}

func TestLoginDistinguishesEmptyFromAbsent(t *testing.T) {
	for login, want := range map[string]string{
		"": "guest/guest", "u@": "u/guest", "u:@": "u/", "%75:%70@": "u/p", "u:a:b@c@": "u/a:b@c", "u:^{ +|@": "u/^{ +|",
		"@": "guest/guest", ":@": "guest/guest", "guest:@": "guest/guest", ":p@": "guest/p",
	} {
		if user, password := mustParse(t, "amqp://"+login+"h").Options().Login(); user+"/"+password != want {
			t.Errorf("%q: got %s/%s, want %s", login, user, password, want)
		}
	}
	if user, password := mustParse(t, "amqps://:@h?auth_mechanism=external").Options().Login(); user != "guest" || password != "" {
		t.Errorf("with EXTERNAL: got %s/%s, want guest and no password", user, password)
	}
}

func TestQueryKeepsOrdinaryCharacters(t *testing.T) {
	o := mustParse(t, "amqps://h:7?cacertfile=/rabbit@a/b%20c;d&&password=x+y=&customize_hostname_check=https&auth_mechanism=amqp_auth_mechanisms:external&").Options()
	if o.TLS != (TLS{CAFile: "/rabbit@a/b c;d", KeyPassword: "x+y="}) || fmt.Sprint(o.Mechanisms) != "[EXTERNAL]" {
		t.Errorf("got %+v", o)
	}
}

func TestIneffectiveOptionParsesButIsRefused(t *testing.T) {
	for text, want := range map[string]string{
		"amqps://h?verify=verify_peer&verify=verify_none": "two different values",
		"amqps://h?cacertfile=":                           "is empty",
		"amqp://h?verify=verify_peer":                     "amqps://",
		"amqp://h?frame_max=1":                            "at least 4096",
		"amqp://h?heartbeat=1&heartbeat=1&auth_mechanism=plain&auth_mechanism=anonymous": "<nil>",
	} {
		if err := mustParse(t, text).CheckEffective(); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestParseErrorsOmitPassword(t *testing.T) {
	for text, want := range map[string]string{
		"http://u:s3cret@h":                                      "must begin with",
		"amqp://u:s3cret/x@h":                                    "percent-encode",
		"amqp://u:1/s3cret@h":                                    "percent-encode",
		"amqp://u:1?s3cret@h":                                    "percent-encode",
		"amqp://u:s3cret#@h":                                     "percent-encode",
		"amqp://u:s3cret%zz@h":                                   "percent-encode",
		"amqp://u:s3cret@h:70000":                                "port",
		"amqp://u:s3cret@h//":                                    "%2F",
		"amqp://u:s3cret@h?hartbeat=1":                           `"hartbeat"`,
		"amqp://u:s3cret@h?heartbeat=x":                          "heartbeat must be",
		"amqp://h?password=s3cret":                               "amqps://",
		"amqp://u:s3cret@h?credentials=old":                      "no user or password",
		"amqp://u:1?s3cret&x@h":                                  "percent-encode",
		"amqp://u/x:s3cret@h":                                    "percent-encode",
		"amqp://u:s3cret@[h]":                                    "malformed",
		"amqp://u:s3cret@::1":                                    "malformed",
		"amqp://u:s3cret@a%2Fb":                                  "malformed",
		"amqp://u:s3cret@a%0Ab":                                  "malformed",
		"amqp://u:s3cret@h?auth_mechanism=crdemo":                "must be one of",
		"amqps://h?credentials=a&server_name_indication=disable": "must not have",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestFormattingOmitsPassword(t *testing.T) {
	all, err := ParseList([]any{"amqps://u:s3cret@h?password=s3cret"})
	if err != nil {
		t.Fatal(err)
	}
	wrapper := struct{ u URI }{all[0]}
	encoded, _ := json.Marshal(all)
	if text := fmt.Sprintf("%v %+v %#v %+v %#v %s", all, all, all, wrapper, wrapper, encoded); strings.Contains(text, "s3cret") {
		t.Error(text)
	}
}

func TestParametersOfOtherClients(t *testing.T) {
	for _, key := range strings.Fields(`connection_attempts retry_delay socket_timeout blocked_connection_timeout locale frameMax name
		connection_name amqp.idleTimeout jms.prefetchPolicy.all transfer_limit_margin idle_time_out hostname`) {
		u := mustParse(t, "amqp://h?heartbeat=5&"+key+"=1")
		if !slices.Equal(u.IgnoredKeys(), []string{key}) || u.CheckEffective() != nil {
			t.Errorf("%s: ignored %q, error %v", key, u.IgnoredKeys(), u.CheckEffective())
		}
	}
	for _, query := range strings.Fields(`ssl_options=x ciphers=x crl_cache=x transport.verifyHost=true verfy=verify_peer cafile=x vhost=x
		versions=tlsv1.1 versions=tlsv1.2,tls13 sasl=gssapi`) {
		if _, err := Parse("amqps://h?" + query); err == nil {
			t.Errorf("%s was accepted", query)
		}
	}
}

func TestAMQP10Hostname(t *testing.T) {
	for text, want := range map[string]string{
		"amqps://bus:5671/?versions=tlsv1.0,tlsv1.2": "bus /",
		"amqp://proxy?hostname=bus":                  "bus /",
		"amqp://h/shop":                              "vhost:shop shop",
		"amqp://":                                    "vhost:/ /",
		"amqp://?hostname=vhost:shop":                "vhost:shop shop",
	} {
		u, err := mustParse(t, text).ForAMQP10()
		if got := u.Hostname() + " " + u.VHost(); got != want || err != nil || u.IgnoredKeys() != nil {
			t.Errorf("%s: got %q, want %q (error: %v, ignored: %q)", text, got, want, err, u.IgnoredKeys())
		}
	}
	if _, err := mustParse(t, "amqp:///a?hostname=vhost:b").ForAMQP10(); err == nil {
		t.Error("two different vhosts were accepted")
	}
}
