package ctl

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warren/cmd/warren/config/plugins"
	"warren/internal/textfile"
	"warren/management/api"
	"warren/management/client"
)

const pluginsUsage = `Usage: rabbitmq-plugins list [-E | -e] [-m | -v] [--formatter json] [<pattern>]
       rabbitmq-plugins enable | disable | set [--offline | --online] [--all] <plugin> ...
       rabbitmq-plugins is_enabled <plugin> ...
       rabbitmq-plugins directories`

const pluginsHelp = pluginsUsage + `

Warren cannot load plugins, but has the features of many RabbitMQ plugins built in.
This command reads and writes the enabled_plugins file, and needs no running node.
Most built-in plugins keep running even if they are disabled.

  -E         List only explicitly enabled plugins
  -e         List explicitly and implicitly enabled plugins
  -m         Print only the plugin names
  -v         Print details of each plugin
  --offline  Warn instead of failing if a plugin is not built in`

// Plugins is `rabbitmq-plugins`. It reads and writes the file enabled_plugins, and needs no running node.
func Plugins(name string) *cobra.Command {
	return &cobra.Command{
		Use: name, Short: "List and enable the plugins that are built in", DisableFlagParsing: true, SilenceUsage: true, SilenceErrors: true,
		RunE: func(c *cobra.Command, args []string) error {
			flags := generalFlags()
			for name, letter := range map[string]string{"minimal": "m", "enabled": "E", "implicitly-enabled": "e", "verbose": "v", "offline": "", "online": "", "all": ""} {
				flags.BoolP(name, letter, false, "")
			}
			flags.String("enabled-plugins-file", os.Getenv(plugins.FileVariable), "")
			flags.ParseErrorsAllowlist.UnknownFlags = true // such as --plugins-dir
			if err := flags.Parse(args); err != nil {
				return client.Fail(api.ExitUsage, "%v", err)
			}
			return (&pluginTool{flags: flags, out: c.OutOrStdout(), stderr: c.ErrOrStderr()}).run()
		},
	}
}

// pluginTool is one call of rabbitmq-plugins.
type pluginTool struct {
	flags       *pflag.FlagSet
	out, stderr io.Writer
	file        string
	enabled     []string // the plugins that the file or a variable lists, including those that are not built in
	variable    string   // the environment variable that replaces the file, if any
}

func (t *pluginTool) hasFlag(flag string) bool { return t.flags.Lookup(flag).Value.String() == "true" }

// infof prints an informational line unless --quiet or --silent is set.
func (t *pluginTool) infof(format string, args ...any) {
	if !t.hasFlag("quiet") && !t.hasFlag("silent") {
		fmt.Fprintf(t.out, format+"\n", args...)
	}
}

func (t *pluginTool) run() error {
	verb := t.flags.Arg(0)
	switch {
	case verb == "help" || t.hasFlag("help"):
		_, err := fmt.Fprintln(t.out, pluginsHelp)
		return err
	case verb == "":
		return client.Fail(api.ExitUsage, "%s", pluginsUsage)
	case t.hasFlag("online") && t.hasFlag("offline"):
		return client.Fail(api.ExitUsage, "--online and --offline cannot be combined")
	}
	names := t.flags.Args()[1:]
	if len(names) == 0 && (verb == "is_enabled" || (verb == "enable" || verb == "disable") && !t.hasFlag("all")) {
		return client.Fail(api.ExitUsage, "%s needs the name of a plugin", verb)
	}
	t.file = cmp.Or(t.flags.Lookup("enabled-plugins-file").Value.String(), pluginsFile())
	if err := t.readEnabled(); err != nil && verb != "set" && verb != "directories" {
		return client.Fail(api.ExitSoftware, "%s: %v; run 'rabbitmq-plugins set' to rewrite the file", t.file, err)
	}
	switch verb {
	case "list":
		return t.listPlugins(t.flags.Arg(1))
	case "enable", "disable", "set":
		return t.changeEnabled(verb, names)
	case "is_enabled":
		return t.checkEnabled(names)
	case "directories":
		return t.printDirectories()
	}
	return client.Fail(api.ExitUsage, "Command '%s' not found.\n%s", verb, pluginsUsage)
}

