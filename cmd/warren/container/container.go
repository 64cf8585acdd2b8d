// Package container adapts the commands to a container that was set up for RabbitMQ's image. It chooses the
// data directory among the mounted volumes, and provides `rabbitmq-server`. It does not read a node's
// configuration or the contents of its data files.
package container

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"slices"

	"github.com/spf13/cobra"
)

const (
	// imageFile exists only in the image. deploy/image writes it.
	imageFile = "/usr/share/warren/image"
	// dataVariable passes the chosen directory to the commands.
	dataVariable = "WARREN_DATA_DIR"
	// detachedLog receives the console output of `rabbitmq-server -detached`, if its directory exists.
	detachedLog = "/var/log/rabbitmq/warren.log"
)

func inImage() bool { return exists(imageFile) }

// Client makes the client command c use the cookie file when it runs in the image.
func Client(c *cobra.Command) *cobra.Command {
	c.PreRunE = func(*cobra.Command, []string) error {
		if inImage() {
			_ = currentVolumes().useCookieFile() // few commands need the cookie, and they report that it is missing
		}
		return nil
	}
	return c
}

// ClientDir returns the data directory in which a client command looks for the node, or "" outside the image.
func ClientDir() string {
	if !inImage() {
		return ""
	}
	return currentVolumes().clientDir()
}

// Server makes the server command c choose its data directory when it runs in the image.
func Server(c *cobra.Command) *cobra.Command {
	c.PreRunE = func(c *cobra.Command, _ []string) error { return prepareDataDir(c, false) }
	return c
}

// RabbitMQServer turns the server command into `rabbitmq-server`. That command logs to standard
// output, writes a pid file, takes -detached, and gives up root in the image.
func RabbitMQServer(c *cobra.Command, args []string) *cobra.Command {
	// Scripts often run `rabbitmq-server start`, and RabbitMQ ignores the argument.
	if len(args) > 0 && args[0] == "start" {
		args = args[1:]
	}
	rest := slices.DeleteFunc(append([]string{}, args...), func(a string) bool { return a == "-detached" || a == "--detached" })
	c.Use, c.SilenceUsage, c.SilenceErrors = "rabbitmq-server", true, true
	c.Long += "\n\nrabbitmq-server accepts the flags of \"warren server\". With -detached, it starts\nthe node in the background."
	c.SetArgs(rest)
	c.SetErr(os.Stdout)
	serve := c.RunE
	c.RunE = func(c *cobra.Command, words []string) error {
		chownVolume(c) // first, because the configuration check for -detached needs a writable directory
		if len(rest) < len(args) {
			return detach(rest)
		}
		if err := prepareDataDir(c, true); err != nil {
			return err
		}
		if !isCheckOnly(c) {
			remove, err := writePID(pidFile())
			if err != nil {
				consoleLogger(c).Warn("cannot write the PID file", "err", err)
			}
			defer remove()
		}
		return serve(c, words)
	}
	return c
}

func isCheckOnly(c *cobra.Command) bool {
	check, _ := c.Flags().GetBool("check")
	return check
}

// consoleLogger returns a logger for use before the node's own log is open.
func consoleLogger(c *cobra.Command) *slog.Logger {
	return slog.New(slog.NewTextHandler(c.ErrOrStderr(), nil))
}

// explicitDataDir returns the data directory set by flag or variable, or "".
func explicitDataDir(c *cobra.Command) string {
	if flag := c.Flag("data-dir"); flag.Changed {
		return flag.Value.String()
	}
	return os.Getenv(dataVariable)
}

// prepareDataDir chooses and creates the data directory, unless the operator has named one.
func prepareDataDir(c *cobra.Command, dropRoot bool) error {
	if !inImage() {
		return nil
	}
	reapOrphans()
	v, log := currentVolumes(), consoleLogger(c)
	if err := v.useCookieFile(); err != nil {
		log.Warn("cannot read the Erlang cookie, so it is not used as the cluster secret", "err", err)
	}
	dir := explicitDataDir(c)
	isExplicit := dir != ""
	if !isExplicit {
		var err error
		if dir, err = v.serverDir(); err != nil {
			return err
		}
		if err := os.Setenv(dataVariable, dir); err != nil {
			return err
		}
	}
	if isCheckOnly(c) {
		return nil
	}
	for _, rabbitDir := range v.rabbitMQDataDirs() {
		log.Warn("found a RabbitMQ data directory, which Warren neither reads nor changes: its queues, users and messages are not available. "+
			"To migrate, start the RabbitMQ image on this volume, run `rabbitmqctl export_definitions FILE` there and "+
			"`rabbitmqctl import_definitions FILE` here. To move the messages, see docs/start/from-rabbitmq.md", "dir", rabbitDir)
	}
	if mustTakeOver() {
		if err := v.takeOver(dir, log); err != nil {
			return err
		}
	}
	if isExplicit {
		return nil
	}
	if dropRoot {
		if err := dropPrivileges(dir, v.canChownParent(dir)); err != nil {
			log.Warn("cannot drop privileges; the node runs as root", "reason", err)
		}
	}
	if err := v.createDataDir(dir); err != nil {
		return err
	}
	log.Info("using data directory", "dir", dir)
	if preferredDir := v.newNodeDir(); preferredDir != dir && !v.isDurable(dir) && v.isDurable(preferredDir) {
		log.Warn("the data directory is outside the mounted volume and may be deleted with the container; stop the node and move the directory", "from", dir, "to", preferredDir)
	}
	return nil
}

// detach starts the server in the background. It checks the configuration first, so that the
// caller sees the errors that the check can find.
func detach(args []string) error {
	program, err := os.Executable()
	if err != nil {
		return err
	}
	check := &exec.Cmd{Path: program, Args: slices.Concat([]string{"rabbitmq-server", "--check"}, args), Stderr: os.Stderr}
	if err := check.Run(); err != nil {
		return fmt.Errorf("the node was not started: %w", err)
	}
	node := &exec.Cmd{Path: program, Args: append([]string{"rabbitmq-server"}, args...), SysProcAttr: newSessionAttr()}
	if log, err := openLog(detachedLog); err == nil {
		defer log.Close()
		node.Stdout, node.Stderr = log, log
	} else {
		fmt.Fprintf(os.Stderr, "warren: the node's console output is discarded: %v\n", err)
	}
	return node.Start()
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// isForbidden reports whether a path cannot be looked up for lack of permission.
func isForbidden(path string) bool {
	_, err := os.Stat(path)
	return errors.Is(err, os.ErrPermission)
}
