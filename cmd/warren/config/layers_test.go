package config

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"warren/node/settings"
)

// stringMap maps the names of environment variables or files to their contents. In the contents, DIR stands for
// the directory that holds the files.
type stringMap = map[string]string

// runCheck simulates `server --check` in the image, with files mounted.
func runCheck(t *testing.T, files, env stringMap, args ...string) (string, error) {
	t.Helper()
	dir := t.TempDir()
	write := func(name, text string) {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(strings.ReplaceAll(text, "DIR", filepath.ToSlash(dir))), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("conf.d/10-defaults.conf", "loopback_users.guest = false\n")
	for name, text := range files {
		write(name, text)
	}
	all := stringMap{"WARREN_CONFIG": filepath.Join(dir, "rabbitmq.conf")}
	for name, value := range env {
		all[name] = strings.ReplaceAll(value, "DIR", dir)
	}
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], "DIR", dir)
	}
	cfg, err := loadConfig(t, all, args...)
	if err != nil {
		return "", err
	}
	out := strings.Builder{}
	out.WriteString("\npassword = " + cfg.DefaultPass + "\n")
	err = Print(&out, &cfg)
	return strings.ReplaceAll(out.String(), dir, "DIR"), err
}

// configCase is a configuration, with either its expected output lines or a substring of its error.
type configCase struct {
	files, env    stringMap
	args          []string
	want, wantErr string
}

func runCases(t *testing.T, cases map[string]configCase) {
	t.Helper()
	for name, c := range cases {
		got, err := runCheck(t, c.files, c.env, c.args...)
		if (err != nil) != (c.wantErr != "") || err != nil && (!strings.Contains(err.Error(), c.wantErr) || strings.Contains(err.Error(), "s3cret")) {
			t.Errorf("%s: error %v, want %q", name, err, c.wantErr)
			continue
		}
		for line := range strings.Lines(c.want) {
			if line = strings.TrimSpace(line); !slices.ContainsFunc(strings.Split(got, "\n"), func(l string) bool {
				return l == line || line[0] == '#' && strings.HasPrefix(l, line)
			}) {
				t.Errorf("%s: no line %q in %s", name, line, got)
			}
		}
	}
}

func erlangHeartbeat(seconds string) string { return "[{rabbit, [{heartbeat, " + seconds + "}]}]." }

