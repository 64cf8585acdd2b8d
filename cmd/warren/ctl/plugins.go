package ctl

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"warren/internal/textfile"
	"warren/management/api"
	"warren/management/client"
	"warren/node/plugins"
)

const pluginsUsage = `Usage: rabbitmq-plugins list [-E | -e] [-m | -v] [--formatter json] [<pattern>]
       rabbitmq-plugins enable | disable | set [--offline | --online] [--all] <plugin> ...
       rabbitmq-plugins is_enabled <plugin> ...
       rabbitmq-plugins directories | version`

const pluginsHelp = pluginsUsage + `

Warren cannot load plugins, but has the features of many RabbitMQ plugins built in.
This command edits the enabled_plugins file. The local node, or the one in -n,
applies the change at once: it opens or closes the ports of a protocol.
Most built-in plugins keep running even if they are disabled. With an HTTP
address as the node, the command does all that starts or stops no plugin.

  -E         List only explicitly enabled plugins
  -e         List explicitly and implicitly enabled plugins
  -m         Print only the plugin names
  -v         Print details of each plugin
  --online   Fail if no node is running that could apply the change
  --offline  Contact no node, and only warn of a plugin that is not built in`

// Plugins is `rabbitmq-plugins`. It edits the file enabled_plugins, and has a running node apply it.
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
			return (&pluginTool{flags: flags, out: c.OutOrStdout(), stderr: c.ErrOrStderr()}).run(c.Context())
		},
	}
}

// pluginTool is one call of rabbitmq-plugins.
type pluginTool struct {
	flags       *pflag.FlagSet
	out, stderr io.Writer
	list        api.PluginList // of the running node, or else of a node with this process's environment
	enabled     []string       // the plugins that the file or a variable lists, including those that are not built in
	node        *client.Nodes  // nil if no node runs, or with --offline
	connectErr  error          // why node is nil; nil with --offline
	isElsewhere bool           // the command names a node that does not read this machine's file
	fileErr     error          // why the node's file is out of reach; set if the command names an HTTP address
	active      []string       // the plugins that run on that node
}

func (t *pluginTool) hasFlag(flag string) bool { return t.flags.Lookup(flag).Value.String() == "true" }

// infof prints an informational line unless --quiet or --silent is set.
func (t *pluginTool) infof(format string, args ...any) {
	if !t.hasFlag("quiet") && !t.hasFlag("silent") {
		fmt.Fprintf(t.out, format+"\n", args...)
	}
}

func (t *pluginTool) run(ctx context.Context) error {
	verb := t.flags.Arg(0)
	switch {
	case verb == "help" || t.hasFlag("help"):
		_, err := fmt.Fprintln(t.out, pluginsHelp)
		return err
	case verb == "version":
		_, err := fmt.Fprintln(t.out, api.RabbitMQVersion)
		return err
	case verb == "autocomplete":
		for _, name := range strings.Fields("directories disable enable help is_enabled list set version") {
			if strings.HasPrefix(name, t.flags.Arg(1)) {
				fmt.Fprintln(t.out, name)
			}
		}
		return nil
	case verb == "":
		return client.Fail(api.ExitUsage, "%s", pluginsUsage)
	case t.hasFlag("online") && t.hasFlag("offline"):
		return client.Fail(api.ExitUsage, "--online and --offline cannot be combined")
	}
	names := t.flags.Args()[1:]
	if len(names) == 0 && (verb == "is_enabled" || (verb == "enable" || verb == "disable") && !t.hasFlag("all")) {
		return client.Fail(api.ExitUsage, "%s needs the name of a plugin", verb)
	}
	timeout, err := (&parser{path: "rabbitmq-plugins", command: findCommand("reload_plugins"), flags: t.flags}).timeout()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if err := t.locate(ctx); err != nil {
		return err
	}
	if err := t.readEnabled(ctx); err != nil && verb != "set" && verb != "directories" {
		return client.Fail(api.ExitSoftware, "%s: %v; run 'rabbitmq-plugins set' to rewrite the file", t.list.File, err)
	}
	switch verb {
	case "list":
		return t.listPlugins(t.flags.Arg(1))
	case "enable", "disable", "set":
		return t.changeEnabled(ctx, verb, names)
	case "is_enabled":
		return t.checkEnabled(names)
	case "directories":
		return t.printDirectories()
	}
	return client.Fail(api.ExitUsage, "Command '%s' not found.\n%s", verb, pluginsUsage)
}

