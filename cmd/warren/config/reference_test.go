package config

import (
	"cmp"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"warren/internal/longtest"
	"warren/management/api"
	"warren/node/settings"
)

// These tests check docs/reference/configuration.md against the parser.

// placeholderPattern matches the parts of a documented key that the operator chooses.
var placeholderPattern = regexp.MustCompile(`\b(NAME|ID|TAG|N|OPTION)\b`)

// concreteKey replaces the placeholders in a documented key.
func concreteKey(key string) string {
	key = strings.NewReplacer("ssl_opts.OPTION", "ssl_opts.depth", "server.OPTION", "server.max_keepalive").Replace(key)
	return placeholderPattern.ReplaceAllString(key, "1")
}

// prerequisites returns the lines that a key needs for the configuration to be valid, or for the key to
// have an effect. Each pattern that matches adds its lines.
func prerequisites(key string) (lines []string) {
	listener := regexp.MustCompile(`^(ssl_options|(management|prometheus|web_\w+)\.ssl)`).FindString(key)
	family, _, _ := strings.Cut(key, ".")
	groupPrefix := regexp.MustCompile(`^.*\.(certificates|scope_aliases|credentials)\.1\.|^auth_\w+\.ssl_options\.|^auth_ldap\.\w+_bind\.`).FindString(key)
	for _, c := range [][2]string{
		{`ssl|^listeners\.tcp$`, "listeners.ssl.default = 5674; ssl_options.certfile = c; ssl_options.keyfile = k"},
		{`^stream\.`, "stream.listeners.tcp.9 = 9"},
		{`^stream\.listeners\.(tcp|ssl)$`, key + ".2 = 2"},
		{`^stomp\.`, "web_stomp.tcp.port = 1"},
		{`^mqtt\.`, "web_mqtt.tcp.port = 1"},
		{`^(stomp|mqtt)\.listeners\.(tcp|ssl)$`, key + ".2 = 2"},
		{`^web_`, family + ".tcp.port = 1"},
		{`^web_\w+\.ssl\.`, listener + ".port = 2; " + listener + ".cacertfile = a"},
		{`^web_\w+\.allow_origins$`, key + ".1 = https://a"},
		{`^(management|prometheus|web_\w+)\.ssl\.`, listener + ".certfile = c; " + listener + ".keyfile = k"},
		{`ssl.*\.(verify|fail_if_no_peer_cert|crl_check)$`, "ssl_options.cacertfile = a; management.ssl.cacertfile = a; prometheus.ssl.cacertfile = a"},
		{`fail_if_no_peer_cert`, listener + ".verify = verify_peer"},
		{`crl_check`, listener + ".verify = verify_peer; " + listener + ".crl_sources.1.path = l"},
		{`certificates\.|^auth_\w+\.ssl_options\.`, groupPrefix + "certfile = c; " + groupPrefix + "keyfile = k"},
		{`^management\.listener\.ssl_opts`, "management.listener.ssl = true"},
		{`^management\.cors\.allow_origins$`, "management.cors.allow_origins.1 = *"},
		{`^tcp_listen_options$`, "tcp_listen_options.nodelay = false"},
		{`^cluster\.bootstrap_expect`, "cluster.join = a:1"},
		{`^cluster\.previous`, "cluster.secret = 0123456789abcdef"},
		{`^cluster_formation\.(dns|target)`, "cluster_formation.peer_discovery_backend = dns; cluster_formation.target_cluster_size_hint = 2"},
		{`^cluster_formation\.(peer|target)`, "cluster_formation.dns.hostname = h"},
		{`^cluster_formation\.classic`, "cluster_formation.classic_config.nodes.2 = rabbit@other"},
		{`^definitions\.(import|keep|skip)`, "load_definitions = /etc/warren/definitions.json"},
		{`^default_policies`, "default_policies.operator.1.max_length = 1"},
		{`^default_limits`, "default_limits.vhosts.1.max_queues = 1"},
		{`^default_users`, "default_users.1.tags = management"},
		{`^auth_(http|backends|cache)`, "auth_http.user_path = https://h/u; auth_http.vhost_path = https://h/v; auth_http.resource_path = https://h/r; auth_http.topic_path = https://h/t"},
		{`^auth_http`, "auth_backends.1 = http"},
		{`^auth_cache`, "auth_backends.1 = cache; auth_cache.cached_backend = internal"},
		{`^auth_ldap`, "auth_ldap.servers.2 = h"},
		{`^auth_ldap\.\w+_bind\.`, groupPrefix + "user_dn = cn=a; " + groupPrefix + "password = p"},
		{`oauth`, "auth_oauth2.resource_server_id = r; auth_oauth2.issuer = https://h"},
		{`^auth_ldap\.ssl_options`, "auth_ldap.use_ssl = true"},
		{`^management\.oauth_[^e]`, "management.oauth_enabled = true"},
		{`^log\.file\.rotation\.co`, "log.file.rotation.size = 1"},
		{`^links\.credentials`, groupPrefix + "user = u; " + groupPrefix + "password_file = /p; " + groupPrefix + "hosts = h"},
		{`oauth_providers`, "auth_oauth2.oauth_providers.1.issuer = https://p"},
		{`scope_aliases\.1\.`, groupPrefix + "alias = a; " + groupPrefix + "scope = s"},
	} {
		if regexp.MustCompile(c[0]).MatchString(key) {
			lines = append(lines, strings.Split(c[1], "; ")...)
		}
	}
	return slices.DeleteFunc(lines, func(line string) bool { return strings.HasPrefix(line, key+" =") })
}