// pluginsFile returns the path at which a node looks for enabled_plugins: next to its configuration file.
func pluginsFile() string {
	var paths []string
	for _, config := range []string{os.Getenv("RABBITMQ_CONFIG_FILE"), os.Getenv("WARREN_CONFIG")} {
		if info, err := os.Stat(config); err == nil && info.IsDir() {
			paths = append(paths, filepath.Join(config, plugins.FileName))
		} else if config != "" {
			paths = append(paths, filepath.Join(filepath.Dir(config), plugins.FileName))
		}
	}
	for _, path := range paths {
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return append(paths, filepath.Join("/etc/warren", plugins.FileName))[0] // the configuration directory of the .deb and .rpm packages
}

func (t *pluginTool) readEnabled() error {
	info, err := os.Stat(t.file)
	missing := errors.Is(err, os.ErrNotExist) || err == nil && info.IsDir() // Docker mounts a missing file as a directory
	if t.enabled, t.variable = plugins.FromEnvironment(os.Getenv, !missing); t.variable != "" {
		return nil
	}
	t.enabled = plugins.Default()
	if missing {
		return nil
	}
	b, err := textfile.Read(t.file, 1<<20)
	if err != nil {
		return err
	}
	text, err := textfile.Decode(b)
	if err == nil {
		t.enabled, err = plugins.Parse(text)
	}
	return err
}

// changeEnabled carries out enable, disable or set.
func (t *pluginTool) changeEnabled(verb string, names []string) error {
	if t.hasFlag("all") && verb == "disable" {
		names = t.enabled
	} else if t.hasFlag("all") {
		names = append(names, plugins.Default()...)
	}
	next := slices.DeleteFunc(slices.Clone(t.enabled), func(name string) bool { return verb == "set" || slices.Contains(names, name) })
	if verb != "disable" {
		if err := t.checkNames(names); err != nil {
			return err
		}
		next = append(next, names...)
	}
	if err := t.writeEnabled(slices.Compact(slices.Sorted(slices.Values(next))), verb == "set"); err != nil {
		return err
	}
	for _, name := range names {
		switch p, builtIn := plugins.Find(name); {
		case !builtIn:
		case p.Listens:
			t.infof("%s: the change takes effect when the node restarts", name)
		case p.Key != "":
			t.infof("%s: the change takes effect when the node reloads its configuration or restarts", name)
		case verb == "disable":
			t.infof("%s is built in, and keeps running", name)
		default:
			t.infof("%s is built in", name)
		}
	}
	return nil
}

// checkNames rejects plugins that are not built in. With --offline it only warns, as RabbitMQ does for a
// missing plugin, so that an image can still be built. The node warns again when it starts.
func (t *pluginTool) checkNames(names []string) error {
	if err := plugins.Check(names); err != nil {
		return client.Fail(api.ExitSoftware, "%v", err)
	}
	for _, name := range names {
		if _, builtIn := plugins.Find(name); builtIn {
			continue
		}
		unsupported := fmt.Sprintf("%s is not a part of Warren: %s", name, plugins.Consequence(name))
		if !t.hasFlag("offline") {
			return client.Fail(api.ExitSoftware, "%s", unsupported)
		}
		fmt.Fprintln(t.stderr, "Warning:", unsupported)
	}
	return nil
}

// writeEnabled replaces the list of enabled plugins. A failure is only a warning if a node behaves the same
// with both lists. The file is written in place, because containers often mount it as a single file.
func (t *pluginTool) writeEnabled(next []string, force bool) error {
	if !force && slices.Equal(next, slices.Compact(slices.Sorted(slices.Values(t.enabled)))) {
		return nil
	}
	var err error
	if t.variable != "" {
		err = fmt.Errorf("%s replaces the file", t.variable)
	} else if err = os.WriteFile(t.file, []byte(plugins.Format(next)), 0o644); err == nil {
		_ = os.Chmod(t.file, 0o644) // overrides the umask, because the node may run as another user; fails unless this user owns the file
	}
	if err == nil {
		return nil
	}
	changesBehavior := func(p plugins.Plugin) bool {
		return !p.AlwaysRuns() && plugins.Enables(next, p.Name) != plugins.Enables(t.enabled, p.Name)
	}
	if slices.ContainsFunc(plugins.BuiltIn(), changesBehavior) || plugins.Check(t.enabled) != nil {
		return client.Fail(api.ExitSoftware, "the list of plugins cannot be changed: %v", err)
	}
	fmt.Fprintln(t.stderr, "Warning: the list of plugins was not changed:", err)
	return nil
}

func (t *pluginTool) checkEnabled(names []string) error {
	missing := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		_, builtIn := plugins.Find(name)
		return builtIn && t.pluginState(name) != stateNotEnabled
	})
	if len(missing) > 0 {
		return client.Fail(api.ExitUnavailable, "Plugin %s is not enabled", strings.Join(missing, ", "))
	}
	for _, name := range names {
		t.infof("Plugin %s is enabled", name)
	}
	return nil
}
