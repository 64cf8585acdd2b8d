package ctl

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"warren/cmd/warren/ctl/compat"
	"warren/cmd/warren/ctl/diagnostics"
	"warren/cmd/warren/typedflag"
	"warren/management/command"
)

// Commands returns all commands: those that a node executes, and those that run in this process.
func Commands() []command.Command {
	return slices.Concat(command.All(), diagnostics.All(), compat.All())
}

func commandNames() (names []string) {
	for _, c := range Commands() {
		names = append(names, c.Name)
	}
	return names
}

// findCommand returns the command with the given name, or nil.
func findCommand(name string) *command.Command {
	all := Commands()
	if i := slices.IndexFunc(all, func(c command.Command) bool { return c.Name == name }); i >= 0 {
		return &all[i]
	}
	return nil
}

// CutName splits the words of a command line, without its options, into the command's name and the arguments.
func CutName(words []string) (name string, args []string) {
	switch {
	case len(words) == 0:
		return "", nil
	case len(words) > 1 && findCommand(words[0]+" "+words[1]) != nil:
		return words[0] + " " + words[1], words[2:]
	}
	return words[0], words[1:]
}

// familyOf returns the second words of the names that begin with the given word.
func familyOf(first string) (members []command.Term) {
	for _, c := range Commands() {
		if second, ok := strings.CutPrefix(c.Name, first+" "); ok {
			members = append(members, command.Term{Name: second, Help: c.Help})
		}
	}
	return members
}

const (
	formatters = "table|pretty_table|json|csv"
	// valueAnnotation is the flag annotation that holds a general option's value placeholder, such as <node>.
	valueAnnotation = "value"
)

func valuePlaceholder(f *pflag.Flag) string {
	if value := f.Annotations[valueAnnotation]; len(value) > 0 {
		return value[0]
	}
	return ""
}

// generalFlags returns the flags that every command accepts.
func generalFlags() *pflag.FlagSet {
	f := pflag.NewFlagSet("ctl", pflag.ContinueOnError)
	f.Usage = func() {}
	f.SortFlags = false
	addString := func(name, letter, value, defaultValue, help string) {
		f.StringP(name, letter, defaultValue, help)
		f.Lookup(name).Annotations = map[string][]string{valueAnnotation: {value}}
	}
	addString("node", "n", "<node>", os.Getenv("WARREN_NODE"), "Name of a node, such as rabbit@HOST, or HOST:PORT of its HTTP API (WARREN_NODE). The default is RABBITMQ_NODENAME, or the local node. "+
		"For TLS, use https://HOST:PORT. On Linux, set SSL_CERT_FILE to trust a private CA")
	addString("data-dir", "", "<directory>", os.Getenv("WARREN_DATA_DIR"), "Data directory of a local node, or the directory that contains it (WARREN_DATA_DIR; default warren-data)")
	addString("user", "", "<name>", os.Getenv("WARREN_USER"), "User to log in as; required if the node's data directory is not readable (WARREN_USER)")
	addString("password", "", "<password>", os.Getenv("WARREN_PASSWORD"), "Password for --user (WARREN_PASSWORD)")
	addString("vhost", "p", "<vhost>", "/", "Vhost that the command applies to (default /)")
	addString("timeout", "t", "<seconds>", "", fmt.Sprintf("Time limit, or infinity (default %d for most commands)", timeoutSeconds))
	addString("formatter", "", formatters, "table", "Output format (default table)")
	f.BoolP("quiet", "q", false, "Omit informational messages")
	f.BoolP("silent", "s", false, "Omit informational messages and table headers")
	f.Bool("no-table-headers", false, "Omit table headers")
	f.BoolP("help", "h", false, "Show help")
	f.BoolP("longnames", "l", false, "")
	f.String("erlang-cookie", "", "")
	f.Bool("table-headers", true, "")
	// Scripts pass these to rabbitmqctl. Only the cookie has an effect.
	for _, name := range []string{"longnames", "erlang-cookie", "table-headers"} {
		f.Lookup(name).Hidden = true
	}
	return f
}

// allFlags returns the union of the flags of all commands.
func allFlags() *pflag.FlagSet {
	f := generalFlags()
	for _, c := range Commands() {
		for _, o := range c.Options {
			if f.Lookup(o.Name) != nil {
				continue // another command has already defined it
			}
			if o.Repeats {
				f.VarP(new(repeatedValue), o.Name, o.Letter, "")
				continue
			}
			switch defaultValue := o.Default.(type) {
			case bool:
				f.BoolP(o.Name, o.Letter, defaultValue, "")
			case int:
				f.IntP(o.Name, o.Letter, defaultValue, "")
			default:
				f.StringP(o.Name, o.Letter, "", "")
			}
		}
	}
	typedflag.Adapt(f)
	return f
}

// repeatedValue collects the values of an option that repeats. Its text is the JSON array that a node expects.
type repeatedValue []string

func (v *repeatedValue) Type() string { return "strings" }

func (v *repeatedValue) Set(value string) error {
	*v = append(*v, value)
	return nil
}

func (v *repeatedValue) String() string {
	if len(*v) == 0 {
		return ""
	}
	b, _ := json.Marshal(*v) // cannot fail for strings
	return string(b)
}

// optionsOf returns the documented options of a command, then the general ones. c may be nil.
func optionsOf(c *command.Command) (all []command.Option) {
	if c != nil {
		all = slices.Clone(c.Options)
	}
	generalFlags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && (c == nil || !c.Has(f.Name)) {
			all = append(all, command.Option{Name: f.Name, Letter: f.Shorthand, Value: valuePlaceholder(f), Help: f.Usage})
		}
	})
	return all
}
