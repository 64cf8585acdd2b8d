package config

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// imageDefaults is the file in conf.d that comes with the image.
const imageDefaults = "10-defaults.conf"

// imageConfig is the image's WARREN_CONFIG. As in RabbitMQ's image, the file need not exist.
const imageConfig = "/etc/rabbitmq/rabbitmq.conf"

// sources are the files of a configuration.
type sources struct {
	dotted  []string // in the order in which they are read
	erlang  string   // read last; empty if there is none
	plugins string   // enabled_plugins; empty if there is none
	advice  []string
}

// findSources finds the files as RabbitMQ does. path comes from --config or WARREN_CONFIG, and
// may be empty. Its directory takes the place of RabbitMQ's /etc/rabbitmq.
func findSources(path string, getenv func(string) string) (s sources, err error) {
	main := path
	if named := getenv("RABBITMQ_CONFIG_FILE"); named != "" {
		switch {
		case named == path || named+".conf" == path:
		case path == "" || filepath.Base(path) == "rabbitmq.conf" && path == getenv("WARREN_CONFIG"): // as the image sets it
			main = named
		case named+".config" != path:
			s.advice = append(s.advice, fmt.Sprintf("reading %s instead of RABBITMQ_CONFIG_FILE (%s)", path, named))
		}
	}
	additional, err := additionalFiles(cmp.Or(path, main), getenv("RABBITMQ_CONFIG_FILES"))
	if err != nil {
		return s, err
	}
	advanced, err := advancedFile(getenv, main, path)
	if err != nil {
		return s, err
	}
	if isDir(main) {
		if _, err := os.ReadDir(main); err != nil {
			return s, err
		}
	}
	if s.plugins, err = findUniqueFile("enabled_plugins", "RABBITMQ_ENABLED_PLUGINS_FILE", getenv, main, path); err != nil {
		return s, err
	}
	s.findMain(main)
	if main != "" && s.dotted == nil && s.erlang == "" {
		optional := isDir(main) || main == path && slices.Contains([]string{"rabbitmq.conf", "warren.conf"}, filepath.Base(main))
		switch {
		case optional && (len(additional) > 0 || advanced != ""): // a container may have only the additional or advanced files mounted
		case main == imageConfig && main == getenv("WARREN_CONFIG") && isDir(filepath.Dir(main)): // a mount hides the image's conf.d
		case isDir(main):
			return s, fmt.Errorf("there is no .conf file in %s", main)
		default:
			s.dotted = []string{main} // the file is missing; reading it later reports the error
		}
	}
	if main != path && exists(path) {
		s.dotted = append(s.displacedFiles([]string{path}, s.dotted, "RABBITMQ_CONFIG_FILE"), s.dotted...)
	}
	if defaults, _ := additionalFiles(path, ""); getenv("RABBITMQ_CONFIG_FILES") != "" { // the error is ignored, because the variable may replace an unreadable conf.d
		additional = append(s.displacedFiles(defaults, additional, "RABBITMQ_CONFIG_FILES"), additional...)
	}
	s.dotted = append(s.dotted, slices.DeleteFunc(additional, func(file string) bool { return slices.Contains(s.dotted, file) })...)
	s.adviseUnreadFiles(main)
	if s.erlang == "" {
		s.erlang = advanced
	} else if advanced != "" && advanced != s.erlang {
		s.advice = append(s.advice, fmt.Sprintf("%s is ignored because %s exists, as in RabbitMQ: merge the two files", advanced, s.erlang))
	}
	return s, nil
}

// adviseUnreadFiles warns of the files in a conf.d directory next to the main file that are not read.
func (s *sources) adviseUnreadFiles(main string) {
	for _, file := range filesIn(findBeside(main, "conf.d"), ".conf") {
		if filepath.Base(file) != imageDefaults && !slices.Contains(s.dotted, file) {
			s.advice = append(s.advice, file+" is not read: set RABBITMQ_CONFIG_FILES to its directory")
		}
	}
}

// displacedFiles returns the default files that are not among those named by a variable. RabbitMQ would skip
// them. They are read here because they may hold the cluster secret or a restriction. The image's defaults
// file is skipped, because the operator did not write it.
func (s *sources) displacedFiles(defaults, named []string, variable string) (files []string) {
	for _, file := range defaults {
		if filepath.Base(file) != imageDefaults && !slices.Contains(named, file) {
			files = append(files, file)
			s.advice = append(s.advice, fmt.Sprintf("%s is read before the files in %s, unlike in RabbitMQ: remove it if you do not need it", file, variable))
		}
	}
	return files
}

