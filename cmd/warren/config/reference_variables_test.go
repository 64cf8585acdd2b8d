package config

import (
	"slices"
	"strings"
)

// variableGroup is a table of environment variables. A row has names separated by spaces, and a description.
type variableGroup struct {
	heading, intro string
	rows           [][2]string
}

func variableDocs() []variableGroup {
	warren := [][2]string{
		{"WARREN_CONFIG", "The configuration file, or a directory of `.conf` files. The flag is `--config`."},
		{"WARREN_SERVICE_DATA_DIR", "Set by the systemd unit. A `--data-dir` with this value is only a default: `data_dir` overrides it, unless it holds a node's data."},
		{"WARREN_LOG_DIR", "The directory for a `log.file` that is only a file name, unless `log.dir` or `RABBITMQ_LOG_BASE` is set. The container image sets it to `/var/log/rabbitmq`."},
	}
	for _, e := range entryDocs() {
		for _, name := range strings.Fields(e.Env) {
			if strings.HasPrefix(name, "WARREN_") {
				warren = append(warren, [2]string{name, "Sets `" + e.keys[0] + "` (" + headingLink(e.Topic) + ")."})
			}
		}
	}
	slices.SortFunc(warren, func(a, b [2]string) int { return strings.Compare(a[0], b[0]) })
	return []variableGroup{
		{"Warren's variables", "These variables override the configuration files and RabbitMQ's variables.", warren},
		{"RabbitMQ's variables", "A variable that names a missing configuration file is an error.", rabbitVariables()},
		{"Bitnami's variables", bitnamiIntroduction(), bitnamiVariables()},
	}
}

func rabbitVariables() [][2]string {
	return [][2]string{
		{"RABBITMQ_CONFIG_FILE", "The main configuration file; its extension is optional. It overrides a `WARREN_CONFIG` that names a `rabbitmq.conf`, as the container image's does."},
		{"RABBITMQ_CONFIG_FILES", "A directory or a pattern of additional configuration files."},
		{"RABBITMQ_ADVANCED_CONFIG_FILE", "The path of `advanced.config`. By default, the file is next to the main file."},
		{"RABBITMQ_CONF_ENV_FILE", "The path of `rabbitmq-env.conf`. By default, the file is next to the main file."},
		{"RABBITMQ_ENABLED_PLUGINS_FILE", "The path of `enabled_plugins`. By default, the file is next to the main file."},
		{"RABBITMQ_ENABLED_PLUGINS", "A list of plugins that replaces `enabled_plugins`."},
		{"RABBITMQ_DEFAULT_USER RABBITMQ_DEFAULT_PASS RABBITMQ_DEFAULT_VHOST", "Set `default_user`, `default_pass` and `default_vhost`, and override the files."},
		{"RABBITMQ_ERLANG_COOKIE RABBITMQ_ERLANG_COOKIE_FILE", "The cluster secret, if no other secret is set. A cookie shorter than 16 bytes is accepted with a warning."},
		{"RABBITMQ_NODE_PORT", "The AMQP port, unless a file sets `listeners.tcp`."},
		{"RABBITMQ_NODE_IP_ADDRESS", "The IP address of each AMQP listener without TLS that names no address."},
		{"RABBITMQ_NODENAME", "A further name by which commands find the node, and their default for `--node`. As `NAME@HOST`, it also gives the pod's full host name for `k8s` peer discovery. It does not set the node's name."},
		{"RABBITMQ_LOG_BASE", "The same as `log.dir`, which takes precedence."},
		{"RABBITMQ_LOGS", "`-` disables the default log file of `log.dir`. Other values have no effect."},
		{"RABBITMQ_SERVER_ERL_ARGS RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS RABBITMQ_SERVER_START_ARGS",
			"Settings in the form `-rabbit PARAMETER VALUE`, also for plugins. Files override them. `-setcookie` in `RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS` overrides the cookie variables."},
		{"ERL_AFLAGS ERL_FLAGS ERL_ZFLAGS", "Read in the same way, but only if they contain `-rabbit`."},
		{"RABBITMQ_MNESIA_DIR RABBITMQ_MNESIA_BASE", "In the [container image](../start/containers.md), select the volume for the data directory."},
		{"AUTOCLUSTER_TYPE", "Not supported. A new node refuses to start without another way to find its peers."},
		{"RABBITMQ_PID_FILE", "The file to which `rabbitmq-server` writes its process ID."},
	}
}