func TestFileLookupMatchesRabbitMQ(t *testing.T) {
	runCases(t, map[string]configCase{
		"only advanced.config":      {files: stringMap{"advanced.config": erlangHeartbeat("1")}, want: "heartbeat = 1"},
		"only rabbitmq.config":      {files: stringMap{"rabbitmq.config": erlangHeartbeat("1")}, want: "heartbeat = 1\nloopback_users = none"},
		"only comments":             {files: stringMap{"advanced.config": "% nothing\n"}, want: "heartbeat = 60"},
		"advanced.config read last": {files: stringMap{"advanced.config": erlangHeartbeat("1"), "conf.d/z.conf": "heartbeat = 2"}, want: "heartbeat = 1"},
		"both main files":           {files: stringMap{"rabbitmq.config": erlangHeartbeat("1"), "rabbitmq.conf": "heartbeat = 2\nchannel_max = 3"}, want: "heartbeat = 1\nchannel_max = 3"},
		"rabbitmq.config hides advanced.config": {
			files: stringMap{"rabbitmq.config": erlangHeartbeat("1"), "advanced.config": erlangHeartbeat("2")}, want: "heartbeat = 1\n# DIR/advanced.config is ignored",
		},
		"Erlang file from --config":        {files: stringMap{"x.config": erlangHeartbeat("1")}, args: []string{"--config", "DIR/x.config"}, want: "heartbeat = 1"},
		"dotted file from --config":        {files: stringMap{"x.config": "heartbeat = 1"}, args: []string{"--config", "DIR/x.config"}, want: "heartbeat = 1"},
		"directory from --config":          {files: stringMap{"a.conf": "", "advanced.config": erlangHeartbeat("1")}, args: []string{"--config", "DIR"}, want: "heartbeat = 1"},
		"main file from a variable":        {files: stringMap{"o/x.config": erlangHeartbeat("1")}, env: stringMap{"RABBITMQ_CONFIG_FILE": "DIR/o/x"}, want: "heartbeat = 1\nloopback_users = none"},
		"additional files from a variable": {files: stringMap{"o/x.conf": "heartbeat = 1"}, env: stringMap{"RABBITMQ_CONFIG_FILES": "DIR/o"}, want: "heartbeat = 1\nloopback_users = guest"},
		"additional files from a pattern":  {files: stringMap{"o/x.conf": "heartbeat = 1", "o/y": "?"}, env: stringMap{"RABBITMQ_CONFIG_FILES": "DIR/o/*.conf"}, want: "heartbeat = 1"},
		"advanced.config from a variable": {
			files: stringMap{"x.config": erlangHeartbeat("1"), "advanced.config": erlangHeartbeat("2")}, env: stringMap{"RABBITMQ_ADVANCED_CONFIG_FILE": "DIR/x"}, want: "heartbeat = 1",
		},
		"missing main file":        {env: stringMap{"RABBITMQ_CONFIG_FILE": "DIR/o/rabbitmq.conf"}, wantErr: "read configuration"},
		"missing additional files": {env: stringMap{"RABBITMQ_CONFIG_FILES": "DIR/o"}, wantErr: "RABBITMQ_CONFIG_FILES"},
		"missing advanced.config":  {env: stringMap{"RABBITMQ_ADVANCED_CONFIG_FILE": "DIR/x"}, wantErr: "RABBITMQ_ADVANCED_CONFIG_FILE"},
		"Erlang list replaces dotted keys": {
			files: stringMap{"rabbitmq.conf": "listeners.tcp.a = 1\nlisteners.tcp.b = 2", "advanced.config": `[{rabbit, [{tcp_listeners, [{"127.0.0.1", 3}]}]}].`},
			want:  "listeners.tcp.default = 127.0.0.1:3\n# rabbit.tcp_listeners in DIR/advanced.config:1 replaces listeners.tcp.a, listeners.tcp.b",
		},
		"static shovels": {
			files: stringMap{"advanced.config": `[{rabbitmq_shovel, [{shovels, [{s, [{source, [{uris, ["amqp://u:p@a"]}]}]}]}]}].`},
			want:  "# rabbitmq_shovel.shovels in DIR/advanced.config:1 has no effect: static shovels do not run",
		},
		"unsupported plugin": {files: stringMap{"enabled_plugins": "[rabbitmq_management,rabbitmq_top]."}, want: "# the plugin rabbitmq_top in DIR/enabled_plugins is not supported: there are no Erlang processes"},
		"plugin enables a feature": {
			files: stringMap{"enabled_plugins": "[rabbitmq_message_timestamp]."}, want: "message_interceptors.incoming.set_header_timestamp.overwrite = false",
		},
		"event exchange plugin": {files: stringMap{"enabled_plugins": "[rabbitmq_event_exchange]."}, want: "event_exchange.enabled = true"},
		"key overrides the event exchange plugin": {
			files: stringMap{"enabled_plugins": "[rabbitmq_event_exchange].", "rabbitmq.conf": "event_exchange.enabled = false"}, want: "event_exchange.enabled = false",
		},
		"event exchange vhost in Erlang terms": {
			files: stringMap{"advanced.config": `[{rabbitmq_event_exchange, [{vhost, <<"audit">>}]}].`}, want: "event_exchange.vhost = audit",
		},
		"plugins in a variable": {
			files: stringMap{"enabled_plugins": "[rabbitmq_trust_store]."}, env: stringMap{"RABBITMQ_ENABLED_PLUGINS": "rabbitmq_management,rabbitmq_top"},
			want: "# the plugin rabbitmq_top in RABBITMQ_ENABLED_PLUGINS is not supported",
		},
		"file overrides Bitnami's variable": {
			files: stringMap{"enabled_plugins": "[rabbitmq_trust_store]."}, env: stringMap{"RABBITMQ_PLUGINS": "rabbitmq_management"}, wantErr: "rabbitmq_trust_store restricts access",
		},
		"trust store in a variable":          {env: stringMap{"RABBITMQ_PLUGINS": "rabbitmq_management rabbitmq_trust_store"}, wantErr: "rabbitmq_trust_store restricts access"},
		"trust store":                        {files: stringMap{"enabled_plugins": "[rabbitmq_trust_store]."}, wantErr: "rabbitmq_trust_store restricts access"},
		"file overrides the image's default": {files: stringMap{"rabbitmq.conf": "loopback_users.guest = true"}, want: "loopback_users = guest"},
	})
}

