package config

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"warren/cmd/warren/config/classic"
	"warren/internal/textfile"
	"warren/node/plugins"
)

// entry is a dotted key, its value, and its origin for error messages.
type entry struct{ key, value, origin string }

// argumentVariables hold arguments of the Erlang runtime, in the order of RabbitMQ's command line.
var argumentVariables = strings.Fields(`ERL_AFLAGS RABBITMQ_SERVER_ERL_ARGS RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS RABBITMQ_SERVER_START_ARGS
	ERL_FLAGS ERL_ZFLAGS`)

// readConfig reads the sources of settings in RabbitMQ's order: arguments of the Erlang runtime,
// files of dotted keys, a file of Erlang terms. A later source replaces a whole Erlang parameter,
// such as all of ssl_options.
func (r *configReader) readConfig(path string) error {
	s, err := findSources(path, r.getenv)
	if err != nil {
		return fmt.Errorf("cannot read configuration: %w", err)
	}
	r.cfg.Advice = append(r.cfg.Advice, s.warnings...)
	if r.cfg.ConfigFiles = s.dottedFiles; s.erlangFile != "" {
		r.cfg.ConfigFiles = append(r.cfg.ConfigFiles, s.erlangFile)
	}
	defaults, entries, err := r.readDottedFiles(s.dottedFiles)
	if err != nil {
		return err
	}
	if entries, err = r.prependArguments(entries); err != nil {
		return err
	}
	if entries, err = r.overlayErlang(entries, s.erlangFile); err != nil {
		return err
	}
	enabled, err := r.readPlugins(&s)
	if err != nil {
		return err
	}
	if entries, err = r.selectProtocols(entries, enabled); err != nil {
		return err
	}
	if err := r.applyEntries(append(defaults, entries...)); err != nil {
		return err
	}
	return errors.Join(r.table.SetTLSVersions(r.tlsVersions), r.applyPlugins(enabled))
}

// pluginList is the list of enabled plugins. origin names the file or variable that it comes from, and is
// empty if there is no list.
type pluginList struct {
	names  []string
	origin string
}

// pluginsPath returns the absolute path of enabled_plugins. If no file was found, that is where a new one
// would be found: next to the main configuration file.
func pluginsPath(found, mainPath string) string {
	if found == "" && isDir(mainPath) {
		found = filepath.Join(mainPath, plugins.FileName)
	} else if found == "" && mainPath != "" {
		found = filepath.Join(filepath.Dir(mainPath), plugins.FileName)
	}
	if absolute, err := filepath.Abs(found); err == nil && found != "" {
		return absolute
	}
	return found
}

// readPlugins reads the list of enabled plugins. The file may be missing, because RabbitMQ creates it itself.
// It may also be a directory, because Docker mounts a missing file as one.
func (r *configReader) readPlugins(s *sources) (list pluginList, err error) {
	path := s.pluginsFile
	hasFile := exists(path) && !isDir(path)
	list.names, list.origin = plugins.FromEnvironment(r.imageVariable, hasFile)
	r.cfg.Plugins.File, r.cfg.Plugins.Variable = pluginsPath(path, s.mainPath), list.origin
	if list.origin == "" && hasFile {
		text, err := readFile(path)
		if err != nil {
			return list, err
		}
		list.origin = path
		if list.names, err = plugins.Parse(text); errors.Is(err, plugins.ErrTrustStore) {
			return list, fmt.Errorf("%s: %w", path, err)
		} else if err != nil {
			r.cfg.Advice = append(r.cfg.Advice, fmt.Sprintf("%s is ignored: %v", path, err))
		}
	}
	r.cfg.Plugins.Names = list.names
	if err := plugins.Check(list.names); err != nil {
		return list, fmt.Errorf("%s: %w", list.origin, err)
	}
	return list, nil
}

// applyPlugins sets the keys that the enabled plugins imply, and warns of unsupported plugins.
func (r *configReader) applyPlugins(list pluginList) error {
	var implied []entry
	for _, name := range list.names {
		if p, builtIn := plugins.Find(name); !builtIn {
			r.cfg.Advice = append(r.cfg.Advice, fmt.Sprintf("the plugin %s in %s is not supported: %s", name, list.origin, plugins.Consequence(name)))
		} else if p.Key != "" && r.values[p.Key] == "" {
			implied = append(implied, entry{p.Key, p.Value, list.origin})
		}
	}
	return r.applyEntries(implied)
}

func (r *configReader) applyEntries(entries []entry) error {
	for _, e := range entries {
		if err := r.applyKey(e.key, e.value); err != nil {
			return fmt.Errorf("%s: %w", e.origin, err)
		}
	}
	return nil
}

// readFile reads a configuration file, and converts its line endings to LF.
func readFile(path string) (string, error) {
	b, err := textfile.Read(path, configFileBytesMax)
	if err != nil {
		return "", fmt.Errorf("cannot read configuration: %w", err)
	}
	return normalizeLineEnds(textfile.Text(b)), nil
}

func normalizeLineEnds(text string) string {
	return strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)
}

