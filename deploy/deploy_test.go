package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// fakeHost is a root directory for running the package scripts. Its programs are stubs, and systemctl records
// its arguments.
type fakeHost struct {
	t    *testing.T
	root string
}

func newFakeHost(t *testing.T) *fakeHost {
	if os.PathSeparator != '/' {
		t.Skip("needs a shell")
	}
	m := &fakeHost{t, t.TempDir()}
	for _, folder := range []string{"bin", "run/systemd/system", "etc/warren/conf.d", "var/lib/warren", "var/log"} {
		if err := os.MkdirAll(filepath.Join(m.root, folder), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	m.write("etc/warren/warren.conf", "")
	m.write("etc/warren/conf.d/own.conf", "")
	m.write("var/lib/warren/node.json", "")
	for _, name := range []string{"getent", "useradd", "userdel", "install", "chgrp"} {
		m.write("bin/"+name, "#!/bin/sh\n")
	}
	m.write("bin/systemctl", "#!/bin/sh\necho \"$*\" >>"+m.root+"/asked\ncase \"$*\" in *is-enabled*) test ! -e "+m.root+"/disabled ;; show*) cat "+m.root+"/state ;; esac\n")
	return m
}

func (m *fakeHost) write(path, text string) {
	m.t.Helper()
	if err := os.WriteFile(filepath.Join(m.root, path), []byte(text), 0o755); err != nil {
		m.t.Fatal(err)
	}
}

func (m *fakeHost) exists(path string) bool {
	_, err := os.Stat(filepath.Join(m.root, path))
	return err == nil
}

// run runs a package script on the host and returns the recorded systemctl calls.
func (m *fakeHost) run(script string, args ...string) (calls string) {
	m.t.Helper()
	text, err := os.ReadFile(filepath.Join("package/scripts", script))
	if err != nil {
		m.t.Fatal(err)
	}
	rerooted := strings.NewReplacer("/etc/", m.root+"/etc/", "/var/l", m.root+"/var/l", "/run/", m.root+"/run/").Replace(string(text))
	c := exec.Command("/bin/sh", append([]string{"-c", rerooted, script}, args...)...)
	c.Env = append(os.Environ(), "PATH="+m.root+"/bin:"+os.Getenv("PATH"))
	if out, err := c.CombinedOutput(); err != nil {
		m.t.Errorf("%s %q: %v: %s", script, args, err, out)
	}
	b, _ := os.ReadFile(filepath.Join(m.root, "asked"))
	os.Remove(filepath.Join(m.root, "asked"))
	return string(b)
}

func TestUpgradeKeepsServiceDisabled(t *testing.T) {
	for _, c := range []struct {
		before, after   []string // the arguments that dpkg and rpm pass to the scripts
		disabled, state string
		enables, starts bool
	}{
		{[]string{"install"}, []string{"configure", ""}, "disabled", "inactive", true, true},
		{[]string{"install", "0.1"}, []string{"configure", "0.1"}, "disabled", "inactive", true, true}, // reinstalled after removal
		{[]string{"upgrade", "0.1"}, []string{"configure", "0.1"}, "", "active", true, true},
		{[]string{"upgrade", "0.1"}, []string{"configure", "0.1"}, "disabled", "inactive", false, false},
		{[]string{"upgrade", "0.1"}, []string{"configure", "0.1"}, "disabled", "activating", false, true}, // started manually
		{[]string{"1"}, []string{"1"}, "disabled", "inactive", true, true},
		{[]string{"2"}, []string{"2"}, "", "active", true, true},
		{[]string{"2"}, []string{"2"}, "disabled", "failed", false, false},
	} {
		m := newFakeHost(t)
		m.write("state", "ActiveState="+c.state+"\n")
		if c.disabled != "" {
			m.write(c.disabled, "")
		}
		m.run("before-install", c.before...)
		calls := m.run("after-install", c.after...)
		if strings.Contains(calls, "\nstart --no-block warren.service") != c.starts || strings.Contains(calls, "\nenable ") != c.enables {
			t.Errorf("%q of a service that is %s and %s: systemctl calls:\n%s", c.before, c.disabled, c.state, calls)
		}
		if m.exists("run/warren.disabled") {
			t.Error("run/warren.disabled was not removed")
		}
	}
}

func TestInstallWithDeletedConfigFile(t *testing.T) {
	m := newFakeHost(t)
	if err := os.Remove(filepath.Join(m.root, "etc/warren/warren.conf")); err != nil { // dpkg does not bring it back
		t.Fatal(err)
	}
	m.run("after-install", "configure", "0.1")
}

func TestOnlyPurgeRemovesConfig(t *testing.T) {
	m := newFakeHost(t)
	for _, action := range []string{"remove", "upgrade", "1", "0", "purge"} { // 0 is the removal of an rpm
		m.run("after-remove", action)
		if m.exists("etc/warren/conf.d/own.conf") == (action == "purge") || !m.exists("var/lib/warren/node.json") {
			t.Errorf("after %s config exists = %v, data exists = %v", action, m.exists("etc/warren/conf.d/own.conf"), m.exists("var/lib/warren/node.json"))
		}
	}
}