func TestConfigFromPipe(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	path := fmt.Sprintf("/dev/fd/%d", r.Fd())
	fmt.Fprintln(w, "heartbeat = 7")
	w.Close()
	if !exists(path) {
		t.Skip("this system has no /dev/fd")
	}
	if c, err := loadConfig(t, nil, "--config", path); err != nil || c.HeartbeatSeconds != 7 {
		t.Errorf("heartbeat %d, %v", c.HeartbeatSeconds, err)
	}
}

func advancedConfig(app, parameters string) stringMap {
	return stringMap{"advanced.config": "[\n{" + app + ", [" + parameters + "]}]."}
}

func TestErlangSettings(t *testing.T) {
	runCases(t, map[string]configCase{
		"users": {
			files: advancedConfig("rabbit", `{default_user, <<"boss">>}, {default_pass, <<"$(a) #b">>}, {default_user_tags, [monitoring]},
				{default_permissions, [<<"c">>, <<"w">>, <<"r">>]}, {loopback_users, [<<"boss">>, <<"a.b">>]}, {auth_mechanisms, ['PLAIN']}`),
			want: "default_user = boss\npassword = $(a) #b\ndefault_user_tags.monitoring = true\ndefault_permissions.write = w\nloopback_users = boss,a.b\nauth_mechanisms.1 = PLAIN",
		},
		"limits": {
			files: advancedConfig("rabbit", `{vm_memory_high_watermark, {absolute, "1GB"}}, {disk_free_limit, {mem_relative, 1.5}}, {consumer_timeout, undefined},
				{tcp_listen_options, [binary, {backlog, 9}, {linger, {true, 2}}]}, {hipe_compile, true}, {log, [{console, [{level, debug}]}]}`),
			want: "vm_memory_high_watermark.absolute = 1000000000\ndisk_free_limit.relative = 1.5\ntcp_listen_options.linger.timeout = 2\n" +
				"log.console.level = debug\n# rabbit.hipe_compile in DIR/advanced.config:3 is not supported and is ignored",
		},
		"listeners":    {files: advancedConfig("rabbit", `{tcp_listeners, [{{127,0,0,1}, 1}, {{0,0,0,0,0,0,0,1}, 2}]}`), want: "listeners.tcp.default = 127.0.0.1:1,[::1]:2"},
		"cluster port": {files: advancedConfig("kernel", `{inet_dist_use_interface, {127,0,0,1}}`), want: "cluster.listen = 127.0.0.1:25672"},
		"management": {
			files: advancedConfig("rabbitmq_management", `{listener, [{port, 1}, {ip, "127.0.0.1"}]}, {load_definitions, "DIR"}, {restrictions, [{operator_policy_changes, [{disabled, true}]}]}`),
			want:  "management.tcp.listen = 127.0.0.1:1\nmanagement.restrictions.operator_policy_changes.disabled = true",
		},
		"prometheus": {
			files: advancedConfig("rabbitmq_prometheus", `{tcp_config, []}, {authentication, [{enabled, true}]}`),
			want:  "prometheus.tcp.listen = none\nprometheus.authentication.enabled = true",
		},
		"ldap": {
			files: stringMap{"advanced.config": `[{rabbit, [{auth_backends, [{rabbit_auth_backend_ldap, [rabbit_auth_backend_internal]}, rabbit_auth_backend_ldap]}]},
				{rabbitmq_auth_backend_ldap, [{servers, ["h"]}, {other_bind, {"cn=a", "b"}}, {tag_queries, [{management, {constant, true}}]},
				{resource_access_query, {match, {string, "${name}"}, {string, "^a\\."}}}]}].`},
			want: "auth_backends.1.authz = internal\nauth_backends.2 = ldap\nauth_ldap.other_bind.user_dn = cn=a\nauth_ldap.queries.tags = [{management, {constant, true}}]\n" +
				`auth_ldap.queries.resource_access = {match, {string, "${name}"}, {string, "^a\\."}}`,
		},
		"oauth": {
			files: advancedConfig("rabbitmq_auth_backend_oauth2", `{resource_server_id, <<"r">>}, {scope_aliases, #{<<"api://a.b">> => [<<"x">>, <<"y">>]}},
				{key_config, [{jwks_url, <<"https://idp.test/k">>}, {algorithms, [<<"ES256">>]}, {cacertfile, "ca"}]}, {resource_servers, #{<<"a.b">> => [{scope_prefix, <<"p">>}]}}`),
			want: "auth_oauth2.jwks_uri = https://idp.test/k\nauth_oauth2.algorithms.1 = ES256\nauth_oauth2.https.cacertfile = ca\n" +
				"auth_oauth2.scope_aliases.1.scope = x y\nauth_oauth2.resource_servers.1.id = a.b",
		},
		"unsupported protocol": {files: advancedConfig("rabbitmq_mqtt", `{default_pass, {encrypted, <<"x">>}}`), want: "# rabbitmq_mqtt.default_pass in DIR/advanced.config:2 is not supported and is ignored"},
	})
}

