package config

import "testing"

func TestValueFormats(t *testing.T) {
	const policy = "default_policies.operator.p."
	cases := map[string]configCase{}
	for _, c := range []struct{ key, value, want string }{
		{"vm_memory_high_watermark.absolute", "2Gi", "2147483648"},
		{"vm_memory_high_watermark.absolute", "2G", "2000000000"},
		{"disk_free_limit.absolute", "1.5GB", "1500000000"},
		{"disk_free_limit.absolute", "50MB#enough", "50000000"},
		{"disk_free_limit.absolute", "0", "1"},
		{"disk_free_limit.relative", "0.0", "0.0001"},
		{"vm_memory_high_watermark.relative", "0,5", "0.5"},
		{"vm_memory_high_watermark.relative", "4.0e-1", "0.4"},
		{"vm_memory_high_watermark.relative", "1.5", "1"},
		{"frame_max", "1.5MB", "1572864"},
		{"frame_max", "4096", "8192"},
		{"frame_max", "1GB", "16777216"},
		{"initial_frame_max", "16KB", "16384"},
		{"heartbeat", "+30", "30"},
		{"heartbeat", "30\t# seconds", "30"},
		{"heartbeat", "100000", "65535"},
		{"channel_max", "100000", "65535"},
		{"connection_max", "infinity", "infinity"},
		{"connection_max", "4294967296", "2147483647"},
		{"handshake_timeout", "9000000000000000", "31536000000"},
		{"consumer_timeout", "31622400000", "31622400000"},
		{"consumer_timeout", "undefined", "0"},
		{"proxy_protocol", "on", "true"},
		{"proxy_protocol", "'true'", "true"},
		{"log.console.level", "emergency", "error"},
		{"listeners.tcp.default", ":::5673", "[::]:5673"},
		{"listeners.tcp.default", "fe80::1%eth0:5673", "[fe80::1%eth0]:5673"},
		{"cluster_name", `"a b"`, `"a b"`},
		{policy + "expires", "1H.5s", "3600500"},
		{policy + "max_length", "5000000000", "5000000000"},
		{policy + "max_length_bytes", "2gb", "2147483648"},
		{policy + "apply_to", "quorum_queues", "quorum_queues"},
	} {
		text := c.key + " = " + c.value
		if c.key == policy+"apply_to" {
			text += "\n" + policy + "max_length = 1"
		}
		cases[text] = configCase{files: stringMap{"rabbitmq.conf": text}, want: c.key + " = " + c.want}
	}
	runCases(t, cases)
}

func rabbitMQConf(text string) stringMap { return stringMap{"rabbitmq.conf": text} }

func TestReferencesAndIncludes(t *testing.T) {
	runCases(t, map[string]configCase{
		"key reference":           {files: rabbitMQConf("default_user = $(default_vhost)-$( N )\ndefault_vhost = v"), env: stringMap{"N": "1"}, want: "default_user = v-1"},
		"reference cycle":         {files: rabbitMQConf("default_user = $(default_vhost)\ndefault_vhost = $(default_user)"), wantErr: "references form a cycle"},
		"file reference":          {files: stringMap{"rabbitmq.conf": "default_pass = $(< p )", "p": "a#$(b)\r\n"}, want: "password = a#$(b)"},
		"empty file":              {files: stringMap{"rabbitmq.conf": "cluster.secret = $(<p)", "p": "\n"}, wantErr: "p is empty"},
		"missing file":            {files: rabbitMQConf("default_pass = $(<p)"), wantErr: "rabbitmq.conf:1"},
		"include":                 {files: stringMap{"rabbitmq.conf": "heartbeat = 1\ninclude more/*.conf # all\nchannel_max = 3", "more/a.conf": "heartbeat = 2\nchannel_max = 2"}, want: "heartbeat = 2\nchannel_max = 3"},
		"include without matches": {files: rabbitMQConf("include more/*.conf"), want: "# no files are included from DIR/more"},
		"missing include":         {files: rabbitMQConf("include a.conf"), wantErr: "a.conf"},
		"include cycle":           {files: rabbitMQConf("include rabbitmq.conf"), wantErr: "include directives form a cycle"},
		"# in a password":         {files: rabbitMQConf("default_pass = 12#34"), want: "password = 12#34\n# DIR/rabbitmq.conf:1: the value of default_pass includes a #"},
	})
}

func TestNonRestrictiveRabbitMQSettingsAccepted(t *testing.T) {
	rabbitSettings := func(settings string) stringMap {
		return stringMap{"advanced.config": "[{rabbit, [" + settings + "]}]."}
	}
	runCases(t, map[string]configCase{
		"no session timeout":     {files: rabbitMQConf("management.login_session_timeout = 0"), want: "# management.login_session_timeout = 0 is ignored"},
		"zero cache TTL":         {files: rabbitMQConf("auth_backends.1 = cache\nauth_cache.cached_backend = internal\nauth_cache.cache_ttl = 0"), want: "auth_cache.cache_ttl = 0"},
		"arithmetic":             {files: rabbitSettings("{consumer_timeout, 2 * 60 * 1000}"), want: "consumer_timeout = 120000"},
		"raw tuning option":      {files: rabbitSettings("{tcp_listen_options, [{raw, 6, 18, <<9000:32/native>>}, {nodelay, false}]}"), want: "tcp_listen_options.nodelay = false\n# tcp_listen_options.raw 6/18"},
		"restrictive raw option": {files: rabbitSettings(`{tcp_listen_options, [{raw, 1, 25, <<"eth0">>}]}`), wantErr: "may restrict access"},
		"no loopback users":      {env: stringMap{"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-rabbit loopback_users none"}, want: "loopback_users = none"},
	})
}