// keyLoader loads one key with its prerequisites. The examples' files are in a temporary directory.
type keyLoader struct {
	t   *testing.T
	dir string
}

func newKeyLoader(t *testing.T) keyLoader {
	dir := t.TempDir()
	files := map[string]string{
		"secret":           "0123456789abcdef",
		"old-secret":       "fedcba9876543210",
		"definitions.json": "{}",
		"primary":          "https://standby:s3cret@east1:15671",
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return keyLoader{t, dir}
}

// load loads a configuration with the key and its prerequisites. It omits the key if value is empty.
func (loader keyLoader) load(key, value string) (settings.Config, error) {
	lines := prerequisites(key)
	if value != "" {
		lines = append(lines, key+" = "+value)
	}
	path := filepath.Join(loader.dir, "node.conf")
	text := strings.NewReplacer("/etc/warren", loader.dir, "/var/log/warren", loader.dir).Replace(strings.Join(lines, "\n"))
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		loader.t.Fatal(err)
	}
	return loadConfig(loader.t, nil, "--config", path)
}

// loadWithout loads only the prerequisites. They may be incomplete without the key, so errors are ignored.
func (loader keyLoader) loadWithout(key string) settings.Config {
	c, _ := loader.load(key, "")
	return c
}

func sameSettings(a, b settings.Config) bool {
	a.Advice, b.Advice = nil, nil
	a.ConfigFiles, b.ConfigFiles = nil, nil
	return reflect.DeepEqual(a, b)
}

// forEachKey calls check with every documented key and alias.
func forEachKey(check func(key string, row *settings.Row)) {
	for _, row := range documentedRows() {
		row.Example = cmp.Or(row.Example, "2") // for a key that ends in OPTION
		for key := range strings.FieldsSeq(row.Key + " " + row.Aliases) {
			check(concreteKey(key), &row)
		}
	}
}

func TestDocumentedKeysTakeEffect(t *testing.T) {
	longtest.Require(t, "loads a configuration for each key")
	loader := newKeyLoader(t)
	forEachKey(func(key string, row *settings.Row) {
		example := row.Example
		next, err := loader.load(key, example)
		if err != nil || len(next.Unused) > 0 || slices.ContainsFunc(next.Advice, func(a string) bool { return strings.HasPrefix(a, key+" is ") }) {
			t.Errorf("%s = %s: error %v, ignored %q, warnings %q", key, example, err, next.Unused, next.Advice)
			return
		}
		running := loader.loadWithout(key)
		if sameSettings(running, next) && key != "definitions.import_backend" { // that key has only one valid value
			t.Errorf("%s = %s changes nothing", key, example)
		}
		running.Reload(&next)
		want := row.Effect == settings.OnReload || row.Effect == settings.ForNewConnections || row.Effect == settings.UntilBootstrap
		if got := sameSettings(running, next); got != want && key != "definitions.import_backend" {
			t.Errorf("%s: documented Effect = %d, but applied by reload = %v", key, row.Effect, got)
		}
	})
}