func bitnamiIntroduction() string {
	names := func(all []string) string { return "`" + strings.Join(all, "`, `") + "`" }
	return "A variable that stands for a key applies only if no file sets that key. A switch is `yes` or `no`.\n\n" +
		"Applications use `RABBITMQ_USERNAME` and `RABBITMQ_PASSWORD` too, so these create an administrator only in a set-up for Bitnami's image. " +
		"Elsewhere they are ignored with a warning, together with `RABBITMQ_VHOST`. The first rule that matches decides:\n\n" +
		"1. The set-up is Bitnami's if its data is below `/bitnami` or `/opt/bitnami`, or if it has one of " + names(bitnamiOnlyVariables) + ".\n" +
		"2. It is not if its data is below `/var/lib/rabbitmq`, or if it has one of " + names(nonBitnamiVariables) + ".\n" +
		"3. Otherwise it is Bitnami's only if it has `RABBITMQ_USERNAME`."
}

func bitnamiVariables() [][2]string {
	const options = "CERTFILE KEYFILE CACERTFILE PASSWORD DEPTH VERIFY FAIL_IF_NO_PEER_CERT"
	tls := func(prefix string) string { return prefix + strings.Join(strings.Fields(options), " "+prefix) }
	return [][2]string{
		{"RABBITMQ_USERNAME", "Replaces `guest` as the default user, unless the configuration names another default user. " +
			"It needs a password, unless `RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS` is `yes`: the password is then `bitnami`, and the user can log in from any host."},
		{"RABBITMQ_PASSWORD", "The default user's password. Without a user name, the default user becomes `user`, unless the password is `guest`."},
		{"RABBITMQ_VHOST", "Replaces `/` as the default vhost."},
		{"RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS", "`no` adds the default user to `loopback_users`. Unlike in Bitnami's image, `no` is not the default."},
		{"RABBITMQ_LOAD_DEFINITIONS", "`yes` loads definitions at startup. The default user is then created only if it has a password and the definitions contain no users."},
		{"RABBITMQ_DEFINITIONS_FILE", "The definitions to load. The default is `/app/load_definition.json`."},
		{"RABBITMQ_ERL_COOKIE RABBITMQ_ERL_COOKIE_FILE", "The same as `RABBITMQ_ERLANG_COOKIE`, which takes precedence."},
		{"RABBITMQ_PLUGINS", "The list of plugins, if there is no `enabled_plugins` file."},
		{"RABBITMQ_NODE_PORT_NUMBER", "Sets `listeners.tcp.default`."},
		{"RABBITMQ_NODE_SSL_PORT_NUMBER", "Sets `listeners.ssl.default` if a variable names the certificate. The default is 5671."},
		{"RABBITMQ_MANAGEMENT_PORT_NUMBER", "Sets `management.tcp.port`."},
		{"RABBITMQ_MANAGEMENT_SSL_PORT_NUMBER", "Sets `management.ssl.port`."},
		{"RABBITMQ_MANAGEMENT_BIND_IP", "Sets `management.tcp.ip` and `management.ssl.ip`."},
		{"RABBITMQ_VM_MEMORY_HIGH_WATERMARK", "Sets `vm_memory_high_watermark.relative`, or `vm_memory_high_watermark.absolute` if the value is a size."},
		{"RABBITMQ_DISK_FREE_ABSOLUTE_LIMIT RABBITMQ_DISK_FREE_RELATIVE_LIMIT", "Set `disk_free_limit.absolute` and `disk_free_limit.relative`."},
		{tls("RABBITMQ_SSL_"), "Set the `ssl_options` keys of the same names. The three paths can also be spelled with `_FILE`, as in `RABBITMQ_SSL_CERT_FILE`."},
		{tls("RABBITMQ_MANAGEMENT_SSL_"), "Set the `management.ssl` keys in the same way."},
		{"RABBITMQ_ENABLE_LDAP", "`yes` sets `auth_backends` to `ldap` followed by `internal`, and enables the LDAP variables."},
		{"RABBITMQ_LDAP_SERVERS RABBITMQ_LDAP_SERVERS_PORT RABBITMQ_LDAP_USER_DN_PATTERN RABBITMQ_LDAP_TLS",
			"Set `auth_ldap.servers.N`, `auth_ldap.port`, `auth_ldap.user_dn_pattern` and `auth_ldap.use_ssl`."},
		{"RABBITMQ_CLUSTER_NODE_NAME", "Not supported. If it names another node, a new node refuses to start without `WARREN_JOIN`."},
		{"RABBITMQ_NODE_NAME RABBITMQ_VHOSTS", "Ignored with a warning. Use `WARREN_NAME` and `load_definitions` instead."},
	}
}

