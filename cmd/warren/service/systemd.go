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

// systemd runs a node as the packages have it: the same unit, user and folders.
type systemd struct {
	root    string // "" but in tests: the folder that stands for /
	program string
	args    []string // of the program
}

func (s *systemd) unit() string { return filepath.Join(s.root, "/etc/systemd/system", unitName) }

// checkNotPackaged is an error if the service is that of a package, which looks after it.
func (s *systemd) checkNotPackaged() error {
	for _, folder := range []string{"/usr/lib/systemd/system", "/lib/systemd/system"} {
		if _, err := os.Stat(filepath.Join(s.root, folder, unitName)); err == nil {
			return errors.New("the warren service was installed by a package: use apt or dnf to upgrade or remove it")
		}
	}
	return nil
}

// Install makes the user and the folders that are missing, and then the service.
func (s *systemd) Install() error {
	if err := s.checkNotPackaged(); err != nil {
		return err
	}
	if _, err := os.Stat(s.unit()); err == nil {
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
	data, configuration := filepath.Join(s.root, s.argument("--data-dir")), filepath.Join(s.root, s.argument("--config"))
	if err := os.MkdirAll(data, 0o750); err != nil {
		return err
	}
	if err := os.Chown(data, uid, gid); err != nil {
		return err
	}
	if err := os.Chown(configuration, -1, gid); err != nil { // it may have passwords
		return err
	}
	if err := os.WriteFile(s.unit(), []byte(text), 0o644); err != nil {
		return err
	}
	return errors.Join(systemctl("daemon-reload"), systemctl("enable", unitName))
}

func (s *systemd) argument(name string) string { return s.args[slices.Index(s.args, name)+1] }

// Uninstall ends the node and its service.
func (s *systemd) Uninstall() error {
	if err := s.checkNotPackaged(); err != nil {
		return err
	}
	if _, err := os.Stat(s.unit()); errors.Is(err, fs.ErrNotExist) {
		return host.ErrNotInstalled
	}
	if err := systemctl("disable", "--now", unitName); err != nil {
		return err
	}
	if err := os.Remove(s.unit()); err != nil {
		return err
	}
	return systemctl("daemon-reload")
}

// Start begins to start the node, which may have to wait for others of its cluster.
func (s *systemd) Start() error { return systemctl("start", "--no-block", unitName) }

// Stop waits until the node has ended.
func (s *systemd) Stop() error { return systemctl("stop", unitName) }

// Restart is Stop and Start.
func (s *systemd) Restart() error { return systemctl("restart", "--no-block", unitName) }

// Status asks systemd.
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

// ensureUser is the user warren, who is made if there is none.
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

// hiddenDirs are folders that the unit keeps from the node (ProtectHome, PrivateTmp).
var hiddenDirs = []string{"/home/", "/root/", "/run/user/", "/tmp/", "/var/tmp/"}

// unitText is the unit of the packages with another command line, and with another folder for
// the data if that is elsewhere.
func unitText(program string, args []string) (string, error) {
	words := []string{quoteUnitWord(program)}
	for _, a := range append([]string{program}, args...) {
		if slices.ContainsFunc(hiddenDirs, func(folder string) bool { return strings.HasPrefix(a, folder) }) {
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
		case strings.HasPrefix(line, "StateDirectory=") && data != "/var/lib/warren":
			lines[i] = "ReadWritePaths=" + quoteUnitWord(data)
		}
	}
	return strings.Join(lines, "\n"), nil
}

// quoteUnitWord is a word as systemd reads it again.
func quoteUnitWord(word string) string {
	word = strings.NewReplacer(`\`, `\\`, `"`, `\"`, "%", "%%", "$", "$$").Replace(word)
	if strings.ContainsAny(word, " \t'\"\\;") {
		return `"` + word + `"`
	}
	return word
}