// findMain finds the main file in either format, or the files of a directory.
func (s *sources) findMain(main string) {
	dotted, classic := main, ""
	switch {
	case main == "":
		return
	case isDir(main):
		s.dotted, dotted, classic = filesIn(main, ".conf"), "", filepath.Join(main, "rabbitmq.config")
	case filepath.Base(main) == "rabbitmq.conf":
		classic = main + "ig"
	case !exists(main): // RabbitMQ adds the extension
		dotted, classic = main+".conf", main+".config"
	case isErlang(main):
		dotted, classic = "", main
	}
	if exists(dotted) {
		s.dotted = []string{dotted}
	}
	if !exists(classic) {
		return
	}
	// RabbitMQ would skip the dotted file. It is read here, because it may hold the keys that only Warren has.
	if s.erlang = classic; len(s.dotted) > 0 {
		s.advice = append(s.advice, fmt.Sprintf("%s is read after %s, and overrides it: keep only one of the two files", classic, s.dotted[0]))
	}
}

// isErlang reports whether a file is in the classic format, by its first character: no dotted key
// begins with a bracket or a percent sign.
func isErlang(path string) bool {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() { // a pipe can be read only once
		return filepath.Ext(path) == ".config"
	}
	text, _ := readFile(path) // an error is reported when the file is read again later
	text = strings.TrimSpace(text)
	return strings.HasPrefix(text, "[") || strings.HasPrefix(text, "%") || text == "" && filepath.Ext(path) == ".config"
}

// additionalFiles returns the files selected by named, the directory or pattern in RABBITMQ_CONFIG_FILES. If
// named is empty, it returns the files in the conf.d directory next to main.
func additionalFiles(main, named string) ([]string, error) {
	dir, extension := named, ""
	switch {
	case named != "" && !isDir(named):
		if _, err := os.ReadDir(filepath.Dir(named)); err != nil {
			return nil, fmt.Errorf("RABBITMQ_CONFIG_FILES: %w", err)
		}
		found, err := filepath.Glob(named)
		if err != nil || len(found) == 0 && !strings.ContainsAny(filepath.Base(named), "*?[") {
			return nil, fmt.Errorf("RABBITMQ_CONFIG_FILES: %s is not a directory, a file or a pattern such as conf.d/*.conf", named)
		}
		return slices.DeleteFunc(found, isDir), nil
	case named != "":
	case slices.Contains([]string{"rabbitmq.conf", "warren.conf", "rabbitmq.config", "rabbitmq"}, filepath.Base(main)):
		dir, extension = filepath.Join(filepath.Dir(main), "conf.d"), ".conf"
	default:
		return nil, nil
	}
	if _, err := os.ReadDir(dir); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	return filesIn(dir, extension), nil
}

// advancedFile returns the file that RABBITMQ_ADVANCED_CONFIG_FILE names, or else an advanced.config next to
// one of the given paths.
func advancedFile(getenv func(string) string, beside ...string) (string, error) {
	const variable = "RABBITMQ_ADVANCED_CONFIG_FILE"
	file, err := findUniqueFile("advanced.config", variable, getenv, beside...)
	switch {
	case err != nil || file == "" || exists(file):
		return file, err
	case exists(file + ".config"):
		return file + ".config", nil
	}
	return "", fmt.Errorf("%s: the file %s does not exist", variable, file)
}

// findUniqueFile returns the file that variable names, or else the file called name next to one of the given paths.
// Two such files are an error, since either may hold a restriction.
func findUniqueFile(name, variable string, getenv func(string) string, beside ...string) (found string, err error) {
	if named := getenv(variable); named != "" {
		return named, nil
	}
	for _, path := range beside {
		file := findBeside(path, name)
		if file != "" && found != "" && filepath.Clean(file) != filepath.Clean(found) {
			return "", fmt.Errorf("%s and %s both exist: remove one, or select one with %s", found, file, variable)
		}
		found = cmp.Or(found, file)
	}
	return found, nil
}

// findBeside returns the file called name in the configuration's directory, or "" if there is none.
func findBeside(path, name string) string {
	if path == "" {
		return ""
	}
	dirs := []string{filepath.Dir(path)}
	if isDir(path) {
		dirs[0] = path
	}
	if filepath.Base(dirs[0]) == "conf.d" {
		dirs = append(dirs, filepath.Join(dirs[0], ".."))
	}
	for _, dir := range dirs {
		if file := filepath.Join(dir, name); exists(file) {
			return file
		}
	}
	return ""
}

// filesIn lists the files in dir that have the given extension, sorted by name. If extension is empty, it
// lists all files that are not hidden.
func filesIn(dir, extension string) (files []string) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if extension != "" && filepath.Ext(path) == extension || extension == "" && e.Name()[0] != '.' && !isDir(path) {
			files = append(files, path)
		}
	}
	return files
}

// exists reports whether path exists. It also returns true for a broken link and for a file that cannot be
// looked up, so that reading the file fails instead of its settings being skipped.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return !errors.Is(err, os.ErrNotExist)
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}
