package config

import (
	"strings"
	"testing"
)

func TestProtocolPortsOpenOnlyIfConfigured(t *testing.T) {
	const (
		bothPorts = "stomp.listeners.tcp.1 = 1\nweb_stomp.tcp.port = 2\n"
		tlsKeys   = "ssl_options.certfile = c\nssl_options.keyfile = k\n"
	)
	for _, c := range []struct {
		text, plugins string
		env           stringMap
		want          string
	}{
		{want: ""},
		{text: "stomp.default_user = a\nweb_stomp.ssl.certfile = c\nweb_amqp.ws_path = /a", want: ""},
		{text: bothPorts + "web_amqp.tcp.ip = 10.0.0.1", want: "STOMP :1, Web STOMP :2, Web AMQP 10.0.0.1:15678"},
		{text: "web_stomp.tcp.port = 2", want: "Web STOMP :2"},
		{text: bothPorts, plugins: "rabbitmq_management", want: ""},
		{text: bothPorts, plugins: "rabbitmq_stomp", want: "STOMP :1"},
		{text: bothPorts, plugins: "rabbitmq_management", env: stringMap{"WARREN_WEB_STOMP_LISTEN": "3"}, want: "Web STOMP :3"},
		{text: "web_amqp.tcp.port = 4", plugins: "rabbitmq_management", want: "Web AMQP :4"},
		{plugins: "rabbitmq_web_amqp", want: ""},
		{plugins: "rabbitmq_stomp", want: "STOMP :61613"},
		{plugins: "rabbitmq_web_stomp", want: "STOMP :61613, Web STOMP :15674"},
		{plugins: "rabbitmq_web_stomp_examples", want: "STOMP :61613, Web STOMP :15674"},
		{text: "stomp.listeners.tcp = none\nweb_stomp.tcp.ip = ::1", plugins: "rabbitmq_web_stomp", want: "Web STOMP [::1]:15674"},
		{text: "web_stomp.tcp.listener = none", plugins: "rabbitmq_web_stomp", want: "STOMP :61613"},
		{text: "web_stomp.tcp.listener = none\nweb_stomp.tcp.port = 2", plugins: "rabbitmq_web_stomp", want: "STOMP :61613"},
		{text: "web_stomp.tcp.listener = none\nweb_stomp.tcp.ip = ::1\nweb_stomp.port = 2", want: ""},
		{text: tlsKeys + "web_stomp.tcp.listener = none\nweb_stomp.port = 2\nweb_stomp.ssl.port = 6", want: "Web STOMP :6 TLS"},
		{text: tlsKeys + "stomp.listeners.ssl.1 = 5\nweb_stomp.ssl.port = 6", plugins: "rabbitmq_web_stomp", want: "STOMP :61613, STOMP :5 TLS, Web STOMP :15674, Web STOMP :6 TLS"},
		{text: "stream.frame_max = x\nstream.unknown = 1\nstream.advertised_host = a", want: ""},
		{text: "stream.listeners.ssl.1 = 5551", plugins: "rabbitmq_management", want: ""},
		{plugins: "rabbitmq_stream", want: "stream :5552"},
		{plugins: "rabbitmq_stream_management", want: "stream :5552"},
		{text: tlsKeys + "stream.listeners.tcp = none\nstream.listeners.ssl.1 = 5551\nstream.proxy_protocol = true", plugins: "rabbitmq_stream", want: "stream :5551 TLS PROXY"},
		{text: bothPorts + "proxy_protocol = true\nweb_stomp.proxy_protocol = true", want: "STOMP :1, Web STOMP :2 PROXY"},
	} {
		env := stringMap{"RABBITMQ_ENABLED_PLUGINS": c.plugins, "WARREN_WEB_STOMP_LISTEN": c.env["WARREN_WEB_STOMP_LISTEN"]}
		cfg, err := loadText(t, c.text, env)
		var ports []string
		for _, p := range cfg.Places() {
			if use := string(p.Use); strings.Contains(use, "STOMP") || strings.HasPrefix(use, "Web") || use == "stream" {
				ports = append(ports, use+" "+p.Address+map[bool]string{true: " TLS"}[p.TLS != nil]+map[bool]string{true: " PROXY"}[p.Proxied])
			}
		}
		if got := strings.Join(ports, ", "); err != nil || got != c.want {
			t.Errorf("%q with plugins %q: got %q, want %q (error: %v)", c.text, c.plugins, got, c.want, err)
		}
	}
}

