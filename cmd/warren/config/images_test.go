package config

import "testing"

func TestImageVariablesDefaultUser(t *testing.T) {
	secrets := stringMap{"u": "boss\n", "empty": "\n", "two": "s3cret\nb"}
	bitnami := stringMap{"RABBITMQ_USERNAME": "boss", "RABBITMQ_PASSWORD": "p", "RABBITMQ_VHOST": "v"}
	runCases(t, map[string]configCase{
		"all variables":              {env: bitnami, want: "default_user = boss\npassword = p\ndefault_vhost = v"},
		"password without user":      {env: stringMap{"RABBITMQ_PASSWORD": "p", "RABBITMQ_NODE_TYPE": "stats"}, want: "default_user = user\npassword = p\n# RABBITMQ_PASSWORD is set without a user name"},
		"guest credentials":          {env: stringMap{"RABBITMQ_USER": "guest", "RABBITMQ_PASSWORD": "guest"}, want: "default_user = guest\npassword = guest"},
		"user without password":      {env: stringMap{"RABBITMQ_USERNAME": "boss"}, wantErr: "needs a password"},
		"no password, loopback only": {env: stringMap{"RABBITMQ_USERNAME": "boss", "RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS": "no"}, wantErr: "needs a password"},
		"no password, remote access": {env: stringMap{"RABBITMQ_USERNAME": "boss", "RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS": "yes"}, want: "default_user = boss\npassword = bitnami\n# the default user boss gets the well-known"},
		"same user in a file":        {env: bitnami, files: stringMap{"rabbitmq.conf": "default_user = boss\ndefault_pass = placeholder"}, want: "password = p"},
		"different user in a file":   {env: bitnami, files: stringMap{"rabbitmq.conf": "default_user = a\ndefault_pass = b"}, want: "default_user = a\npassword = b\n# RABBITMQ_USERNAME and"},
		"guest in a file":            {env: bitnami, files: stringMap{"rabbitmq.conf": "default_user = guest\ndefault_pass = guest"}, want: "default_user = boss\npassword = p"},
		"well-known password":        {env: stringMap{"RABBITMQ_DEFAULT_USER": "boss"}, want: "# the default user boss gets the password"},
		"values from files":          {files: secrets, env: stringMap{"RABBITMQ_DEFAULT_USER_FILE": "DIR/u", "RABBITMQ_DEFAULT_PASS_FILE": "DIR/u"}, want: "default_user = boss\npassword = boss"},
		"missing file":               {env: stringMap{"RABBITMQ_PASSWORD_FILE": "DIR/p"}, wantErr: "RABBITMQ_PASSWORD_FILE"},
		"empty file":                 {files: secrets, env: stringMap{"RABBITMQ_DEFAULT_PASS_FILE": "DIR/empty"}, wantErr: "is empty"},
		"multi-line file":            {files: secrets, env: stringMap{"RABBITMQ_DEFAULT_PASS_FILE": "DIR/two"}, wantErr: "more than one line"},
		"file with BOM and CRLF":     {files: stringMap{"p": "\ufeffa b\r\n"}, env: stringMap{"RABBITMQ_DEFAULT_PASS_FILE": "DIR/p"}, want: "password = a b"},
		"loopback only":              {env: stringMap{"RABBITMQ_PASSWORD": "p", "RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS": "false"}, want: "loopback_users = user"},
	})
}

func TestApplicationVariablesCreateNoAdministrator(t *testing.T) {
	const ignored = "default_user = guest\npassword = guest\ndefault_vhost = /\n# RABBITMQ_USERNAME, RABBITMQ_PASSWORD and RABBITMQ_VHOST are ignored"
	loginWith := func(name, value string) stringMap {
		return stringMap{"RABBITMQ_USERNAME": "app", "RABBITMQ_PASSWORD": "p", "RABBITMQ_VHOST": "v", name: value}
	}
	runCases(t, map[string]configCase{
		"password alone":      {env: stringMap{"RABBITMQ_PASSWORD": "p"}, want: ignored},
		"password file alone": {files: stringMap{"p": "p"}, env: stringMap{"RABBITMQ_PASSWORD_FILE": "DIR/p"}, want: ignored},
		"entry script":        {env: stringMap{"RABBITMQ_USER": "app", "RABBITMQ_PASSWORD": "p"}, want: ignored},
		"shared variables":    {env: loginWith("RABBITMQ_HOST", "broker"), want: ignored},
		"RabbitMQ's variable": {env: loginWith("RABBITMQ_DEFAULT_USER", "guest"), want: ignored},
		"RabbitMQ's volume":   {env: loginWith("WARREN_DATA_DIR", "/var/lib/rabbitmq/warren"), want: ignored},
		"Bitnami's volume":    {env: stringMap{"RABBITMQ_PASSWORD": "p", "RABBITMQ_HOST": "broker", "WARREN_DATA_DIR": "/bitnami/warren"}, want: "default_user = user\npassword = p"},
		"no other password":   {env: loginWith("RABBITMQ_DEFAULT_USER", "app"), want: "default_user = app\npassword = p"},
	})
}

