package classic

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"warren/internal/erlang"
)

// Arguments holds the settings from the command line of the Erlang runtime.
type Arguments struct {
	// Settings come from arguments of the form "-application parameter value".
	Settings []Setting
	// SecureDistribution reports whether the nodes must use TLS between them.
	SecureDistribution bool
}

// flagPattern matches the beginning of a flag.
var flagPattern = regexp.MustCompile(`(?:^|\s)[-+][A-Za-z]\w*`)

// ignoredFlags lists the flags that only tune the Erlang runtime. Flags that begin with + are also ignored.
const ignoredFlags = `pa pz sname name noinput noshell detached hidden smp env heart start_epmd epmd* erl_epmd_port
	no_epmd connect_all dist_listen init_debug boot ssl_dist_opt*`

// ParseArguments translates arguments such as those of RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS.
func ParseArguments(text string) (a Arguments, err error) {
	text = strings.TrimSpace(text)
	if len(text) > 1 && strings.Contains(`"'`, text[:1]) && text[0] == text[len(text)-1] { // Compose keeps the quotes in NAME="value"
		text = text[1 : len(text)-1]
	}
	flags := flagPattern.FindAllStringIndex(text, -1)
	if text != "" && (len(flags) == 0 || flags[0][0] > 0) {
		return a, errors.New("the arguments must begin with a flag, such as -rabbit")
	}
	for i, span := range flags {
		end := len(text)
		if i+1 < len(flags) {
			end = flags[i+1][0]
		}
		name, hasDashPrefix := strings.CutPrefix(strings.TrimSpace(text[span[0]:span[1]]), "-")
		switch values := text[span[1]:end]; {
		case name == "proto_dist":
			a.SecureDistribution = strings.Contains(values, "tls")
		case !hasDashPrefix || matchesName(ignoredFlags, name):
		case matchesName(ignoredApplications, name) || name == "setcookie":
			a.Settings = append(a.Settings, Setting{Name: name, Unused: []string{"-" + name}})
		default:
			if err := a.parseApplication(name, values); err != nil {
				return a, err
			}
		}
	}
	return a, nil
}

// parseApplication reads the parameters and values that follow the name of an application.
func (a *Arguments) parseApplication(name, values string) error {
	if _, known := applications()[name]; !known {
		return fmt.Errorf("-%s: %w", name, errUnknownSetting)
	}
	terms, err := erlang.ParseAll(values)
	if err == nil && len(terms)%2 != 0 { // Erlang skips a word without a value
		last := &terms[len(terms)-1]
		if len(terms) > 1 || last.Kind != erlang.Atom || mayRestrict(name, last.Text, last) {
			err = errors.New("a value is missing")
		}
		a.Settings = append(a.Settings, Setting{Name: name, Unused: []string{name + "." + last.Text}})
		terms = terms[:len(terms)-1]
	}
	if err != nil {
		return fmt.Errorf("-%s: %w: the flag must be followed by pairs of a parameter and an Erlang term", name, err)
	}
	for i := 0; i < len(terms); i += 2 {
		s, err := translateParameter(name, terms[i].Text, &terms[i+1])
		if err != nil {
			return err
		}
		a.Settings = append(a.Settings, s)
	}
	return nil
}
