package container

import (
	"errors"
	"os"
	"os/exec"
	"path"
	"strings"

	"github.com/spf13/cobra"
)

// ownVolumeProgram is cmd/own-volume in the image.
const ownVolumeProgram = "/usr/libexec/warren/own-volume"

// chownVolume runs own-volume if the node cannot write to the data directory that it will choose. If that
// does not help, startup fails later with the cause and the remedy.
func chownVolume(c *cobra.Command) {
	if !inImage() || isCheckOnly(c) || explicitDataDir(c) != "" {
		return
	}
	dir, err := currentVolumes().serverDir()
	if err != nil {
		return
	}
	if !exists(dir) {
		dir = path.Dir(dir)
	}
	if !errors.Is(checkWritable(dir), os.ErrPermission) {
		return
	}
	var changedDirs, refusals strings.Builder
	if err := (&exec.Cmd{Path: ownVolumeProgram, Env: []string{}, Stdout: &changedDirs, Stderr: &refusals}).Run(); err != nil && refusals.Len() == 0 {
		refusals.WriteString(err.Error())
	}
	for mountDir := range strings.FieldsSeq(changedDirs.String()) {
		consoleLogger(c).Info("changed the owner of an empty mounted directory from root to the node's user", "dir", mountDir, "user", os.Getuid())
	}
	for reason := range strings.Lines(refusals.String()) {
		consoleLogger(c).Warn("cannot change the owner of a mounted directory", "reason", strings.TrimSpace(reason))
	}
}
