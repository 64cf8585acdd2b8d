// Package service implements `warren service`, which runs a node under the system's service manager: systemd
// on Linux (with the same unit as the packages), launchd on macOS, and the service manager on Windows.
package service

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"

	host "github.com/kardianos/service"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warren/cmd/warren/config"
	"warren/deploy"
	"warren/management/client"
)

const serviceHelp = `Run a node as a system service: with systemd on Linux, launchd on macOS, or the
service manager on Windows. The service starts at boot and restarts after a crash.

All subcommands except "status" require root, or an administrator on Windows.`

const serviceExamples = `  sudo warren service install
  sudo warren service start
  warren service status`

const installHelp = `Install the service without starting it. This command accepts the flags of
"warren server" and stores them in the service definition. Put settings that you
may change later in the configuration file instead.

The defaults of --config and --data-dir depend on the system:

  Linux    /etc/warren/warren.conf            /var/lib/warren
  macOS    /usr/local/etc/warren/warren.conf  /usr/local/var/lib/warren
  Windows  %ProgramData%\Warren\warren.conf   %ProgramData%\Warren\data`

// manager controls the service on this system.
type manager interface {
	Install() error
	Uninstall() error
	Start() error
	Stop() error
	Restart() error
	Status() (host.Status, error)
}

// Command is `warren service`.
func Command() *cobra.Command {
	c := &cobra.Command{Use: "service", Short: "Install and control a node as a system service", Long: serviceHelp, Example: serviceExamples}
	c.AddCommand(installCommand())
	for _, a := range []struct {
		name, short, resultText string
		do                      func(manager) error
	}{
		{"start", "Start the service", "started", manager.Start},
		{"stop", "Stop the service", "stopped", manager.Stop},
		{"restart", "Restart the service", "restarted", manager.Restart},
		{"remove", "Stop and remove the service; keep its data and configuration", "removed. Its data and configuration were kept", manager.Uninstall},
		{"status", "Show the service's status (exit code 0: running, 3: stopped, 4: not installed)", "running", checkRunning},
	} {
		c.AddCommand(&cobra.Command{Use: a.name, Short: a.short, Args: cobra.NoArgs, RunE: func(c *cobra.Command, _ []string) error {
			if a.name != "status" {
				if err := requireRoot(); err != nil {
					return err
				}
			}
			m, err := newManager(nil)
			if err == nil {
				err = a.do(m)
			}
			if err != nil {
				return withAdminHint(err)
			}
			_, err = fmt.Fprintln(c.OutOrStdout(), "The warren service is "+a.resultText+".")
			return err
		}})
	}
	return c
}

func installCommand() *cobra.Command {
	c := &cobra.Command{
		Use: "install", Short: "Install the service", Long: installHelp, Args: cobra.NoArgs,
		Example: "  sudo warren service install --secret-file /etc/warren/secret --join a:25672",
		RunE: func(c *cobra.Command, _ []string) error {
			if err := requireRoot(); err != nil {
				return err
			}
			args, err := serverArgs(c.Flags())
			if err != nil {
				return withAdminHint(err)
			}
			m, err := newManager(args)
			if err == nil {
				err = m.Install()
			}
			if err != nil {
				return withAdminHint(err)
			}
			_, err = fmt.Fprintf(c.OutOrStdout(), "The warren service is installed. Start it with: warren service start\nConfiguration file:  %s\nData directory:      %s\n",
				c.Flag("config").Value, c.Flag("data-dir").Value)
			return err
		},
	}
	config.AddFlags(c.Flags())
	c.Flag("data-dir").DefValue = "" // installHelp lists the defaults
	c.Flag("check").Hidden = true
	return c
}

// serverArgs returns the node's arguments: the flags of install, with absolute paths.
func serverArgs(flags *pflag.FlagSet) ([]string, error) {
	if flags.Changed("check") {
		return nil, errors.New("install does not support --check: run warren server --check with the same flags")
	}
	defaults := defaultPaths()
	for name, path := range map[string]string{"config": defaults.config, "data-dir": defaults.data, "secret-file": "", "tls-cert": "", "tls-key": "", "tls-ca": ""} {
		if flags.Changed(name) {
			var err error
			if path, err = filepath.Abs(flags.Lookup(name).Value.String()); err != nil {
				return nil, err
			}
		}
		if path == "" {
			continue
		}
		if err := flags.Set(name, path); err != nil {
			return nil, err
		}
	}
	if path := flags.Lookup("config").Value.String(); path == defaults.config {
		if err := writeConfiguration(path, defaults.log); err != nil {
			return nil, err
		}
	}
	if _, err := config.Load(flags, os.Getenv); err != nil {
		return nil, err
	}
	args := []string{"server"}
	flags.Visit(func(f *pflag.Flag) { args = append(args, "--"+f.Name, f.Value.String()) })
	return args, nil
}

// writeConfiguration writes an initial configuration file if none exists.
func writeConfiguration(path, log string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o640)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	text := deploy.Configuration
	if log != "" {
		text += "\nlog.file = " + log + "\n"
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

type servicePaths struct{ config, data, log string } // log is "" if the system collects the log

func defaultPaths() servicePaths {
	switch runtime.GOOS {
	case "windows":
		folder := filepath.Join(os.Getenv("ProgramData"), "Warren")
		return servicePaths{filepath.Join(folder, "warren.conf"), filepath.Join(folder, "data"), filepath.Join(folder, "warren.log")}
	case "darwin":
		return servicePaths{"/usr/local/etc/warren/warren.conf", "/usr/local/var/lib/warren", ""}
	}
	return servicePaths{"/etc/warren/warren.conf", "/var/lib/warren", ""}
}

// DataDir returns the default data directory of the system service.
func DataDir() string { return defaultPaths().data }

// checkRunning returns an error unless the node is running. The exit codes are those of systemctl status.
func checkRunning(m manager) error {
	switch status, err := m.Status(); {
	case status == host.StatusRunning:
		return nil
	case errors.Is(err, host.ErrNotInstalled):
		return &client.Error{Exit: 4, Text: "The warren service is not installed."}
	case err != nil:
		return err
	}
	return &client.Error{Exit: 3, Text: "The warren service is stopped."}
}

func requireRoot() error {
	if os.Geteuid() > 0 { // -1 on Windows; see withAdminHint
		return errors.New("this command requires root: run it with sudo")
	}
	return nil
}

// withAdminHint adds advice to a permission error on Windows.
func withAdminHint(err error) error {
	if runtime.GOOS == "windows" && errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("%w: run this command as an administrator", err)
	}
	return err
}
