package server

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestReloadChecksTheFileOfTheRunningNode(t *testing.T) {
	for _, c := range []struct{ own, running, want string }{
		{"--config unit.conf --check", "warren server --config drop-in.conf", "drop-in.conf"},
		{"--config unit.conf --check", "sh wrapper --config other.conf", "unit.conf"},
		{"--config unit.conf", "warren server --config drop-in.conf", "unit.conf"},
	} {
		process, own := t.TempDir(), Command().Flags()
		commandLine := strings.ReplaceAll(c.running+" ", " ", "\x00")
		err := errors.Join(own.Parse(strings.Fields(c.own)), os.WriteFile(filepath.Join(process, "cmdline"), []byte(commandLine), 0o600))
		if err != nil {
			t.Fatal(err)
		}
		got := configFlags(own, filepath.Dir(process), filepath.Base(process)).Lookup("config").Value.String()
		if got != c.want {
			t.Errorf("%q beside %q reads %s, want %s", c.own, c.running, got, c.want)
		}
	}
}
