package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"warren/node/settings"
)

func TestDataDirOfService(t *testing.T) {
	for name, c := range map[string]struct {
		file, variable, flag string
		withData             []string
		want, unused         string
	}{
		"default":       {flag: "~/lib", want: "~/lib"},
		"key":           {file: "data_dir = ~/big", flag: "~/lib", want: "~/big"},
		"relative key":  {file: "data_dir = big", flag: "~/lib", want: "~/lib/big"},
		"variable":      {file: "data_dir = ~/big", variable: "~/other", flag: "~/lib", want: "~/other"},
		"same place":    {file: "data_dir = ~/lib/", flag: "~/lib", withData: []string{"lib"}, want: "~/lib"},
		"existing data": {variable: "~/big", flag: "~/lib", withData: []string{"lib"}, want: "~/lib", unused: "~/big"},
		"outdated copy": {file: "data_dir = ~/big", flag: "~/lib", withData: []string{"lib", "big"}, want: "~/lib", unused: "~/big"},
		"own flag":      {file: "data_dir = ~/big", flag: "~/own", want: "~/own", unused: "~/big"},
	} {
		root := t.TempDir()
		expand := strings.NewReplacer("~", root).Replace
		files := map[string]string{"etc/node.conf": expand(c.file)}
		for _, dir := range c.withData {
			files[dir+"/node.json"] = "damaged"
		}
		for file, text := range files {
			if err := os.Mkdir(filepath.Join(root, filepath.Dir(file)), 0o700); err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(root, file), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		env := map[string]string{"WARREN_SERVICE_DATA_DIR": expand("~/lib"), "WARREN_DATA_DIR": expand(c.variable)}
		cfg, err := loadConfig(t, env, "--config", expand("~/etc/node.conf"), "--data-dir", expand(c.flag))
		warns := strings.Contains(strings.Join(cfg.Advice, "\n"), expand(c.unused)+" is not used")
		if err != nil || cfg.DataDir != expand(c.want) || warns != (c.unused != "") {
			t.Errorf("%s: got %s with %q, %v", name, cfg.DataDir, cfg.Advice, err)
		}
	}
}

func TestServiceRefusesTemporaryDataDir(t *testing.T) {
	const dir = "/nonexistent/warren"
	_, err := loadConfig(t, map[string]string{"WARREN_SERVICE_DATA_DIR": dir, "WARREN_DATA_DIR": "/var/tmp/warren"}, "--data-dir", dir)
	if err == nil || !strings.Contains(err.Error(), "systemd deletes") {
		t.Errorf("got %v", err)
	}
}

func TestLinkFollowsDataDir(t *testing.T) {
	dir := t.TempDir()
	flags := pflag.NewFlagSet("server", pflag.ContinueOnError)
	AddFlags(flags)
	if err := flags.Set("data-dir", dir); err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ dataDir, want string }{{"/a", "/a"}, {"/b", "/b"}, {dir, ""}, {dir + "/below", ""}} {
		err := LinkDataDir(&settings.Config{DataDir: step.dataDir}, flags, func(string) string { return dir })
		if got, _ := os.Readlink(filepath.Join(dir, dataDirLink)); err != nil || got != step.want {
			t.Errorf("with %s the link leads to %q, %v", step.dataDir, got, err)
		}
	}
}