// refusalDoc is a setting that stops a node from starting, and is not in the table of restrictions.
type refusalDoc struct {
	setting, advice string
	// A test checks that a node refuses this file or variable with this error.
	source, content, err string
}

func refusalDocs() []refusalDoc {
	const conf, advanced, arguments = "rabbitmq.conf", "advanced.config", "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS"
	return []refusalDoc{
		{"An unknown key", "Correct the key. The error suggests the closest known key.", conf, "hartbeat = 1", "unknown key"},
		{"An unknown backend in `auth_backends`", "Correct the name, or remove the line if the other backends are sufficient.", conf, "auth_backends.1 = amqp", "auth_backends"},
		{"`internal_loopback` in `auth_backends`", "Use `internal`, and add its users to `loopback_users`.", conf, "auth_backends.1 = internal_loopback", "loopback_users"},
		{"A list of TLS versions, ciphers, SASL mechanisms or token algorithms without a supported entry", "Add a supported entry.", conf, "auth_mechanisms.1 = ANONYMOUS", "auth_mechanisms"},
		{"`definitions.https.url`<br>`definitions.import_backend = https`", "Download the file before the node starts, and set `load_definitions`.", conf, "definitions.import_backend = https", "definitions.local.path"},
		{"A password or client secret that starts with `encrypted:`",
			"Decrypt it with RabbitMQ's `rabbitmqctl decrypt_conf_value`, and pass it in a variable: `default_pass = $(FIRST_PASSWORD)`.", conf, "default_pass = encrypted:abc", "decrypt_conf_value"},
		{"The plugin `rabbitmq_trust_store`", "Remove the plugin, and restrict clients with `ssl_options.cacertfile`.", "enabled_plugins", "[rabbitmq_trust_store].", "rabbitmq_trust_store"},
		{"In Erlang terms: an unknown parameter that resembles a known one, or has a word about access in its name, application or value",
			"Correct or remove the parameter.", advanced, "[{rabbit, [{loopback_user, []}]}].", "may restrict access"},
		{"In Erlang terms: `{encrypted, ...}`", "Decrypt it with RabbitMQ's `rabbitmqctl decode`, and set the key to `$(NAME)` in `rabbitmq.conf`.",
			advanced, `[{rabbit, [{default_pass, {encrypted, <<"abc">>}}]}].`, "rabbitmqctl decode"},
		{"In Erlang terms: `verify_fun`, `partial_chain`, `sni_hosts`, or inline certificates and keys", "Use PEM files with the [TLS keys](#tls).",
			advanced, "[{rabbit, [{ssl_options, [{sni_hosts, []}]}]}].", "sni_hosts"},
		{"In Erlang terms: an inline OAuth 2 signing key", "Save the public key as a PEM file, and write `{pem_file, \"PATH\"}`.",
			advanced, `[{rabbitmq_auth_backend_oauth2, [{key_config, [{signing_keys, #{<<"a">> => {pem, <<"x">>}}}]}]}].`, "pem_file"},
		{"In Erlang terms: several authorization backends for one authentication backend", "Choose one authorization backend.",
			advanced, "[{rabbit, [{auth_backends, [{rabbit_auth_backend_ldap, [rabbit_auth_backend_internal, rabbit_auth_backend_http]}]}]}].", "one backend"},
		{"In Erlang terms: a `{raw, ...}` socket option that does more than tune the socket", "Remove the option.",
			advanced, `[{rabbit, [{tcp_listen_options, [{raw, 1, 25, <<"eth0">>}]}]}].`, "raw option"},
		{"`-config`, `-eval` and other Erlang flags that load files or run code", "Move their settings into a configuration file.", arguments, "-config /etc/other", "-config"},
		{"`-proto_dist inet_tls` without a cluster secret", "Set `cluster.secret_file`.", arguments, "-proto_dist inet_tls", "cluster.secret_file"},
		{"Shell commands in `rabbitmq-env.conf`", "Reduce the file to `NAME=value` lines.", "rabbitmq-env.conf", ". /etc/other", "NAME=value"},
	}
}