func TestImageVariablesListenersAndAuth(t *testing.T) {
	runCases(t, map[string]configCase{
		"bind address":           {env: stringMap{"RABBITMQ_MANAGEMENT_BIND_IP": "127.0.0.1"}, want: "management.tcp.listen = 127.0.0.1:15672"},
		"ports":                  {env: stringMap{"RABBITMQ_NODE_PORT": "5673", "RABBITMQ_MANAGEMENT_PORT_NUMBER": "80"}, want: "listeners.tcp.default = :5673\nmanagement.tcp.listen = :80"},
		"file overrides port":    {env: stringMap{"RABBITMQ_NODE_PORT": "5673"}, files: stringMap{"rabbitmq.conf": "listeners.tcp.a = 1"}, want: "listeners.tcp.default = :1"},
		"Kubernetes service URL": {env: stringMap{"RABBITMQ_NODE_PORT": "tcp://10.0.0.1:1"}, want: "listeners.tcp.default = :5672\n# RABBITMQ_NODE_PORT is ignored"},
		"limits": {
			env:  stringMap{"RABBITMQ_VM_MEMORY_HIGH_WATERMARK": "1Gi", "RABBITMQ_DISK_FREE_ABSOLUTE_LIMIT": "50MB"},
			want: "vm_memory_high_watermark.absolute = 1073741824\ndisk_free_limit.absolute = 50000000",
		},
		"verify without TLS":                {env: stringMap{"RABBITMQ_SSL_VERIFY": "verify_peer"}, wantErr: "TLS is not configured"},
		"TLS options without a certificate": {env: stringMap{"RABBITMQ_SSL_VERIFY": "verify_none", "RABBITMQ_MANAGEMENT_SSL_FAIL_IF_NO_PEER_CERT": "no"}, want: "management.ssl.listen = none"},
		"ldap": {
			env:  stringMap{"RABBITMQ_ENABLE_LDAP": "yes", "RABBITMQ_LDAP_SERVERS": "a;b", "RABBITMQ_LDAP_TLS": "yes"},
			want: "auth_backends.1 = ldap\nauth_ldap.servers.2 = b\nauth_ldap.use_ssl = true",
		},
	})
}

func TestDefinitionsSource(t *testing.T) {
	loadEnv := stringMap{"RABBITMQ_LOAD_DEFINITIONS": "yes", "RABBITMQ_DEFINITIONS_FILE": "DIR/d.json", "RABBITMQ_PASSWORD": "p"}
	confFile := func(text string) stringMap { return stringMap{"rabbitmq.conf": text} }
	runCases(t, map[string]configCase{
		"with users":     {env: loadEnv, files: stringMap{"d.json": `{"users":[{"name":"a"}]}`}, want: "load_definitions = DIR/d.json\ndefinitions.keep_default_user = false"},
		"without users":  {env: loadEnv, files: stringMap{"d.json": `{}`}, want: "definitions.keep_default_user = true\ndefault_user = user"},
		"missing file":   {env: loadEnv, wantErr: "RABBITMQ_DEFINITIONS_FILE"},
		"invalid switch": {env: stringMap{"RABBITMQ_LOAD_DEFINITIONS": "/d.json"}, wantErr: "must be yes or no"},
		"local backend":  {files: confFile("definitions.import_backend = local_filesystem\ndefinitions.local.path = DIR\ndefinitions.skip_if_unchanged = true"), want: "definitions.skip_if_unchanged = true"},
		"missing path":   {files: confFile("definitions.import_backend = local_filesystem"), wantErr: "definitions.local.path"},
		"https backend":  {files: confFile("definitions.import_backend = https"), wantErr: "downloading definitions is not supported"},
		"https URL":      {files: confFile("definitions.https.url = https://u:s3cret@host.test/"), wantErr: "downloading definitions is not supported"},
	})
}

func TestImageVariablesKeepFileRestrictions(t *testing.T) {
	confFile := func(text string) stringMap { return stringMap{"rabbitmq.conf": text} }
	bindAllEnv := stringMap{"RABBITMQ_MANAGEMENT_BIND_IP": "0.0.0.0"}
	const loopbackListener = "management.tcp.listen = 127.0.0.1:15672"
	runCases(t, map[string]configCase{
		"listen address":    {files: confFile(loopbackListener), env: bindAllEnv, want: loopbackListener + "\n# RABBITMQ_MANAGEMENT_BIND_IP is ignored"},
		"legacy listener":   {files: confFile("management.listener.ip = 127.0.0.1"), env: bindAllEnv, want: loopbackListener},
		"port without host": {files: confFile("management.tcp.listen = 15672"), env: stringMap{"RABBITMQ_MANAGEMENT_BIND_IP": "127.0.0.1"}, want: loopbackListener},
		"legacy listener with TLS": {
			files: confFile("management.listener.ssl = true\nmanagement.listener.port = 443\nssl_options.certfile = c\nssl_options.keyfile = k"), env: bindAllEnv, want: loopbackListener,
		},
		"loopback users": {
			files: stringMap{"conf.d/10-defaults.conf": "loopback_users = guest"}, env: stringMap{"RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS": "yes"}, want: "loopback_users = guest",
		},
	})
}
