package config

import (
	"slices"
	"strings"
	"testing"

	"warren/node/settings"
)

func mqttPorts(c *settings.Config) string {
	var ports []string
	for _, p := range c.Places() {
		if strings.HasSuffix(string(p.Use), "MQTT") {
			ports = append(ports, string(p.Use)+" "+p.Address+map[bool]string{true: " TLS"}[p.TLS != nil]+map[bool]string{true: " PROXY"}[p.Proxied]+
				map[bool]string{false: " required"}[p.Optional])
		}
	}
	return strings.Join(ports, ", ")
}

func TestMQTTPortsOpenOnlyIfConfigured(t *testing.T) {
	const tlsKeys = "ssl_options.certfile = c\nssl_options.keyfile = k\n"
	for _, c := range []struct{ text, plugins, listen, want string }{
		{},
		{text: "mqtt.allow_anonymous = true\nmqtt.vhost = v\nweb_mqtt.ws_path = /a"},
		{text: "mqtt.listeners.tcp.1 = 1", plugins: "rabbitmq_management"},
		{text: "mqtt.listeners.tcp.1 = 1\nweb_mqtt.tcp.port = 2\nweb_mqtt.proxy_protocol = true", want: "MQTT :1, Web MQTT :2 PROXY"},
		{plugins: "rabbitmq_mqtt", want: "MQTT :1883"},
		{plugins: "rabbitmq_web_mqtt_examples", want: "MQTT :1883, Web MQTT :15675"},
		{text: "mqtt.listeners.tcp = none\nweb_mqtt.tcp.listener = none\nweb_mqtt.tcp.port = 2", plugins: "rabbitmq_web_mqtt"},
		{text: tlsKeys + "mqtt.listeners.ssl.1 = 5\nweb_mqtt.ssl.port = 6", want: "MQTT :5 TLS, Web MQTT :6 TLS"},
		{plugins: "rabbitmq_management", listen: "3", want: "MQTT :3 required"},
	} {
		cfg, err := loadText(t, c.text, stringMap{"RABBITMQ_ENABLED_PLUGINS": c.plugins, "WARREN_MQTT_LISTEN": c.listen})
		if got := mqttPorts(&cfg); err != nil || got != c.want {
			t.Errorf("%q with plugins %q: got %q, want %q (error: %v)", c.text, c.plugins, got, c.want, err)
		}
	}
}

// Releases without MQTT start with each of these files.
func TestInvalidMQTTKeyTurnsMQTTOff(t *testing.T) {
	for text, want := range map[string]string{
		"mqtt.alow_anonymous = false":            `"mqtt.allow_anonymous"`,
		"mqtt.allow_anonymous = never":           "must be true or false",
		"mqtt.tcp_listen_options.ip = 127.0.0.1": "unknown key",
		"mqtt.default_pass = encrypted:s3cret":   "decrypt_conf_value",
		"mqtt.listeners.ssl.default = 8883":      "TLS on :8883",
		"mqtt.listeners.tcp.default = 5672":      "is also the AMQP listen address",
		"web_mqtt.ssl.crl_check = peer":          "revocation lists",
	} {
		env := stringMap{"RABBITMQ_ENABLED_PLUGINS": "rabbitmq_web_mqtt"}
		cfg, err := loadText(t, text, env)
		isWarning := func(a string) bool { return strings.HasPrefix(a, "MQTT is off") && strings.Contains(a, want) }
		if err != nil || cfg.ServesMQTT() || !slices.ContainsFunc(cfg.Advice, isWarning) {
			t.Errorf("%s: got ports %q, warnings %q and error %v, want only a warning with %q", text, mqttPorts(&cfg), cfg.Advice, err, want)
		}
		env["WARREN_WEB_MQTT_LISTEN"] = "1"
		if _, err := loadText(t, text, env); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s, with a port from a variable: got error %v, want %q in it", text, err, want)
		}
	}
}

func TestOnlyWarrensKeyAdmitsRemoteAnonymousMQTTClients(t *testing.T) {
	const (
		remote  = "mqtt.allow_remote_anonymous = true\n"
		visitor = "anonymous_login_user = visitor\nanonymous_login_pass = s3cret\n"
	)
	for text, want := range map[string]string{
		"": "local guest",
		"mqtt.allow_anonymous = true\nloopback_users = none\nanonymous_login = true": "local guest",
		"mqtt.allow_anonymous = false":                 "",
		"anonymous_login = true\n" + visitor:           "",
		"mqtt.default_user = a\nmqtt.default_pass = b": "",
		remote:           "remote guest",
		remote + visitor: "remote visitor",
		remote + visitor + "mqtt.default_user = device": "remote device",
		remote + "mqtt.allow_anonymous = false":         "",
		remote + "anonymous_login_user = none":          "",
	} {
		cfg, err := loadText(t, "mqtt.listeners.tcp.default = 1883\n"+text, nil)
		got := ""
		if login := cfg.MQTTAnonymousLogin(); login != nil {
			got = map[bool]string{false: "local ", true: "remote "}[cfg.MQTT.AllowRemoteAnonymous] + login.User
		}
		if err != nil || !cfg.ServesMQTT() || got != want {
			t.Errorf("%q admits %q, want %q (warnings %q, error %v)", text, got, want, cfg.Advice, err)
		}
	}
}

func TestMQTTSettingsInErlangTerms(t *testing.T) {
	const erlang = `[{rabbitmq_mqtt, [{tcp_listeners, [{"127.0.0.1", 1}]}, {allow_anonymous, false}, {vhost, <<"v">>}, {subscription_ttl, 1800000},
		{retained_message_store, rabbit_mqtt_retained_msg_store_dets}]}, {rabbitmq_web_mqtt, [{tcp_config, [{port, 2}]}, {allow_origins, ["https://a"]}]}].`
	runCases(t, map[string]configCase{
		"valid": {files: stringMap{"advanced.config": erlang}, want: `mqtt.listeners.tcp.default = 127.0.0.1:1
			mqtt.allow_anonymous = false
			mqtt.vhost = v
			mqtt.max_session_expiry_interval_seconds = 1800
			web_mqtt.tcp.listen = :2
			web_mqtt.allow_origins.1 = https://a`},
		"invalid": {files: stringMap{"advanced.config": "[{rabbitmq_web_mqtt, [{ssl_config, [{verify_fun, x}]}]}].", "enabled_plugins": "[rabbitmq_web_mqtt]."},
			want: "# MQTT is off until its configuration is corrected"},
	})
}