func TestErlangTLSSettingsMatchDottedKeys(t *testing.T) {
	read := func(name, text string) *configReader {
		path := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		r := newConfigReader(new(settings.Default()), func(string) string { return "" })
		if err := r.readConfig(path); err != nil {
			t.Fatal(err)
		}
		return r
	}
	got := read("x.config", `[{ssl, [{versions, ['tlsv1.3']}]},
		{rabbit, [{ssl_listeners, [5671]}, {ssl_options, [{certfile, "c"}, {verify, verify_peer}, {fail_if_no_peer_cert, true}, {versions, ['tlsv1.2']},
			{ciphers, [{ecdhe_rsa, aes_256_gcm, aead, sha384}, "ECDHE-RSA-AES128-GCM-SHA256"]}]}]},
		{rabbitmq_management, [{ssl_config, [{port, 1}, {ssl_opts, [{certfile, "m"}, {verify, verify_peer}]}]}]}].`).cfg
	want := read("x.conf", `listeners.ssl.1 = 5671
		ssl_options.certfile = c
		ssl_options.verify = verify_peer
		ssl_options.fail_if_no_peer_cert = true
		ssl_options.versions.1 = tlsv1.2
		ssl_options.ciphers.1 = ECDHE-RSA-AES256-GCM-SHA384
		ssl_options.ciphers.2 = ECDHE-RSA-AES128-GCM-SHA256
		management.ssl.port = 1
		management.ssl.certfile = m
		management.ssl.verify = verify_peer
		management.ssl.versions.1 = tlsv1.3`).cfg
	if !reflect.DeepEqual(got.AMQPTLS, want.AMQPTLS) || !reflect.DeepEqual(got.HTTPTLS, want.HTTPTLS) {
		t.Errorf("got %+v and %+v, want %+v and %+v", got.AMQPTLS, got.HTTPTLS, want.AMQPTLS, want.HTTPTLS)
	}
}

