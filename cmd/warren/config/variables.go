package config

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// fileVariables lists the environment variables whose value may be read from the file named by NAME_FILE.
var fileVariables = strings.Fields(`RABBITMQ_DEFAULT_USER RABBITMQ_DEFAULT_PASS RABBITMQ_DEFAULT_VHOST
	WARREN_DEFAULT_USER WARREN_DEFAULT_PASS WARREN_DEFAULT_VHOST RABBITMQ_USERNAME RABBITMQ_PASSWORD RABBITMQ_VHOST
	RABBITMQ_LOAD_DEFINITIONS RABBITMQ_MANAGEMENT_BIND_IP RABBITMQ_MANAGEMENT_ALLOW_WEB_ACCESS
	RABBITMQ_ENABLE_LDAP RABBITMQ_LDAP_TLS RABBITMQ_LDAP_SERVERS RABBITMQ_LDAP_SERVERS_PORT RABBITMQ_LDAP_USER_DN_PATTERN
	RABBITMQ_SSL_PASSWORD RABBITMQ_SSL_VERIFY RABBITMQ_SSL_FAIL_IF_NO_PEER_CERT
	RABBITMQ_MANAGEMENT_SSL_PASSWORD RABBITMQ_MANAGEMENT_SSL_VERIFY RABBITMQ_MANAGEMENT_SSL_FAIL_IF_NO_PEER_CERT`)

// envFileVariables are read from rabbitmq-env.conf, where the prefix RABBITMQ_ is optional.
var envFileVariables = strings.Fields(`NODE_IP_ADDRESS NODE_PORT CONFIG_FILE CONFIG_FILES ADVANCED_CONFIG_FILE ENABLED_PLUGINS ENABLED_PLUGINS_FILE
	SERVER_ERL_ARGS SERVER_ADDITIONAL_ERL_ARGS SERVER_START_ARGS DEFAULT_USER DEFAULT_PASS DEFAULT_VHOST`)

// environment has the variables of the process, of rabbitmq-env.conf and of the files that NAME_FILE names.
type environment struct {
	getenv func(string) string
	unused []string // the variables in rabbitmq-env.conf that have no effect
	// fileErrors says, by NAME, why its file holds no value. That is an error unless a configuration file gives NAME_FILE
	// a meaning of its own.
	fileErrors map[string]error
}

func extendEnv(path string, getenv func(string) string) (env environment, err error) {
	added := map[string]string{}
	file, err := findUniqueFile("rabbitmq-env.conf", "RABBITMQ_CONF_ENV_FILE", getenv, path, getenv("RABBITMQ_CONFIG_FILE"))
	if err != nil {
		return env, err
	}
	if file != "" {
		if env.unused, err = readEnvFile(file, getenv, added); err != nil {
			return env, err
		}
	}

	env.fileErrors = map[string]error{}
	for _, name := range fileVariables {
		if file := getenv(name + "_FILE"); file != "" {
			added[name], env.fileErrors[name] = readVariableFile(file)
		}
	}

	env.getenv = func(name string) string { return cmp.Or(added[name], getenv(name)) }
	return env, nil
}

func readVariableFile(path string) (string, error) {
	text, err := readFile(path)
	value := strings.TrimRight(text, "\n")
	switch {
	case err != nil:
		return "", err
	case strings.TrimSpace(value) == "":
		return "", fmt.Errorf("%s is empty", path)
	case strings.Contains(value, "\n"):
		return "", fmt.Errorf("%s has more than one line", path)
	}
	return value, nil
}

// valueFileError returns the first error of a NAME_FILE that is not left to the configuration files, which use the given variables.
func (env environment) valueFileError(used map[string]bool) error {
	for _, name := range fileVariables {
		isLeftToFiles := used[name+"_FILE"] && !isCommonVariable(name)
		if err := env.fileErrors[name]; err != nil && !isLeftToFiles {
			return fmt.Errorf("environment variable %s_FILE: %w", name, err)
		}
	}
	return nil
}

// isCommonVariable reports whether Warren or RabbitMQ itself reads a variable, so that it has its meaning in every image.
func isCommonVariable(name string) bool {
	return strings.HasPrefix(name, "WARREN_") || slices.Contains(envFileVariables, strings.TrimPrefix(name, "RABBITMQ_"))
}

var (
	// shellWord matches a shell word: quoted strings, command substitutions and unquoted characters.
	shellWord = `(?:'[^']*'|"(?:[^"\\]|\\.)*"|\$\([^)]*\)|` + "`[^`]*`" + `|\\.|[^\s;&|<>()'"\\` + "`])*"
	// shellStatement matches an assignment, or a statement that sets no variable.
	shellStatement = regexp.MustCompile(`(?s)^(?:(?:export[ \t]+)?(\w+)=(` + shellWord + `)|#[^\n]*|(?:ulimit|umask|export)[ \t][-\w \t]*|[\s;]+)`)
	shellPart      = regexp.MustCompile(`(?s)'[^']*'|"(?:[^"\\]|\\.)*"|(?:\\.|[^'"\\])+`)
	shellExpansion = regexp.MustCompile(`(?s)\\.|\$\w+|\$\{\w+\}|[$` + "`]")
)

// readEnvFile reads the assignments of rabbitmq-env.conf, which RabbitMQ runs as a shell script. Any
// other statement is refused, because it might set a variable that restricts access.
func readEnvFile(path string, getenv func(string) string, vars map[string]string) (unused []string, err error) {
	text, err := readFile(path)
	if err != nil {
		return nil, err
	}
	assigned, needsShell := map[string]string{}, map[string]bool{}
	lookup := func(name string) (string, bool) { return cmp.Or(assigned[name], getenv(name)), !needsShell[name] }
	for rest := text; rest != ""; {
		origin := fmt.Sprintf("%s:%d", path, 1+strings.Count(text[:len(text)-len(rest)], "\n"))
		match := shellStatement.FindStringSubmatch(rest)
		if match == nil {
			return nil, errors.New(origin + ": shell commands are not supported: use only lines of the form NAME=value")
		}
		rest = rest[len(match[0]):]
		name := match[1]
		if name == "" {
			continue
		}
		value, known := unquoteShell(match[2], lookup)
		assigned[name], needsShell[name] = value, !known
		if short := strings.TrimPrefix(name, "RABBITMQ_"); !slices.Contains(envFileVariables, short) {
			unused = append(unused, name+" in "+origin)
		} else if !known {
			return nil, fmt.Errorf("%s: the value of %s needs a shell to compute it: replace it with a literal value", origin, name)
		}
	}
	for _, short := range envFileVariables {
		name := "RABBITMQ_" + short
		vars[name] = cmp.Or(assigned[name], getenv(name), assigned[short])
	}
	return unused, nil
}

// unquoteShell returns the value of a word, and false if only a shell can compute it.
func unquoteShell(word string, lookup func(string) (string, bool)) (value string, known bool) {
	known = true
	value = shellPart.ReplaceAllStringFunc(word, func(part string) string {
		if part[0] == '\'' {
			return part[1 : len(part)-1]
		}
		quoted := part[0] == '"'
		if quoted {
			part = part[1 : len(part)-1]
		}
		return shellExpansion.ReplaceAllStringFunc(part, func(match string) string {
			switch {
			case match == "\\\n":
				return ""
			case match[0] == '\\' && quoted && !strings.Contains("$`\"\\", match[1:]):
				return match
			case match[0] == '\\':
				return match[1:]
			}
			v, ok := lookup(strings.Trim(match, "${}"))
			known = known && ok && len(match) > 1
			return v
		})
	})
	return value, known
}