func TestDocumentedDefaults(t *testing.T) {
	longtest.Require(t, "loads a configuration for each key")
	loader := newKeyLoader(t)
	forEachKey(func(key string, row *settings.Row) {
		value, hasLiteralDefault := row.Default, row.Default != ""
		if !hasLiteralDefault && row.Unset != "" {
			return // computed when the node starts
		}
		withoutKey := loader.loadWithout(key)
		printed := withoutKey.Environment()
		if !hasLiteralDefault {
			i := slices.IndexFunc(printed, func(s api.Setting) bool { return s.Key == key })
			if i >= 0 && !slices.Contains([]string{"", "0", "none"}, printed[i].Value) && len(prerequisites(key)) == 0 {
				t.Errorf("%s is documented as not set, but is %s", key, printed[i].Value)
			}
			return
		}
		withKey, err := loader.load(key, value)
		if err != nil || !sameSettings(withoutKey, withKey) && !slices.Contains(printed, api.Setting{Key: key, Value: value}) {
			t.Errorf("%s = %s differs from the default (error: %v)", key, value, err)
		}
	})
}

func TestAllKeysDocumented(t *testing.T) {
	// These rows refuse or ignore their keys, or are synonyms of a documented one.
	undocumented := regexp.MustCompile(`OPTION$|^definitions\.https\.url$|^ssl_options\.port$|\.crl_sources\.N(\.timeout)?$|` +
		`^auth_oauth2.*\.(id|resource_server_id|oauth_provider_id|default_oauth_provider|peer_verification)$`)
	for _, row := range allRows() {
		if row.Text == "" && !undocumented.MatchString(row.Key) || !slices.ContainsFunc(sections(), func(s section) bool { return s.topic == row.Topic }) {
			t.Errorf("%s has no description or no section", row.Key)
		}
	}
}

func TestDocumentedVariablesMatchLoader(t *testing.T) {
	wasRead := map[string]bool{}
	env := map[string]string{"RABBITMQ_ENABLE_LDAP": "yes", "RABBITMQ_SSL_CERTFILE": "c", "RABBITMQ_SSL_KEYFILE": "k",
		"RABBITMQ_MANAGEMENT_SSL_CERTFILE": "c", "RABBITMQ_MANAGEMENT_SSL_KEYFILE": "k", "RABBITMQ_LDAP_SERVERS": "h", "WARREN_LOG_FILE": "node.log"}
	flags := pflag.NewFlagSet("server", pflag.ContinueOnError)
	AddFlags(flags)
	if _, err := Load(flags, func(name string) string { wasRead[name] = true; return env[name] }); err != nil {
		t.Fatal(err)
	}
	documented := map[string]bool{}
	for _, group := range variableDocs() {
		for _, row := range group.rows {
			for name := range strings.FieldsSeq(row[0]) {
				documented[name] = true
			}
		}
	}
	for name := range wasRead {
		stem, isFile := strings.CutSuffix(name, "_FILE")
		if !documented[name] && (!isFile || !slices.Contains(fileVariables, stem) && !documented[stem+"FILE"]) {
			t.Errorf("%s is not documented", name)
		}
	}
	containerOnly := []string{"RABBITMQ_MNESIA_DIR", "RABBITMQ_MNESIA_BASE", "RABBITMQ_PID_FILE"} // package container reads them
	for name := range documented {
		if !wasRead[name] && !slices.Contains(containerOnly, name) {
			t.Errorf("%s is documented, but not read", name)
		}
	}
}

func TestDocumentedRefusals(t *testing.T) {
	for _, r := range refusalDocs() {
		dir := t.TempDir()
		env, files := map[string]string{}, map[string]string{"rabbitmq.conf": ""}
		if strings.HasPrefix(r.source, "RABBITMQ_") {
			env[r.source] = r.content
		} else {
			files[r.source] = r.content
		}
		for name, content := range files {
			if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := loadConfig(t, env, "--config", filepath.Join(dir, "rabbitmq.conf")); err == nil || !strings.Contains(err.Error(), r.err) {
			t.Errorf("%s: got error %v, want %q in it", r.setting, err, r.err)
		}
	}
}