func TestSTOMPSettingsCheckedOnlyWithOpenPort(t *testing.T) {
	cases := map[string]configCase{}
	for _, c := range []struct{ file, text, wantErr string }{
		{"rabbitmq.conf", "web_stomp.allow_orgins.1 = https://a", `the nearest known one is "web_stomp.allow_origins.1"`},
		{"rabbitmq.conf", "web_stomp.allow_origins.1 = *.example.com", "must be * or an origin"},
		{"rabbitmq.conf", "web_stomp.ssl.crl_check = peer", "revocation lists"},
		{"rabbitmq.conf", "stomp.tcp_listen_options.ip = 127.0.0.1", "unknown key"},
		{"rabbitmq.conf", "stomp.default_pass = encrypted:s3cret", "decrypt_conf_value"},
		{"rabbitmq.conf", "stomp.default_user = ''", "must not be empty"},
		{"advanced.config", "[{rabbitmq_stomp, [{default_user, []}]}].", "must have a login and a passcode"},
		{"advanced.config", "[{rabbitmq_web_stomp, [{ssl_config, [{verify_fun, x}]}]}].", "cannot run Erlang code"},
	} {
		cases[c.text] = configCase{files: stringMap{c.file: c.text, "enabled_plugins": "[rabbitmq_web_stomp]."}, wantErr: c.wantErr}
		cases[c.text+" without a port"] = configCase{files: stringMap{c.file: c.text}, want: "heartbeat = 60"}
	}
	runCases(t, cases)
}

func TestSTOMPSettings(t *testing.T) {
	const erlang = `[{rabbitmq_stomp, [{tcp_listeners, [{"127.0.0.1", 1}]}, {default_user, [{login, <<"a">>}, {passcode, "s3cret"}]}, {implicit_connect, true}]},
		{rabbitmq_web_stomp, [{tcp_config, [{port, 2}, {backlog, 9}]}, {allow_origins, ["https://A.example.com"]}, {ws_frame, binary}]}].`
	runCases(t, map[string]configCase{
		"Erlang terms": {files: stringMap{"advanced.config": erlang, "enabled_plugins": "[rabbitmq_web_stomp]."}, want: `stomp.listeners.tcp.default = 127.0.0.1:1
			stomp.default_user = a
			stomp.default_pass = ********
			stomp.implicit_connect = true
			web_stomp.tcp.listen = :2
			web_stomp.allow_origins.1 = https://a.example.com
			web_stomp.ws_frame = binary
			# web_stomp.tcp.backlog is not supported`},
		"plugin omitted": {files: stringMap{"advanced.config": erlang, "enabled_plugins": "[]."},
			want: "# the stomp.* keys open no port, because DIR/enabled_plugins does not list rabbitmq_stomp"},
		"no TCP listener": {files: stringMap{"advanced.config": "[{rabbitmq_web_stomp, [{tcp_config, []}]}].", "enabled_plugins": "[rabbitmq_web_stomp]."},
			want: "stomp.listeners.tcp.default = :61613"},
		"port from a flag": {files: rabbitMQConf("stomp.default_vhost = v"), args: []string{"--stomp-listen", "1"}, want: "stomp.listeners.tcp.default = :1\nstomp.default_vhost = v"},
	})
}

func TestStreamSettings(t *testing.T) {
	const erlang = `[{rabbitmq_stream, [{tcp_listeners, [{"127.0.0.1", 1}]}, {advertised_host, "a"}, {heartbeat, 0}, {initial_credits, 5}]}].`
	runCases(t, map[string]configCase{
		"Erlang terms": {files: stringMap{"advanced.config": erlang}, want: `stream.listeners.tcp.default = 127.0.0.1:1
			stream.advertised_host = a
			stream.heartbeat = 0`},
		"typo":                 {files: stringMap{"rabbitmq.conf": "stream.listener.tcp.1 = 127.0.0.1:1", "enabled_plugins": "[rabbitmq_stream]."}, wantErr: `"stream.listeners.tcp.1"`},
		"error without a port": {files: stringMap{"advanced.config": "[{rabbitmq_stream, [{tcp_listeners, x}]}]."}, want: "heartbeat = 60"},
	})
}