func TestInvalidErlangRestrictionsRejected(t *testing.T) {
	cases := map[string]configCase{}
	for _, c := range [][3]string{
		{"rabbit", `{default_pass, {encrypted, <<"s3cret">>}}`, "advanced.config:2: rabbit.default_pass: encrypted"},
		{"rabbit", `{ssl_options, [{password, {encrypted, <<"s3cret">>}}]}`, "encrypted"},
		{"rabbit", `{default_pass <<"s3cret">>}`, `advanced.config:2: expected ","`},
		{"rabbit", `{default_pass, [<<"s3cret">>]}`, "must be an atom"},
		{"rabbit", `{loopback_user, []}`, "rabbit.loopback_user: this setting is unknown"},
		{"rabbit", `{auth_backends, []}`, "non-empty"},
		{"rabbit", `{auth_mechanisms, []}`, "non-empty"},
		{"rabbit", `{auth_backends, [rabbit_auth_backend_amqp]}`, `unknown backend "amqp"`},
		{"rabbit", `{auth_backends, [{rabbit_auth_backend_internal, [rabbit_auth_backend_internal, rabbit_auth_backend_ip_range]}]}`, "only one backend"},
		{"rabbit", `{ssl_options, [{verify_fun, {fun m:f/3, []}}]}`, "verify_fun"},
		{"rabbit", `{ssl_options, [{cacerts, [<<1, 2>>]}]}`, "cacertfile"},
		{"rabbit", `{ssl_options, [{crl_check, true}]}`, "revoked"},
		{"rabbit", `{ssl_options, [{crl_check, true}, {crl_cache, {ssl_crl_cache, {internal, [{dir, "/lists"}, {http, 5000}]}}}]}`, "not downloaded"},
		{"rabbit", `{ssl_options, [{eccs, [secp384r1]}]}`, "eccs"},
		{"rabbit", `{ssl_options, [{verify, verify_peer}, {verify, verify_none}]}`, "two different values"},
		{"rabbit", `{tcp_listen_options, [{ip, {127,0,0,1}}]}`, "tcp_listen_options: ip"},
		{"rabbit", `{tcp_listeners, [{{127,0,1}, 1}]}`, "an address must have the form"},
		{"rabbit", `{definitions, [{import_backend, rabbit_definitions_import_https}]}`, "downloading definitions is not supported"},
		{"rabbitmq_auth_backend_ldap", `{vhost_acces_query, {constant, false}}`, "is unknown"},
		{"rabbitmq_auth_backend_ldap", `{vhost_access_query, {in_grup, "a"}}`, "unknown query"},
		{"rabbitmq_auth_backend_oauth2", `{key_config, [{signing_keys, #{<<"k">> => {map, #{<<"value">> => <<"s3cret">>}}}}]}`, "PEM file"},
		{"rabbitmq_managment", `{disable_basic_auth, true}`, "is unknown"},
		{"rabbitmq_trust_store", `{directory, "d"}`, "is unknown"},
	} {
		cases[c[1]] = configCase{files: advancedConfig(c[0], c[1]), wantErr: c[2]}
	}
	runCases(t, cases)
}

func TestErlangArgumentsAndEnvFile(t *testing.T) {
	arguments := func(text string) stringMap { return stringMap{"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": text} }
	script := func(text string) stringMap { return stringMap{"rabbitmq-env.conf": text} }
	runCases(t, map[string]configCase{
		"arguments": {
			env:  arguments(`+S 2:2 -rabbit loopback_users [<<"guest">>] heartbeat 5 -lager x y -rabbitmq_management listener [{ip,"127.0.0.1"}]`),
			want: "loopback_users = guest\nheartbeat = 5\nmanagement.tcp.listen = 127.0.0.1:15672",
		},
		"file overrides argument": {env: arguments(`-rabbit heartbeat 5`), files: stringMap{"rabbitmq.conf": "heartbeat = 6"}, want: "heartbeat = 6\n# rabbit.heartbeat in"},
		"missing value":           {env: arguments(`-rabbit loopback_users`), wantErr: "a value is missing"},
		"-config flag":            {env: arguments(`-config /x`), wantErr: "-config: this setting is unknown"},
		"TLS without a secret":    {env: arguments(`-proto_dist inet_tls -ssl_dist_optfile /x`), wantErr: "cluster.secret_file"},
		"TLS with a secret":       {env: arguments(`-proto_dist inet_tls`), files: stringMap{"rabbitmq.conf": "cluster.secret = 0123456789abcdef"}},
		"env file": {
			files: script("#!/bin/sh\nulimit -n 4096\nNODENAME=rabbit@$(hostname -s)\nIP=127.0.0.1 # here\nexport NODE_IP_ADDRESS=\"${IP}\"\n" +
				"SERVER_ADDITIONAL_ERL_ARGS=\"-rabbit \\\n default_user <<\\\"a\\\">>\"' heartbeat 5'\n"),
			want: "listeners.tcp.default = 127.0.0.1:5672\ndefault_user = a\nheartbeat = 5\n# NODENAME in DIR/rabbitmq-env.conf:3 is not supported and is ignored",
		},
		"computed value": {files: script("IP=`hostname -i`\nNODE_IP_ADDRESS=$IP"), wantErr: "rabbitmq-env.conf:2: the value of NODE_IP_ADDRESS needs a shell"},
		"sourced script": {files: script(". /etc/other"), wantErr: "rabbitmq-env.conf:1: shell commands are not supported"},
	})
}

