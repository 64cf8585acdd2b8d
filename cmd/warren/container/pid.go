package container

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// pidFile returns the path of the file that scripts pass to `rabbitmqctl wait`, or "" if there is none.
// RabbitMQ's default path is used only in the image, and only if no volume holds RabbitMQ's own data.
func pidFile() string {
	if envPath := os.Getenv("RABBITMQ_PID_FILE"); envPath != "" || !inImage() {
		return envPath
	}
	if len(currentVolumes().rabbitMQDataDirs()) > 0 {
		return ""
	}
	name := cmp.Or(os.Getenv("RABBITMQ_NODENAME"), "rabbit")
	if !strings.Contains(name, "@") {
		host, _ := os.Hostname() // the error is ignored: without a host name, RabbitMQ has no default either
		if os.Getenv("RABBITMQ_USE_LONGNAME") != "true" {
			host, _, _ = strings.Cut(host, ".")
		}
		name += "@" + host
	}
	base := cmp.Or(os.Getenv("RABBITMQ_MNESIA_BASE"), mnesiaDir)
	return cmp.Or(os.Getenv("RABBITMQ_MNESIA_DIR"), filepath.Join(base, name)) + ".pid"
}

// writePID writes the process ID and returns a function that removes the file. It does nothing if path is
// empty. The file stays locked, so that a second server neither replaces nor removes it.
func writePID(path string) (remove func(), err error) {
	remove = func() {}
	if path == "" {
		return remove, nil
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return remove, err
	}
	release, held := lock(path)
	release()
	if held {
		return remove, fmt.Errorf("%s is locked by a running node", path)
	}
	if err := replaceFile(path, strconv.Itoa(os.Getpid())); err != nil {
		return remove, err
	}
	release, _ = lock(path) // if locking fails, scripts can still read the file
	return func() {
		_ = os.Remove(path) // if this fails, the next start replaces the file
		release()
	}, nil
}

// replaceFile writes a small file atomically. It does not follow a symbolic link at path, since root may be
// writing to another user's directory.
func replaceFile(path, text string) error {
	f, err := os.CreateTemp(filepath.Dir(path), ".warren-*")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = f.WriteString(text)
	if err := cmp.Or(err, f.Chmod(0o644), f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}
