package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

const (
	valueOptions = "host port base-uri path-prefix vhost username password format timeout ssl-ca-cert-file ssl-cert-file ssl-key-file"
	switches     = "ssl insecure quiet non-interactive idempotently help"
	seeHelp      = "This rabbitmqadmin is a part of Warren: `rabbitmqadmin --help` lists its commands and options"
)

// commandLine is a parsed command line.
type commandLine struct {
	command command
	options map[string]string
	fields  map[string]string
	columns []string
}

// option is an option as given on the command line.
type option struct {
	name, value  string
	afterCommand bool
}

// canonicalName returns the name in valueOptions or switches for another spelling of an option.
func canonicalName(name string) string {
	return cmp.Or(map[string]string{
		"H": "host", "P": "port", "U": "base-uri", "V": "vhost", "u": "username", "p": "password", "f": "format", "t": "timeout",
		"s": "ssl", "k": "insecure", "q": "quiet", "h": "help", "user": "username", "pass": "password", "request-timeout": "timeout",
		"use-tls": "ssl", "ssl-insecure": "insecure", "tls-ca-cert-file": "ssl-ca-cert-file", "tls-cert-file": "ssl-cert-file", "tls-key-file": "ssl-key-file",
	}[name], name)
}

func containsWord(names, name string) bool { return slices.Contains(strings.Fields(names), name) }

// splitArgs separates options from positional words. Every option except a switch takes a value.
func splitArgs(args []string) (options []option, words []string, err error) {
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if len(arg) < 2 || arg[0] != '-' {
			words = append(words, arg)
			continue
		}
		name, value, hasValue := arg[1:2], arg[2:], len(arg) > 2
		if name == "-" {
			name, value, hasValue = strings.Cut(arg[2:], "=")
		}
		switch isSwitch := containsWord(switches+" tracing predeclared-source predeclared-destination", canonicalName(name)); {
		case isSwitch && hasValue:
			return nil, nil, fmt.Errorf("the option %s takes no value", name)
		case isSwitch:
			value = "true"
		case !hasValue && i+1 == len(args):
			return nil, nil, fmt.Errorf("the option %s is unknown or needs a value. %s", name, seeHelp)
		case !hasValue:
			i++
			value = args[i]
		}
		options = append(options, option{name, value, len(words) > 0})
	}
	return options, words, nil
}

func parseCommandLine(args []string, getenv func(string) string) (*commandLine, error) {
	options, words, err := splitArgs(args)
	if err != nil {
		return nil, err
	}
	l := &commandLine{fields: map[string]string{}, options: map[string]string{
		"host": getenv("RABBITMQADMIN_TARGET_HOST"), "port": getenv("RABBITMQADMIN_TARGET_PORT"), "vhost": getenv("RABBITMQADMIN_TARGET_VHOST"),
		"username": getenv("RABBITMQADMIN_USERNAME"), "password": getenv("RABBITMQADMIN_PASSWORD"),
	}}
	if slices.ContainsFunc(options, func(o option) bool { return canonicalName(o.name) == "help" }) || len(words) > 0 && words[0] == "help" {
		l.options["help"] = "true"
		return l, nil
	}
	if err := l.parseWords(words); err != nil {
		return nil, err
	}
	// In the syntax of rabbitmqadmin version 1, --password is always the login password. In version 2, it can
	// be the password of a user that is being declared.
	isV1 := len(l.fields) > 0
	for _, o := range options {
		field := strings.ReplaceAll(o.name, "-", "_")
		field = cmp.Or(map[string]string{"username": "user", "ack_mode": "ackmode"}[field], field)
		switch name := canonicalName(o.name); {
		case o.afterCommand && !isV1 && l.command.hasField(field):
			l.fields[field] = o.value
		case containsWord(valueOptions+" "+switches, name):
			l.options[name] = o.value
		default:
			return nil, fmt.Errorf("unknown option %s. %s", o.name, seeHelp)
		}
	}
	if format := l.options["format"]; format != "" && !containsWord(formats, format) {
		return nil, fmt.Errorf("unknown format %s: use one of %s", format, formats)
	}
	return l, l.completeFields()
}

// parseWords finds the command with the longest name, and reads the words after that name.
func (l *commandLine) parseWords(words []string) error {
	all, length := commands(), min(2, len(words))
	for ; length > 0; length-- {
		if i := slices.IndexFunc(all, func(c command) bool { return c.hasName(strings.Join(words[:length], " ")) }); i >= 0 {
			l.command = all[i]
			break
		}
	}
	if length == 0 {
		return fmt.Errorf("unknown command %q. %s", strings.Join(words[:min(2, len(words))], " "), seeHelp)
	}
	for _, word := range words[length:] {
		name, value, isField := strings.Cut(word, "=")
		switch field := strings.ReplaceAll(name, "-", "_"); {
		case l.command.fields == "" && !isField:
			l.columns = append(l.columns, word)
		case l.command.hasField("file") && len(l.fields) == 0:
			l.fields["file"] = word
		case !isField: // do not quote the word, which could be part of a password
			return fmt.Errorf("an argument does not have the form NAME=VALUE. %s", seeHelp)
		case !l.command.hasField(field):
			return fmt.Errorf("unknown field %s. %s", name, seeHelp)
		default:
			l.fields[field] = value
		}
	}
	return nil
}

// completeFields sets the defaults, and reports a required field that is missing.
func (l *commandLine) completeFields() error {
	if _, given := l.fields["vhost"]; !given && l.command.hasField("vhost") {
		l.fields["vhost"] = cmp.Or(l.options["vhost"], "/")
	}
	for field := range strings.FieldsSeq(l.command.fields) {
		name, defaultValue, hasDefault := strings.Cut(field, "=")
		switch _, given := l.fields[name]; {
		case given || strings.HasSuffix(name, "?"):
		case hasDefault:
			l.fields[name] = defaultValue
		default:
			return fmt.Errorf("the field %s is required", name)
		}
	}
	return nil
}
