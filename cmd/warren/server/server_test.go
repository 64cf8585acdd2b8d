package server

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"warren/cmd/warren/config"
	"warren/node/settings"
)

func TestCheckPrintsEffectiveSettings(t *testing.T) {
	path := filepath.Join(t.TempDir(), "c.conf")
	if err := os.WriteFile(path, []byte("heartbeat = 7\ndelegate_count = false\ndefault_pass = s3cret"), 0o600); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	c := Command()
	c.SetOut(&out)
	c.SetArgs([]string{"--check", "--config", path})
	err := c.ExecuteContext(t.Context())
	if got := out.String(); err != nil || !strings.Contains(got, "\nheartbeat = 7\n") || !strings.Contains(got, "\n# delegate_count is not supported and is ignored\n") || strings.Contains(got, "s3cret") {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestArgumentRejectedWithConfigHint(t *testing.T) {
	if err := Command().ValidateArgs([]string{"t.conf"}); err == nil || !strings.Contains(err.Error(), "--config") {
		t.Errorf("got %v", err)
	}
}

func TestIgnoredConfigFileWarning(t *testing.T) {
	path := filepath.Join(t.TempDir(), "warren.conf")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		path, variable string
		filesRead      []string
		want           bool
	}{
		"no configuration": {path: path, want: true},
		"no such file":     {path: path + ".missing"},
		"another file":     {path: path, filesRead: []string{"other.conf"}},
		"the image":        {path: path, variable: "/etc/rabbitmq/rabbitmq.conf"},
	} {
		cfg := settings.Config{ConfigFiles: c.filesRead}
		warnIgnoredConfig(&cfg, c.path, func(string) string { return c.variable })
		if strings.Contains(strings.Join(cfg.Advice, ""), "--config "+c.path) != c.want {
			t.Errorf("%s: the warnings are %q", name, cfg.Advice)
		}
	}
}

func TestConfigFilesRecorded(t *testing.T) {
	dir := t.TempDir()
	want := []string{filepath.Join(dir, "warren.conf"), filepath.Join(dir, "advanced.config")}
	for i, text := range []string{"heartbeat = 7", "[]."} {
		if err := os.WriteFile(want[i], []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	env := map[string]string{"WARREN_CONFIG": want[0]}
	cfg, err := config.Load(Command().Flags(), func(name string) string { return env[name] })
	if err != nil || !slices.Equal(cfg.ConfigFiles, want) {
		t.Errorf("got %q, %v", cfg.ConfigFiles, err)
	}
}
