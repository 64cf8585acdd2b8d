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
	h := &fakeHost{t, t.TempDir()}
	for _, dir := range []string{"bin", "run/systemd/system", "etc/warren/conf.d", "var/lib/warren", "var/log"} {
		if err := os.MkdirAll(filepath.Join(h.root, dir), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	h.writeFile("etc/warren/warren.conf", "")
	h.writeFile("etc/warren/conf.d/own.conf", "")
	h.writeFile("var/lib/warren/node.json", "")
	for _, name := range []string{"getent", "useradd", "userdel", "install", "chgrp"} {
		h.writeFile("bin/"+name, "#!/bin/sh\n")
	}
	h.writeFile("bin/systemctl", "#!/bin/sh\necho \"$*\" >>"+h.root+"/asked\ncase \"$*\" in *is-enabled*) test ! -e "+h.root+"/disabled ;; show*) cat "+h.root+"/state ;; esac\n")
	return h
}

func (h *fakeHost) writeFile(path, text string) {
	h.t.Helper()
	if err := os.WriteFile(filepath.Join(h.root, path), []byte(text), 0o755); err != nil {
		h.t.Fatal(err)
	}
}

func (h *fakeHost) exists(path string) bool {
	_, err := os.Stat(filepath.Join(h.root, path))
	return err == nil
}

// runScript runs a package script on the host and returns the recorded systemctl calls.
func (h *fakeHost) runScript(script string, args ...string) (calls string) {
	h.t.Helper()
	text, err := os.ReadFile(filepath.Join("package/scripts", script))
	if err != nil {
		h.t.Fatal(err)
	}
	rerooted := strings.NewReplacer("/etc/", h.root+"/etc/", "/var/l", h.root+"/var/l", "/run/", h.root+"/run/").Replace(string(text))
	c := exec.Command("/bin/sh", append([]string{"-c", rerooted, script}, args...)...)
	c.Env = append(os.Environ(), "PATH="+h.root+"/bin:"+os.Getenv("PATH"))
	if out, err := c.CombinedOutput(); err != nil {
		h.t.Errorf("%s %q: %v: %s", script, args, err, out)
	}
	b, _ := os.ReadFile(filepath.Join(h.root, "asked"))
	os.Remove(filepath.Join(h.root, "asked"))
	return string(b)
}

func TestUpgradeKeepsServiceDisabled(t *testing.T) {
	for _, c := range []struct {
		preinstArgs, postinstArgs   []string // the arguments that dpkg and rpm pass to the scripts
		disabledMarker, activeState string
		wantEnable, wantStart       bool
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
		h := newFakeHost(t)
		h.writeFile("state", "ActiveState="+c.activeState+"\n")
		if c.disabledMarker != "" {
			h.writeFile(c.disabledMarker, "")
		}
		h.runScript("before-install", c.preinstArgs...)
		calls := h.runScript("after-install", c.postinstArgs...)
		if strings.Contains(calls, "\nstart --no-block warren.service") != c.wantStart || strings.Contains(calls, "\nenable ") != c.wantEnable {
			t.Errorf("%q of a service that is %s and %s: systemctl calls:\n%s", c.preinstArgs, c.disabledMarker, c.activeState, calls)
		}
		if h.exists("run/warren.disabled") {
			t.Error("run/warren.disabled was not removed")
		}
	}
}

func TestInstallWithDeletedConfigFile(t *testing.T) {
	h := newFakeHost(t)
	if err := os.Remove(filepath.Join(h.root, "etc/warren/warren.conf")); err != nil { // dpkg does not restore a deleted configuration file
		t.Fatal(err)
	}
	h.runScript("after-install", "configure", "0.1")
}

func TestOnlyPurgeRemovesConfig(t *testing.T) {
	h := newFakeHost(t)
	for _, action := range []string{"remove", "upgrade", "1", "0", "purge"} { // rpm passes 0 when the package is removed
		h.runScript("after-remove", action)
		if h.exists("etc/warren/conf.d/own.conf") == (action == "purge") || !h.exists("var/lib/warren/node.json") {
			t.Errorf("after %s config exists = %v, data exists = %v", action, h.exists("etc/warren/conf.d/own.conf"), h.exists("var/lib/warren/node.json"))
		}
	}
}
