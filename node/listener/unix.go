package listener

import (
	"errors"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// UnixPath returns the path in the address of a Unix socket. RabbitMQ writes that as unix:PATH:0.
func UnixPath(address string) (path string, isUnix bool) {
	path, isUnix = strings.CutPrefix(address, "unix:")
	return strings.TrimSuffix(path, ":0"), isUnix
}

// listenUnix replaces a socket that a killed node has left behind, but no other file, and no socket that is in use.
func listenUnix(path string) (net.Listener, error) {
	if info, err := os.Lstat(path); err == nil && info.Mode().Type() == fs.ModeSocket {
		probe, err := net.Dial("unix", path)
		if err == nil {
			probe.Close()
		}
		if errors.Is(err, syscall.ECONNREFUSED) {
			_ = os.Remove(path) // if that fails, so does Listen
		}
	}
	return net.Listen("unix", path)
}

// checkUnixPath returns an error if the directory of a socket is missing.
func checkUnixPath(path string) error {
	_, err := os.Stat(filepath.Dir(path))
	return err
}
