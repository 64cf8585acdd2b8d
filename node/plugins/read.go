package plugins

import (
	"os"

	"warren/internal/textfile"
)

const fileBytesMax = 1 << 20

// ReadFile returns the content of an enabled_plugins file, or os.ErrNotExist.
func ReadFile(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if info.IsDir() { // Docker mounts a missing file as a directory
		return nil, os.ErrNotExist
	}
	return textfile.Read(path, fileBytesMax)
}
