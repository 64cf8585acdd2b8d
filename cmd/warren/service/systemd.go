package service

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	host "github.com/kardianos/service"

	"warren/deploy"
)

const unitName = "warren.service"

// systemd manages a service with the same unit, user and directories as the packages.
type systemd struct {
	root    string // replaces / in tests; otherwise empty
	program string
	args    []string // the program's arguments
}

func (s *systemd) unitPath() string { return filepath.Join(s.root, "/etc/systemd/system", unitName) }

// checkNotPackaged returns an error if a package installed the service.
func (s *systemd) checkNotPackaged() error {
	for _, dir := range []string{"/usr/lib/systemd/system", "/lib/systemd/system"} {
		if _, err := os.Stat(filepath.Join(s.root, dir, unitName)); err == nil {
			return errors.New("the warren service was installed by a package: use apt or dnf to upgrade or remove it")
		}
	}
	return nil
}

// Install creates the user and the directories if they are missing, and enables the unit.
func (s *systemd) Install() error {
	if err := s.checkNotPackaged(); err != nil {
		return err
	}
	if _, err := os.Stat(s.unitPath()); err == nil {
		return errors.New("the warren service is already installed: run `warren service remove` first, which keeps the data")
	}
	text, err := unitText(s.program, s.args)
	if err != nil {
		return err
	}
	uid, gid, err := ensureUser()
	if err != nil {
		return err
	}
	data, configuration := filepath.Join(s.root, s.flagValue("--data-dir")), filepath.Join(s.root, s.flagValue("--config"))
	if err := os.MkdirAll(data, 0o750); err != nil {
		return err
	}
	if err := os.Chown(data, uid, gid); err != nil {
		return err
	}
	if err := os.Chown(configuration, -1, gid); err != nil { // the file may contain passwords, so it is readable only through the group
		return err
	}
	if err := os.WriteFile(s.unitPath(), []byte(text), 0o644); err != nil {
		return err
	}
	return errors.Join(systemctl("daemon-reload"), systemctl("enable", unitName))
}

func (s *systemd) flagValue(name string) string { return s.args[slices.Index(s.args, name)+1] }

// Uninstall stops the node and removes the unit.
func (s *systemd) Uninstall() error {
	if err := s.checkNotPackaged(); err != nil {
		return err
	}
	if _, err := os.Stat(s.unitPath()); errors.Is(err, fs.ErrNotExist) {
		return host.ErrNotInstalled
	}
	if err := systemctl("disable", "--now", unitName); err != nil {
		return err
	}
	if err := os.Remove(s.unitPath()); err != nil {
		return err
	}
	return systemctl("daemon-reload")
}

// Start starts the node without blocking, because it may have to wait for its peers.
func (s *systemd) Start() error { return systemctl("start", "--no-block", unitName) }

// Stop stops the node and waits for it to exit.
func (s *systemd) Stop() error { return systemctl("stop", unitName) }

// Restart restarts the node without blocking.
func (s *systemd) Restart() error { return systemctl("restart", "--no-block", unitName) }

// Status returns the unit's state.
func (s *systemd) Status() (host.Status, error) {
	out, err := exec.Command("systemctl", "show", "--property=LoadState,ActiveState", unitName).Output()
	switch {
	case err != nil:
		return host.StatusUnknown, fmt.Errorf("systemctl show: %w", err)
	case bytes.Contains(out, []byte("LoadState=not-found")):
		return host.StatusUnknown, host.ErrNotInstalled
	case bytes.Contains(out, []byte("ActiveState=active")), bytes.Contains(out, []byte("ActiveState=activating")), bytes.Contains(out, []byte("ActiveState=reloading")):
		return host.StatusRunning, nil
	}
	return host.StatusStopped, nil
}

func systemctl(args ...string) error {
	if out, err := exec.Command("systemctl", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("systemctl %s: %w: %s", args[0], err, bytes.TrimSpace(out))
	}
	return nil
}

// ensureUser returns the IDs of the user warren, creating the user if needed.
func ensureUser() (uid, gid int, err error) {
	entry, err := exec.Command("getent", "passwd", "warren").Output()
	if err != nil {
		useradd := exec.Command("useradd", "--system", "--user-group", "--home-dir", "/var/lib/warren", "--no-create-home", "--shell", "/usr/sbin/nologin", "warren")
		if out, err := useradd.CombinedOutput(); err != nil {
			return 0, 0, fmt.Errorf("create the user warren: %w: %s", err, bytes.TrimSpace(out))
		}
		if entry, err = exec.Command("getent", "passwd", "warren").Output(); err != nil {
			return 0, 0, fmt.Errorf("find the user warren: %w", err)
		}
	}
	fields := strings.Split(string(entry), ":")
	if len(fields) < 4 {
		return 0, 0, fmt.Errorf("find the user warren: getent returned %q", entry)
	}
	uid, errUser := strconv.Atoi(fields[2])
	gid, errGroup := strconv.Atoi(fields[3])
	return uid, gid, errors.Join(errUser, errGroup)
}

// hiddenDirs are inaccessible to the node because of ProtectHome and PrivateTmp.
var hiddenDirs = []string{"/home/", "/root/", "/run/user/", "/tmp/", "/var/tmp/"}

// unitText returns the packaged unit with the given command line and data directory.
func unitText(program string, args []string) (string, error) {
	words := []string{quoteUnitWord(program)}
	for _, a := range append([]string{program}, args...) {
		if slices.ContainsFunc(hiddenDirs, func(dir string) bool { return strings.HasPrefix(a, dir) }) {
			return "", fmt.Errorf("the service cannot access %s, because systemd hides home and temporary directories from it: "+
				"use another location, such as /usr/local/bin for the executable", a)
		}
	}
	for _, a := range args {
		words = append(words, quoteUnitWord(a))
	}
	lines := strings.Split(deploy.Unit, "\n")
	for i, line := range lines {
		data := args[slices.Index(args, "--data-dir")+1]
		switch {
		case strings.HasPrefix(line, "ExecStart="):
			lines[i] = "ExecStart=" + strings.Join(words, " ")
		case strings.HasPrefix(line, "ExecReload=") && strings.HasSuffix(line, " --check"):
			lines[i] = "ExecReload=" + strings.Join(words, " ") + " --check"
		case strings.HasPrefix(line, "StateDirectory=") && data != "/var/lib/warren":
			lines[i] = "ReadWritePaths=" + quoteUnitWord(data)
		}
	}
	return strings.Join(lines, "\n"), nil
}

// quoteUnitWord escapes a word for a systemd unit file.
func quoteUnitWord(word string) string {
	word = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "%", "%%", "$", "$$").Replace(word)
	if strings.ContainsAny(word, " \t'\"\\;") {
		return `"` + word + `"`
	}
	return word
}