func TestRabbitMQSourcesDoNotHideWarrenSources(t *testing.T) {
	const loopbackListener = "management.tcp.listen = 127.0.0.1:15672"
	runCases(t, map[string]configCase{
		"main file": {
			files: stringMap{"rabbitmq.conf": loopbackListener + "\nheartbeat = 2", "o/x.conf": "heartbeat = 1"}, env: stringMap{"RABBITMQ_CONFIG_FILE": "DIR/o/x"},
			want: loopbackListener + "\nheartbeat = 1\n# DIR/rabbitmq.conf is read before",
		},
		"conf.d": {
			files: stringMap{"conf.d/20.conf": loopbackListener + "\nheartbeat = 2", "o/x.conf": "heartbeat = 1"}, env: stringMap{"RABBITMQ_CONFIG_FILES": "DIR/o"},
			want: loopbackListener + "\nheartbeat = 1\n# DIR/conf.d/20.conf is read before",
		},
		"listen address": {
			files: stringMap{"rabbitmq.conf": loopbackListener, "advanced.config": "[{rabbitmq_management, [{tcp_config, [{port, 1}]}]}]."},
			want:  "management.tcp.listen = 127.0.0.1:1",
		},
	})
}

func TestUnknownSettingRejectedOnlyIfRestrictive(t *testing.T) {
	cases := map[string]configCase{
		"unknown parameter":   {files: advancedConfig("rabbit", `{rates_mode, none}`), want: "# rabbit.rates_mode in DIR/advanced.config:2 is not supported and is ignored"},
		"kernel parameter":    {files: advancedConfig("kernel", `{inet6, true}`), want: "# kernel.inet6 in"},
		"unknown application": {files: advancedConfig("rabbitmq_recent_history_exchange", `{length, 20}`), want: "# rabbitmq_recent_history_exchange.length in"},
		"mistyped limit":      {files: advancedConfig("rabbit", `{conection_max, 9}`), wantErr: "is unknown"},
		"misplaced listener":  {files: advancedConfig("rabbit", `{rabbitmq_management, [{tcp_config, [{ip, "::1"}]}]}`), wantErr: "is unknown"},
		"missing value":       {env: stringMap{"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "-rabbitmq_prometheus true"}, want: "# rabbitmq_prometheus.true in"},
	}
	for key := range strings.FieldsSeq(`management.tcp.backlog management.disable_metrics_collector management.cors.allow_methods
		prometheus.enabled tcp_listen_options.reuseaddr distribution.listener.port_range`) {
		cases[key] = configCase{files: stringMap{"rabbitmq.conf": key + " = true"}, want: "# " + key + " is not supported and is ignored"}
	}
	for key := range strings.FieldsSeq(`management.tcp.pi management.ip management.basic_auth prometheus.enabled prometheus.tcp.bind
		tcp_listen_options.ifaddr distribution.listener.inteface other.backlog`) {
		cases["refused "+key] = configCase{files: stringMap{"rabbitmq.conf": key + " = false"}, wantErr: "unknown key"}
	}
	runCases(t, cases)
}

func TestNonRestrictiveSourcesAccepted(t *testing.T) {
	runCases(t, map[string]configCase{
		"socket option":               {env: stringMap{"RABBITMQ_SERVER_ERL_ARGS": "+K true -kernel inet_default_listen_options [{raw,6,18,<<9000:64/native>>}]"}},
		"malformed plugins":           {files: stringMap{"enabled_plugins": "[rabbitmq_management,]."}, want: "# DIR/enabled_plugins is ignored"},
		"plugins file is a directory": {files: stringMap{"enabled_plugins/x": ""}},
		"malformed trust store list":  {files: stringMap{"enabled_plugins": "[rabbitmq_trust_store,]."}, wantErr: "rabbitmq_trust_store restricts access"},
	})
}

func TestRestrictionsNeverSilentlyDropped(t *testing.T) {
	confFile := func(text string) stringMap { return stringMap{"rabbitmq.conf": text} }
	otherMainFileEnv := stringMap{"RABBITMQ_CONFIG_FILE": "DIR/m/rabbitmq.conf"}
	runCases(t, map[string]configCase{
		"quoted list":         {files: confFile(`loopback_users = "guest"`), wantErr: "must be none or a comma-separated list"},
		"bracketed list":      {files: confFile("loopback_users = [guest]"), wantErr: "must be none or a comma-separated list"},
		"boolean value":       {files: confFile("loopback_users = true"), wantErr: "must be none or a comma-separated list"},
		"empty value":         {files: confFile("loopback_users ="), wantErr: "must be none or a comma-separated list"},
		"missing comma":       {files: confFile("loopback_users = guest admin"), wantErr: "must be none or a comma-separated list"},
		"escaped dot":         {files: confFile(`loopback_users.john\.doe = true`), want: "loopback_users = john.doe"},
		"Erlang term":         {files: advancedConfig("rabbit", "{prevent_startup_if_node_was_reset, true}"), wantErr: "prevent_startup_if_node_was_reset"},
		"semicolon separator": {files: confFile("loopback_users = guest;ops"), wantErr: "must be none or a comma-separated list"},
		"quoted name":         {files: confFile(`loopback_users."ops" = true`), wantErr: "without quotes"},
		"key with an escaped dot overrides a variable": {
			files: confFile("default_user = a.b\nloopback_users.a\\.b = true"), env: stringMap{"RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS": "true"}, want: "loopback_users = a.b",
		},
		"variable restricts the configured default user": {
			files: confFile("default_user = ops"), want: "loopback_users = ops",
			env: stringMap{"RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS": "false", "RABBITMQ_USERNAME": "user", "RABBITMQ_PASSWORD": "x"},
		},
		"env file next to the main file": {
			files: stringMap{"m/rabbitmq-env.conf": "DEFAULT_USER=ops", "m/rabbitmq.conf": ""}, env: otherMainFileEnv, want: "default_user = ops",
		},
		"plugins file next to the main file": {
			files: stringMap{"m/enabled_plugins": "[rabbitmq_trust_store].", "m/rabbitmq.conf": ""}, env: otherMainFileEnv, wantErr: "trust_store",
		},
		"LDAP TLS switch from a file": {
			files: stringMap{"tls": "yes"}, want: "auth_ldap.use_ssl = true",
			env: stringMap{"RABBITMQ_ENABLE_LDAP": "yes", "RABBITMQ_LDAP_SERVERS": "127.0.0.1", "RABBITMQ_LDAP_TLS_FILE": "DIR/tls"},
		},
		"two advanced files": {
			files: stringMap{"advanced.config": "[].", "m/advanced.config": "[].", "m/rabbitmq.conf": ""}, env: otherMainFileEnv, wantErr: "both exist",
		},
		"unread conf.d directory": {
			files: stringMap{"m/conf.d/20.conf": "default_user = a", "m/rabbitmq.conf": ""}, env: otherMainFileEnv, want: "# DIR/m/conf.d/20.conf is not read",
		},
	})
}
