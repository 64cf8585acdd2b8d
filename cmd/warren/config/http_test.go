package config

import (
	"testing"
)

func TestHTTPKeys(t *testing.T) {
	conf := func(text, want string) sourceCase { return sourceCase{files: vars{"rabbitmq.conf": text}, want: want} }
	runCases(t, map[string]sourceCase{
		"prefix":       conf("management.path_prefix = rabbitmq/", "management.path_prefix = /rabbitmq\n"),
		"metrics path": conf("prometheus.path = /m/x", "prometheus.path = /m/x\n"),
		"origin":       conf("management.cors.allow_origins.a = https://App.example.com:443/", "management.cors.allow_origins.1 = https://app.example.com\n"),
		"no origin":    conf("management.cors.allow_origins.1 = *.example.com", "# management.cors.allow_origins.1 is ignored"),
		"max age":      conf("management.cors.max_age = 0", "management.cors.max_age = 0\n"),
		"body":         conf("management.http.max_body_size = 1000", "management.http.max_body_size = 1000\n"),
		"timeout":      conf("prometheus.tcp.request_timeout = 120000", "prometheus.tcp.request_timeout = 120000\n"),
		"wrong value":  conf("management.tcp.idle_timeout = soon", "# management.tcp.idle_timeout is ignored"),
		"legacy":       conf("management.listener.server.compress = false", "management.tcp.compress = false\n"),
		"classic":      {files: advancedConfig("rabbitmq_management", `{tcp_config, [{cowboy_opts, [{idle_timeout, 9}, {sendfile, false}]}]}`), want: "management.tcp.idle_timeout = 9\n"},
	})
}
