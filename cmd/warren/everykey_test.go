package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"warren/cmd/warren/config"
	"warren/internal/longtest"
	"warren/node/certificate"
	"warren/node/settings"
	"warren/test/harness"
)

// TestEveryKeyOfRabbitMQ starts nodes from two files that together have all keys, except those that must be refused.
func TestEveryKeyOfRabbitMQ(t *testing.T) {
	longtest.Require(t, "starts two nodes with a thousand keys each")
	files := distributeKeys(t)

	for _, name := range []string{"a", "b"} {
		t.Run(name, func(t *testing.T) {
			cfg, err := loadKeys(t, files[name])
			if err != nil {
				t.Fatal(err)
			}

			cfg.ClusterListen, cfg.Join, cfg.BootstrapExpect = harness.FreeAddress(t), nil, 1
			cfg.LogFileBytes, cfg.BallastBytes = 4<<20, 1<<20
			startNode(t, cfg)
		})
	}

	for _, line := range files["refused"] {
		key, _, _ := strings.Cut(line, " = ")
		if _, err := loadKeys(t, []string{line}); !strings.Contains(fmt.Sprint(err), key) || strings.Contains(fmt.Sprint(err), "unknown key") {
			t.Errorf("%s is not refused by its name: %v", key, err)
		}
	}
}

// readTable returns the first word and the rest of each line that is no comment.
func readTable(t *testing.T, path string) (rows [][2]string) {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}

	for line := range strings.Lines(string(text)) {
		if first, rest, _ := strings.Cut(strings.TrimSpace(line), " "); first != "#" && first != "" {
			rows = append(rows, [2]string{first, rest})
		}
	}
	return rows
}

// distributeKeys returns the lines of each file, as testdata/every-key.txt describes.
func distributeKeys(t *testing.T) map[string][]string {
	examples := map[string]string{}
	for _, row := range settings.NewReader(new(settings.Default())).Rows {
		for key := range strings.FieldsSeq(row.Key + " " + row.Aliases) {
			key = placeholderPattern.ReplaceAllString(key, "1")
			examples[key] = cmp.Or(examples[key], row.Example)
		}
	}

	keys := map[string]bool{}
	for _, row := range readTable(t, "config/testdata/rabbitmq-keys.txt") {
		keys[strings.ReplaceAll(row[1], "*", "1")] = true
	}

	files := map[string][]string{}
	for _, rule := range append(readTable(t, "testdata/every-key.txt"), [2]string{"ab", ".*"}) {
		pattern, value, _ := strings.Cut(rule[1], " = ")
		matcher := regexp.MustCompile("^(" + pattern + ")$")
		names := []string{rule[0]}
		if rule[0] == "ab" {
			names = []string{"a", "b"}
		}

		for _, key := range slices.Sorted(maps.Keys(keys)) {
			if !matcher.MatchString(key) {
				continue
			}
			delete(keys, key)
			for _, name := range names {
				files[name] = append(files[name], key+" = "+cmp.Or(value, examples[key], "2"))
			}
		}
	}
	return files
}

// loadKeys loads a file with these lines, and provides the files and the ports that they name.
func loadKeys(t *testing.T, lines []string) (settings.Config, error) {
	dir := t.TempDir()
	server := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(server.Close)

	portOf := func(address string) string { _, port, _ := net.SplitHostPort(address); return port }
	text := strings.NewReplacer("DIR", dir, "SERVER", portOf(server.Listener.Addr().String())).Replace(strings.Join(lines, "\n"))
	text = regexp.MustCompile(`\bPORT\b`).ReplaceAllStringFunc(text, func(string) string { return portOf(harness.FreeAddress(t)) })

	authority, err := certificate.NewAuthority("test")
	if err != nil {
		t.Fatal(err)
	}
	path, pair := filepath.Join(dir, "node.conf"), certificate.Pair{CertFile: filepath.Join(dir, "server.pem"), KeyFile: filepath.Join(dir, "server.key")}
	if err := errors.Join(
		authority.Issue("node", []string{"127.0.0.1"}, pair),
		os.WriteFile(filepath.Join(dir, "definitions.json"), []byte(`{"vhosts":[{"name":"main"}]}`), 0o600),
		os.WriteFile(path, []byte(text), 0o600),
	); err != nil {
		t.Fatal(err)
	}

	flags := pflag.NewFlagSet("server", pflag.ContinueOnError)
	config.AddFlags(flags)
	if err := flags.Parse([]string{"--config", path, "--data-dir", filepath.Join(dir, "data")}); err != nil {
		t.Fatal(err)
	}
	return config.Load(flags, func(string) string { return "" })
}
