package config

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"warren/node/logging"
)

// finalizeLog completes the settings of the log that depend on each other.
func (r *configReader) finalizeLog() {
	c := r.cfg
	r.resolveLogFile()
	if c.NoConsoleLog && c.LogFile == "" && (r.isOn("log.syslog") || r.isOn("log.journald")) {
		c.NoConsoleLog = false // otherwise there would be no log at all
	}
	// If no console level is set, a category may be more verbose than the default level.
	levels := append(slices.Collect(maps.Values(c.Log.Categories)), slog.LevelInfo)
	if lowest := slices.Min(levels); lowest < slog.LevelInfo && c.LogLevel == slog.LevelInfo && r.values["log.console.level"] == "" {
		if _, isSet := c.Log.Categories[logging.Default]; !isSet {
			c.Log.Categories[logging.Default] = slog.LevelInfo
		}
		c.LogLevel = lowest
	}
}

// resolveLogFile places the log file in the directory named by log.dir or RABBITMQ_LOG_BASE. WARREN_LOG_DIR,
// which the image sets, applies only to a bare file name and does not enable a log file.
func (r *configReader) resolveLogFile() {
	c := r.cfg
	dir := cmp.Or(r.values["log.dir"], r.getenv("RABBITMQ_LOG_BASE"))
	if dir == "" && c.LogFile == filepath.Base(c.LogFile) {
		dir = r.getenv("WARREN_LOG_DIR")
	}
	consoleOnly := r.values["log.file"] != "" || r.getenv("RABBITMQ_LOGS") == "-" || r.isOn("log.console") && !r.hasKeyWithPrefix("log.file.")
	if dir == "" || filepath.IsAbs(c.LogFile) || c.LogFile == "" && consoleOnly {
		return
	}
	probe, err := os.CreateTemp(dir, ".probe")
	if err != nil {
		c.Advice = append(c.Advice, fmt.Sprintf("no log file is written: %s is not a writable directory", dir))
		return
	}
	_, _ = probe.Close(), os.Remove(probe.Name()) // errors are harmless: the file is empty
	c.LogFile = filepath.Join(dir, cmp.Or(c.LogFile, c.Name+".log"))
}
