package server

import (
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/pflag"

	"warren/cmd/warren/config"
)

// configFlags returns the flags from which to load the configuration. A check that systemd runs for a reload uses
// those of the running node, because a drop-in may have replaced ExecStart alone. mainPID is empty otherwise.
func configFlags(own *pflag.FlagSet, procDir, mainPID string) *pflag.FlagSet {
	isCheck, _ := own.GetBool("check")
	if !isCheck || mainPID == "" {
		return own
	}
	commandLine, err := os.ReadFile(filepath.Join(procDir, mainPID, "cmdline"))
	words := strings.Split(strings.TrimSuffix(string(commandLine), "\x00"), "\x00")
	if err != nil || len(words) < 2 || words[1] != "server" {
		return own
	}
	running := pflag.NewFlagSet("server", pflag.ContinueOnError)
	running.SetOutput(io.Discard)
	config.AddFlags(running)
	if running.Parse(append(words[2:], "--check")) != nil {
		return own
	}
	return running
}
