//go:build !windows

package service

import "os"

// makePrivateDir creates the parent of the data directory. The data directory has its own permissions.
func makePrivateDir(folder string) error { return os.MkdirAll(folder, 0o755) }
