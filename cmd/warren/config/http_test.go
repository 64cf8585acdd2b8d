package config

import (
	"testing"
)

func TestHTTPKeys(t *testing.T) {
	newCase := func(text, want string) configCase {
		return configCase{files: stringMap{"rabbitmq.conf": text}, want: want}
	}
	runCases(t, map[string]configCase{
		"path prefix":     newCase("management.path_prefix = rabbitmq/", "management.path_prefix = /rabbitmq\n"),
		"metrics path":    newCase("prometheus.path = /m/x", "prometheus.path = /m/x\n"),
		"CORS origin":     newCase("management.cors.allow_origins.a = https://App.example.com:443/", "management.cors.allow_origins.1 = https://app.example.com\n"),
		"invalid origin":  newCase("management.cors.allow_origins.1 = *.example.com", "# management.cors.allow_origins.1 is ignored"),
		"CORS max age":    newCase("management.cors.max_age = 0", "management.cors.max_age = 0\n"),
		"max body size":   newCase("management.http.max_body_size = 1000", "management.http.max_body_size = 1000\n"),
		"request timeout": newCase("prometheus.tcp.request_timeout = 120000", "prometheus.tcp.request_timeout = 120000\n"),
		"invalid timeout": newCase("management.tcp.idle_timeout = soon", "# management.tcp.idle_timeout is ignored"),
		"legacy listener": newCase("management.listener.server.compress = false", "management.tcp.compress = false\n"),
		"Erlang terms":    {files: advancedConfig("rabbitmq_management", `{tcp_config, [{cowboy_opts, [{idle_timeout, 9}, {sendfile, false}]}]}`), want: "management.tcp.idle_timeout = 9\n"},
	})
}
