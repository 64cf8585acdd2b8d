package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warren/node/settings"
)

func TestRabbitMQConfigFileAccepted(t *testing.T) {
	c := settings.Default()
	err := readText(&c, "rabbitmq.conf", `
listeners.tcp.1 = 127.0.0.1:5672
listeners.tcp.2 = ::1:5672
listeners.tcp.1 = 127.0.0.1:5673
ssl_options.verify = verify_peer
ssl_options.verify = verify_none
auth_backends.1 = internal
cluster_formation.k8s.host = kubernetes.default
default_user = $(SEED_USER)
default_pass = a$(b c)$
consumer_timeout = 900000
log.file = false
log.console = true
mqtt.num_acceptors.tcp = 10
`)

	if err != nil {
		t.Fatal(err)
	}
	if c.AMQPListen != "127.0.0.1:5673,[::1]:5672" || c.DefaultUser != "bob" || c.DefaultPass != "a$(b c)$" || c.ConsumerTimeoutMs != 900000 || c.LogFile != "" || c.NoConsoleLog {
		t.Errorf("got %+v", c)
	}
	want := []string{"cluster_formation.k8s.host", "mqtt.num_acceptors.tcp"}
	if !slices.Equal(c.Unused, want) {
		t.Errorf("unused keys = %q, want %q", c.Unused, want)
	}
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
}

func TestConfigDirectoryOrder(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"rabbitmq.conf": "node_name = first\ncluster_name = first", "conf.d/20-b.conf": "node_name = last", "conf.d/10-a.conf": "node_name = middle\nheartbeat = 7",
		"conf.d/notes.txt": "no configuration",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for path, want := range map[string][2]string{"rabbitmq.conf": {"last", "first"}, "warren.conf": {"last", "warren"}, "conf.d": {"last", "warren"}} {
		c, err := loadConfig(t, nil, "--config", filepath.Join(dir, path))
		if err != nil || c.Name != want[0] || c.ClusterName != want[1] || c.HeartbeatSeconds != 7 {
			t.Errorf("%s: err = %v, node name = %s, cluster name = %s, heartbeat = %d", path, err, c.Name, c.ClusterName, c.HeartbeatSeconds)
		}
	}
	if _, err := loadConfig(t, nil, "--config", t.TempDir()); err == nil || !strings.Contains(err.Error(), "there is no .conf file in") {
		t.Errorf("empty directory: err = %v", err)
	}
}

func TestMultilineValue(t *testing.T) {
	for text, want := range map[string]string{
		"cluster_name = '''\n a # b\n c\n'''\nheartbeat = 7": "a # b\n c",
		"cluster_name = '''a''' # b\nheartbeat = 7":          "a",
		"# cluster_name = '''\nheartbeat = 7":                "warren",
	} {
		c := settings.Default()
		if err := readText(&c, "f", text); err != nil || c.ClusterName != want || c.HeartbeatSeconds != 7 {
			t.Errorf("%q: got %q, heartbeat %d, %v", text, c.ClusterName, c.HeartbeatSeconds, err)
		}
	}
	c := settings.Default()
	if err := readText(&c, "f", "heartbeat = 7\ncluster_name = '''a\nb"); err == nil || !strings.Contains(err.Error(), "f:2: the value of cluster_name has no closing") {
		t.Errorf("got %v", err)
	}
}

func TestFileEncodingsAndLineEndings(t *testing.T) {
	const text = "# a comment\nheartbeat = 7\nnode_name = n\n"
	utf16 := "\xff\xfe"
	for _, c := range text {
		utf16 += string(c) + "\x00"
	}
	for name, text := range map[string]string{
		"Windows": strings.ReplaceAll(text, "\n", "\r\n"), "classic Mac OS": strings.ReplaceAll(text, "\n", "\r"),
		"UTF-16": utf16, "byte order mark": "\ufeff" + text, "Latin-1": "# caf\xe9\n" + text,
	} {
		path := filepath.Join(t.TempDir(), "c.conf")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if c, err := loadConfig(t, nil, "--config", path); err != nil || c.HeartbeatSeconds != 7 || c.Name != "n" {
			t.Errorf("%s: err = %v, heartbeat = %d, node name = %s", name, err, c.HeartbeatSeconds, c.Name)
		}
	}
}

func TestDefinitionsKeyAliases(t *testing.T) {
	for _, key := range []string{"load_definitions", "definitions.local.path", "management.load_definitions"} {
		dir, c := t.TempDir(), settings.Default()
		if err := readText(&c, "rabbitmq.conf", key+" = "+dir); err != nil || c.LoadDefinitions != dir || len(c.Unused) > 0 {
			t.Errorf("%s: LoadDefinitions = %q, unused keys = %q, err = %v", key, c.LoadDefinitions, c.Unused, err)
		}
	}
}
