package config

import (
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"warren/cluster"
	"warren/internal/textfile"
	"warren/management/api"
	"warren/node/settings"
)

func TestFileSetsConfigFields(t *testing.T) {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("0123456789abcdef\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	got := settings.Default()
	err := readText(&got, "warren.conf", "\ufeff# a comment\r\n"+`
listeners.tcp.default = 5772
management.tcp.port = 15772
management.tcp.ip = 127.0.0.1   # not for everyone
cluster.listen = 10.0.0.1:25772
cluster.advertise=10.0.0.9:25772
cluster.join = a:1, b:2,
cluster.bootstrap_expect = 2
cluster.groups = 8
raft.log_store = boltdb
cluster.secret_file = `+secret+`
data_dir = '/var/lib/war # ren' # quoted
node_name = rabbit@here
cluster_name = prod
default_user = bob
default_pass = 'pa#ss'
default_vhost = main
heartbeat = 0
frame_max = 8192
channel_max = 64
max_message_size = 1024
vm_memory_high_watermark.relative = 0.5
disk_free_limit.absolute = 1GiB
body_memory = 64MiB
loopback_users.guest = false
loopback_users.bob = true
pprof.listen = none
log.console.level = warning
`)
	if err != nil {
		t.Fatal(err)
	}
	want := settings.Config{
		DataDir: "/var/lib/war # ren", Name: "rabbit@here", AMQPListen: ":5772", HTTPListen: "127.0.0.1:15772", MetricsListen: ":15692",
		ClusterListen: "10.0.0.1:25772", ClusterAdvertise: "10.0.0.9:25772", ClusterName: "prod",
		AMQPTLS: settings.Default().AMQPTLS, HTTPTLS: settings.Default().HTTPTLS, MetricsTLS: settings.Default().MetricsTLS,
		Passwords: settings.Default().Passwords, HTTPLogins: settings.Default().HTTPLogins, LDAPLogins: settings.Default().LDAPLogins, CachedLogins: settings.Default().CachedLogins,
		LinkTLS: settings.Default().LinkTLS, AMQP10LinkTLS: settings.Default().AMQP10LinkTLS, Stream: settings.Default().Stream, STOMP: settings.Default().STOMP, WebSTOMP: settings.Default().WebSTOMP, WebAMQP: settings.Default().WebAMQP,
		MQTT: settings.Default().MQTT, WebMQTT: settings.Default().WebMQTT, AMQP10: settings.Default().AMQP10, Anonymous: settings.Default().Anonymous,
		Join: []string{"a:1", "b:2"}, BootstrapExpect: 2, MoveReplicasAfter: 10 * time.Minute, Groups: 8, LogStore: "boltdb", Access: cluster.Access{Secret: []byte("0123456789abcdef")},
		FrameMax: 8192, FirstFrameMax: 8192, ChannelMax: 64, HeartbeatSeconds: 0, HandshakeTimeout: 10 * time.Second, MaxMessageBytes: 1024, MemoryHighWatermark: 0.5, DiskFreeLimitBytes: 1 << 30, BodyMemoryBytes: 64 << 20,
		DefaultUser: "bob", DefaultPass: "pa#ss", DefaultVHost: "main", DefaultUserTags: []string{"administrator"}, DefaultPermissions: settings.Default().DefaultPermissions, LoopbackUsers: []string{"bob"},
		LogLevel: slog.LevelWarn,
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestFileErrorsIncludeLocation(t *testing.T) {
	for _, tt := range []struct{ text, want string }{
		{"heartbeat = 60\nlistners.tcp.default = 5672\n", `f:2: unknown key "listners.tcp.default"; the nearest known one is "listeners.tcp.default"`},
		{"channel_max_per_nod = 5", `the nearest known one is "channel_max_per_node"`},
		{"default_user = $(NO_SUCH)", "f:1: the environment variable NO_SUCH is not set"},
		{"load_definitions = /no/such/file", "no such file"},
		{"cluster.nodes_expected = 3", `f:1: unknown key "cluster.nodes_expected"; the nearest known one is "cluster.bootstrap_expect"`},
		{strings.Repeat("x", 100000) + " = 1", "f:1: unknown key"},
		{"\n\nheartbeat 60", `f:3: "heartbeat 60" is not of the form key = value`},
		{"= 60", "not of the form"},
		{"heartbeat = many", `f:1: heartbeat: "many" must be an integer of seconds, or a duration`},
		{"log.console.level = loud", `"loud" must be debug`},
		{"default_user_tags.monitoring = perhaps", "must be true or false"},
		{"loopback_users. = true", "unknown key"},
		{"default_pass = 'open", "default_pass has no closing quote"},
		{"cluster.secret_file = /no/such/file", "no such file"},
	} {
		c := settings.Default()
		err := readText(&c, "f", tt.text)
		if err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%.40q: got error %v, want %q in it", tt.text, err, tt.want)
		}
	}
}

// loadConfig reads a configuration as `warren server` would.
func loadConfig(t *testing.T, env map[string]string, args ...string) (settings.Config, error) {
	t.Helper()
	flags := pflag.NewFlagSet("server", pflag.ContinueOnError)
	AddFlags(flags)
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	return Load(flags, func(name string) string { return env[name] })
}

func TestFlagEnvironmentFilePrecedence(t *testing.T) {
	path := filepath.Join(t.TempDir(), "warren.conf")
	if err := os.WriteFile(path, []byte("node_name = file\nlisteners.tcp.default = 1\nmanagement.tcp.port = 2\nprometheus.tcp.port = 4\ndefault_user = file\ndefault_vhost = file"), 0o600); err != nil {
		t.Fatal(err)
	}
	env := map[string]string{
		"WARREN_CONFIG": path, "WARREN_NAME": "env", "WARREN_AMQP_LISTEN": "3",
		"RABBITMQ_DEFAULT_USER": "rabbit", "RABBITMQ_DEFAULT_VHOST": "rabbit", "WARREN_DEFAULT_VHOST": "warren",
		"WARREN_PORT": "tcp://10.0.0.1:80", // as Kubernetes sets for a service called warren
	}
	c, err := loadConfig(t, env, "--name", "flag")
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct{ name, got, want string }{
		{"name", c.Name, "flag"},
		{"AMQP listen", c.AMQPListen, ":3"},
		{"HTTP listen", c.HTTPListen, ":2"},
		{"metrics listen", c.MetricsListen, ":4"},
		{"cluster listen", c.ClusterListen, ":25672"},
		{"default user", c.DefaultUser, "rabbit"},
		{"default vhost", c.DefaultVHost, "warren"},
	} {
		if tt.got != tt.want {
			t.Errorf("%s = %q, want %q", tt.name, tt.got, tt.want)
		}
	}
}

func TestJoinDisablesBootstrapByDefault(t *testing.T) {
	for _, tt := range []struct {
		args []string
		want int
	}{
		{nil, 1},
		{[]string{"--join", "a:1"}, 0},
		{[]string{"--join", "a:1", "--bootstrap-expect", "3"}, 3},
		{[]string{"--join", "a:1", "--bootstrap-expect", "1"}, 1},
	} {
		c, err := loadConfig(t, nil, tt.args...)
		if err != nil || c.BootstrapExpect != tt.want {
			t.Errorf("%q: BootstrapExpect = %d (err = %v), want %d", tt.args, c.BootstrapExpect, err, tt.want)
		}
	}
}

func TestErrorsNameTheirSource(t *testing.T) {
	if _, err := loadConfig(t, nil, "--bootstrap-expect", "x"); err == nil || !strings.Contains(err.Error(), "--bootstrap-expect") {
		t.Errorf("invalid flag: err = %v, want it to name the flag", err)
	}
	if _, err := loadConfig(t, map[string]string{"WARREN_HEARTBEAT": "x"}); err == nil || !strings.Contains(err.Error(), "WARREN_HEARTBEAT") {
		t.Errorf("invalid variable: err = %v, want it to name the variable", err)
	}
	if _, err := loadConfig(t, nil, "--config", "/no/such/file"); err == nil || !strings.Contains(err.Error(), "read configuration") {
		t.Errorf("missing file: err = %v, want a read error", err)
	}
	if _, err := loadConfig(t, nil, "--amqp-listen", "nowhere"); err == nil || !strings.Contains(err.Error(), "AMQP listen address") {
		t.Errorf("invalid address: err = %v, want it to name the listener", err)
	}
}

func readText(c *settings.Config, path, text string) error {
	r := newConfigReader(c, func(name string) string { return map[string]string{"SEED_USER": "bob"}[name] })
	return r.parseAndApply(path, text)
}

func (r *configReader) parseAndApply(path, text string) error {
	entries, err := r.parseDottedFile(path, normalizeLineEnds(textfile.Text([]byte(text))))
	if err != nil {
		return err
	}
	return r.applyEntries(entries)
}

func TestSettingStringRoundTrip(t *testing.T) {
	for _, value := range []string{"/var/lib/war # ren", " x", "pa#ss", "plain", "", "it's"} {
		if got, err := parseLine(api.Setting{Key: "k", Value: value}.String()); err != nil || got.value != value {
			t.Errorf("%q is read back as %q, %v", value, got.value, err)
		}
	}
}

func TestLogThreadEnabledByDefault(t *testing.T) {
	for text, want := range map[string]bool{"": true, "raft.log_thread = false": false} {
		if c, err := loadText(t, text, nil); err != nil || c.LogThread != want {
			t.Errorf("%q: LogThread is %t, want %t (error: %v)", text, c.LogThread, want, err)
		}
	}
}