func (t *pluginTool) readEnabled(ctx context.Context) error {
	if t.list.Variable != "" {
		t.enabled = t.list.Names
		return nil
	}
	b, err := t.readFile(ctx)
	if errors.Is(err, os.ErrNotExist) {
		t.enabled = append(plugins.Default(), t.list.Unlisted...)
		return nil
	}
	t.list.Unlisted = nil // the file may be newer than the node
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
func (t *pluginTool) changeEnabled(ctx context.Context, verb string, names []string) error {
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
	next = slices.Compact(slices.Sorted(slices.Values(next)))
	switchable := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		p, _ := plugins.Find(name)
		return p.AlwaysRuns()
	})
	if verb == "disable" { // as in RabbitMQ, the plugins that need a disabled one are disabled too
		next = slices.DeleteFunc(next, func(listed string) bool {
			return slices.ContainsFunc(switchable, func(name string) bool { return plugins.Enables([]string{listed}, name) })
		})
	}

	if t.fileErr == nil {
		if err := t.storeAndApply(ctx, verb, next, names, switchable); err != nil {
			return err
		}
	} else if t.needsFile(verb, next, switchable) {
		return t.fileErr
	}

	for _, name := range names {
		switch p, builtIn := plugins.Find(name); {
		case !builtIn, !p.AlwaysRuns() && t.node != nil:
		case !p.AlwaysRuns():
			t.infof("%s: the change takes effect when the node restarts", name)
		case verb == "disable":
			t.infof("%s is built in, and keeps running", name)
		default:
			t.infof("%s is built in", name)
		}
	}
	return nil
}

// storeAndApply writes the list next, and has a running node apply it. switchable are those of the names that do
// not always run.
func (t *pluginTool) storeAndApply(ctx context.Context, verb string, next, names, switchable []string) error {
	nodeDiffers := t.node != nil && differ(next, slices.Concat(t.list.Names, t.list.Unlisted))
	affectsNode := len(switchable) > 0 || differ(next, t.enabled) || nodeDiffers
	if affectsNode {
		if err := t.checkOffline(); err != nil {
			return err
		}
	}

	undo, err := t.writeEnabled(ctx, next, names, verb == "set")
	if err == nil && affectsNode && t.node != nil {
		err = t.apply(ctx, next, names, undo)
	}
	return err
}

// needsFile reports whether a change may start or stop a plugin, which only the node's file can do.
func (t *pluginTool) needsFile(verb string, next, switchable []string) bool {
	if t.node == nil { // any plugin may be running
		disablesOthers := verb == "set" || verb == "disable" && t.hasFlag("all")
		return disablesOthers || len(switchable) > 0
	}

	mustSwitch := func(name string) bool { return slices.Contains(t.active, name) == (verb == "disable") }
	return differ(next, t.enabled) || slices.ContainsFunc(switchable, mustSwitch)
}

// differ reports whether a node behaves differently with two lists.
func differ(a, b []string) bool {
	return slices.ContainsFunc(plugins.BuiltIn(), func(p plugins.Plugin) bool {
		return !p.AlwaysRuns() && plugins.Enables(a, p.Name) != plugins.Enables(b, p.Name)
	})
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

// checkUnlisted rejects a new file that would open a port that the operator has not asked for. The file must
// list the protocols that run without one, and listing a protocol can open its default port.
func (t *pluginTool) checkUnlisted(next, asked []string) error {
	for _, name := range t.list.Unconfigured {
		if plugins.Enables(t.list.Unlisted, name) && plugins.Enables(next, name) && !plugins.Enables(asked, name) {
			return client.Fail(api.ExitSoftware, "a new %s must list %s, which would also open the default port of %s on all interfaces. "+
				"Configure that listener or set it to none, or enable %[3]s too", t.list.File, strings.Join(t.list.Unlisted, ", "), name)
		}
	}
	return nil
}

// writeEnabled replaces the list of enabled plugins, and returns a function that restores the old one. A
// failure is only a warning if a node behaves the same with both lists. The file is written in place, because
// containers often mount it as a single file.
func (t *pluginTool) writeEnabled(ctx context.Context, next, asked []string, force bool) (undo func() error, err error) {
	undo = func() error { return nil }
	if !force && slices.Equal(next, slices.Compact(slices.Sorted(slices.Values(t.enabled)))) {
		return undo, nil
	}
	if err := t.checkUnlisted(next, asked); err != nil {
		return nil, err
	}
	path := t.list.File
	old, readErr := t.readFile(ctx)
	switch {
	case t.list.Variable != "":
		err = fmt.Errorf("%s replaces the file", t.list.Variable)
	case path == "":
		err = fmt.Errorf("the node reads no %s: start it with --config or %s", plugins.FileName, plugins.FileVariable)
	default:
		err = t.writeFile(ctx, []byte(plugins.Format(next)))
	}
	if err == nil {
		if errors.Is(readErr, os.ErrNotExist) {
			return func() error { return t.removeFile(ctx) }, nil
		}
		return func() error { return t.writeFile(ctx, old) }, nil
	}
	if differ(next, t.enabled) || plugins.Check(t.enabled) != nil {
		return nil, client.Fail(api.ExitSoftware, "the list of plugins cannot be changed: %v", err)
	}
	fmt.Fprintln(t.stderr, "Warning: the list of plugins was not changed:", err)
	return undo, nil
}

func (t *pluginTool) checkEnabled(names []string) error {
	missing := slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		p, builtIn := plugins.Find(name)
		if t.node != nil && !p.AlwaysRuns() {
			return slices.Contains(t.active, name)
		}
		if t.fileErr != nil && p.AlwaysRuns() { // enable has succeeded without listing it
			return builtIn
		}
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