// readDottedFiles reads files of dotted keys. The image's line that allows remote logins for guest is returned
// separately: it is a default and must not override the operator's loopback_users.
func (r *configReader) readDottedFiles(paths []string) (defaults, all []entry, err error) {
	for _, path := range paths {
		text, err := readFile(path)
		if err != nil {
			return nil, nil, err
		}
		entries, err := r.parseDottedFile(path, text)
		if err != nil {
			return nil, nil, err
		}
		for _, e := range entries {
			if filepath.Base(path) == imageDefaults && e.key == "loopback_users.guest" && spellBool(e.value) == "false" {
				defaults = append(defaults, e)
			} else {
				all = append(all, e)
			}
		}
	}
	return defaults, all, nil
}

// prependArguments puts the settings from the Erlang runtime's arguments before the entries from files. It
// omits an argument if a file sets the same parameter.
func (r *configReader) prependArguments(fileEntries []entry) (all []entry, err error) {
	for _, name := range argumentVariables {
		if strings.HasPrefix(name, "ERL_") && !strings.Contains(r.getenv(name), "-rabbit") {
			continue // the variable is meant for other Erlang programs
		}
		arguments, err := classic.ParseArguments(r.getenv(name))
		if err != nil {
			return nil, fmt.Errorf("environment variable %s: %w", name, err)
		}
		r.needsSecret = r.needsSecret || arguments.SecureDistribution
		for _, s := range arguments.Settings {
			if i := slices.IndexFunc(fileEntries, func(e entry) bool { return s.Covers(e.key) }); i >= 0 {
				r.cfg.Advice = append(r.cfg.Advice, fmt.Sprintf("%s in %s is ignored: %s overrides it, as in RabbitMQ", s.Name, name, fileEntries[i].origin))
			} else {
				all = r.overlaySetting(all, &s, name)
			}
		}
	}
	return append(all, fileEntries...), nil
}

// overlayErlang adds the settings of a file of Erlang terms, if there is one.
func (r *configReader) overlayErlang(all []entry, path string) ([]entry, error) {
	if path == "" {
		return all, nil
	}
	text, err := readFile(path)
	if err != nil {
		return nil, err
	}
	parameters, err := classic.ParseFile(text)
	if err != nil {
		return nil, fmt.Errorf("%s:%w", path, err)
	}
	for _, s := range parameters {
		all = r.overlaySetting(all, &s, fmt.Sprintf("%s:%d", path, s.Line))
	}
	return all, nil
}

// warrenOnlyKeys look like parts of an Erlang parameter, but RabbitMQ lacks them, so no parameter replaces them.
var warrenOnlyKeys = strings.Fields(`*.*.listen ssl_options.certificates.** *.ssl.certificates.** definitions.keep_default_user`)

// overlaySetting removes from all the entries that set the same Erlang parameter as s, and appends the entries of s.
func (r *configReader) overlaySetting(all []entry, s *classic.Setting, origin string) []entry {
	var replaced []string
	all = slices.DeleteFunc(all, func(e entry) bool {
		covered := s.Covers(e.key) && !matchesAnyPattern(warrenOnlyKeys, e.key)
		if covered {
			replaced = append(replaced, e.key)
		}
		return covered
	})
	if len(replaced) > 0 {
		r.cfg.Advice = append(r.cfg.Advice, fmt.Sprintf("%s in %s replaces %s, as in RabbitMQ", s.Name, origin, strings.Join(replaced, ", ")))
	}
	for _, name := range s.Unused {
		r.cfg.Ignore(name + " in " + origin)
	}
	if s.Name == "rabbitmq_shovel.shovels" {
		r.cfg.Advice = append(r.cfg.Advice, fmt.Sprintf("%s in %s has no effect: static shovels do not run; declare them as dynamic shovels in the file of load_definitions", s.Name, origin))
	}
	r.cfg.NameShovelFiles(s.ShovelURIs)
	switch {
	case s.Protocol == classic.LinkProtocol:
		r.cfg.RefuseLinkTLS(fmt.Errorf("%s: %w", origin, s.Refusal))
	case s.Protocol == classic.AMQP10LinkProtocol:
		r.cfg.RefuseAMQP10LinkTLS(fmt.Errorf("%s: %w", origin, s.Refusal))
	case s.Refusal != nil:
		r.protocolErrors[s.Protocol] = append(r.protocolErrors[s.Protocol], fmt.Errorf("%s: %w", origin, s.Refusal))
	}
	if s.TLSVersions != nil {
		r.tlsVersions = s.TLSVersions
	}
	for _, e := range s.Entries {
		all = append(all, entry{e.Key, e.Value, origin + ": " + s.Name})
	}
	return all
}

// checkDistribution returns an error if RabbitMQ's inter-node traffic was configured to use TLS and Warren's
// would be unencrypted.
func (r *configReader) checkDistribution() error {
	if r.needsSecret && len(r.cfg.Secret) == 0 {
		return errors.New("-proto_dist requires TLS between nodes: set cluster.secret_file, which encrypts and authenticates that traffic")
	}
	return nil
}
