package config

import (
	"cmp"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"

	"warren/cmd/warren/config/typo"
	"warren/node"
)

// configFileBytesMax bounds a configuration file.
const configFileBytesMax = 1 << 20

// configReader reads configuration files, one after the other, into a Config.
type configReader struct {
	to        *node.Config
	getenv    func(string) string
	lists     map[string]*namedValues // what keys that end in any name have said so far
	steps     []node.AuthStep         // those of auth_backends, also of backends that there are not
	tagged    bool                    // a file has said something of default_user_tags
	said      map[string]string       // the last value of each key
	formation formation

	tlsVersions []string // of Erlang's ssl application
	needsSecret bool     // Erlang's distribution was encrypted
}

func newConfigReader(to *node.Config, getenv func(string) string) *configReader {
	return &configReader{to: to, getenv: getenv, lists: map[string]*namedValues{}, said: map[string]string{}}
}

// parse reads the dotted `key = value` form of RabbitMQ's configuration files: one
// setting a line, # begins a comment at the start of a line or after a space, a value
// may stand in single quotes, or on several lines between three of them, $(NAME) in it is a
// variable of the environment, and the last line of a key wins.
func (r *configReader) parse(path, text string) (all []entry, err error) {
	lines := strings.Split(text, "\n")
	for i := 0; i < len(lines); i++ {
		origin := fmt.Sprintf("%s:%d", path, i+1)
		key, value, more, err := parseLines(lines[i:])
		i += more
		if err == nil {
			value, err = r.expand(value)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", origin, err)
		}
		if key != "" {
			all = append(all, entry{key, value, origin})
		}
	}
	return all, nil
}

var variable = regexp.MustCompile(`\$\([A-Za-z_][A-Za-z0-9_]*\)`)

// expand puts variables of the environment into a value.
func (r *configReader) expand(value string) (out string, err error) {
	out = variable.ReplaceAllStringFunc(value, func(found string) string {
		name := found[2 : len(found)-1]
		v := r.getenv(name)
		if v == "" {
			err = fmt.Errorf("the environment variable %s is not set", name)
		}
		return v
	})
	return out, err
}

// parseLines takes the first line apart, and more of them if its value goes on there.
func parseLines(lines []string) (key, value string, more int, err error) {
	const quotes = "'''"
	key, begin, _ := strings.Cut(lines[0], "=")
	key = strings.TrimSpace(key)
	begin, ok := strings.CutPrefix(strings.TrimSpace(begin), quotes)
	if !ok || strings.HasPrefix(key, "#") {
		key, value, err = parseLine(lines[0])
		return key, value, 0, err
	}
	value, _, ended := strings.Cut(begin, quotes)
	for !ended {
		if more++; more == len(lines) {
			return "", "", 0, fmt.Errorf("the %s of %s do not end", quotes, key)
		}
		var line string
		line, _, ended = strings.Cut(lines[more], quotes)
		value += "\n" + line
	}
	return key, strings.TrimSpace(value), more, nil
}

// parseLine takes a line apart; an empty key is a line that says nothing.
func parseLine(line string) (key, value string, err error) {
	line = strings.TrimSpace(line)
	if line == "" || line[0] == '#' {
		return "", "", nil
	}
	key, value, ok := strings.Cut(line, "=")
	key = strings.TrimSpace(key)
	if !ok || key == "" {
		return "", "", fmt.Errorf("%q is not of the form key = value", line)
	}
	value = strings.TrimSpace(value)
	if rest, quoted := strings.CutPrefix(value, "'"); quoted {
		value, rest, ok = strings.Cut(rest, "'")
		if rest = strings.TrimSpace(rest); !ok || (rest != "" && rest[0] != '#') {
			return "", "", fmt.Errorf("the quote of %s does not end the value", key)
		}
		return key, value, nil
	}
	for _, comment := range []string{" #", "\t#"} {
		if at := strings.Index(value, comment); at >= 0 {
			value = value[:at]
		}
	}
	if strings.HasPrefix(value, "#") {
		value = ""
	}
	return key, strings.TrimSpace(value), nil
}

func (r *configReader) apply(key, value string) error {
	r.said[unescapeDots(key)] = value
	for _, family := range []func(key, value string) (bool, error){checkRestriction, r.applyAccess, r.listen, r.applyTLS, r.applyLogins, r.applyOAuth, r.applyDefault, r.applyDefinitions, r.formation.set} {
		if known, err := family(key, value); err != nil {
			return fmt.Errorf("%s: %w", key, err)
		} else if known {
			return nil
		}
	}
	if key == "vm_memory_high_watermark.relative" && r.to.MemoryHighWatermarkBytes > 0 {
		r.to.Advice = append(r.to.Advice, "vm_memory_high_watermark.absolute counts before .relative")
		return nil
	}
	s, ok := settingFor(key)
	if !ok && (isMeaningless(key) || isStray(key, value)) {
		unused(r.to, key)
		return nil
	}
	if !ok {
		return fmt.Errorf("unknown key %q; the nearest known one is %q", key, nearestKey(key))
	}
	if err := s.set(r.to, value); err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	return nil
}

// unused notes a key that has no meaning here, once.
func unused(c *node.Config, key string) {
	if !slices.Contains(c.Unused, key) {
		c.Unused = append(c.Unused, key)
	}
}

// listen reads the addresses for AMQP clients, which are named as one likes. It reports
// whether key is for one of them, or for none at all.
func (r *configReader) listen(key, value string) (known bool, err error) {
	for list, to := range map[string]*string{"listeners.tcp": &r.to.AMQPListen, "listeners.ssl": &r.to.AMQPTLS.Listen} {
		if key == list {
			if value != "none" {
				return true, fmt.Errorf("%q is not none; an address is set by %s.default", value, list)
			}
			*to = ""
			return true, nil
		}
		name, ok := strings.CutPrefix(key, list+".")
		if !ok || name == "" {
			continue
		}
		if at := strings.LastIndex(value, ":"); strings.Count(value, ":") > 1 && !strings.HasPrefix(value, "[") { // ::1:5672
			value = net.JoinHostPort(value[:at], value[at+1:])
		}
		var one string
		if err := address(func(*node.Config) *string { return &one })(r.to, value); err != nil {
			return true, err
		}
		r.put(list, name, one)
		*to = strings.Join(slices.DeleteFunc(slices.Clone(r.lists[list].values), func(v string) bool { return v == "" }), ",")
		return true, nil
	}
	return false, nil
}

// effectiveKeys are the keys in the tables that are honoured or refused, some of them as patterns.
func effectiveKeys() (all []string) {
	for _, s := range append(settings(), accessSettings()...) {
		all = append(all, s.key)
	}
	for _, r := range restrictions() {
		all = append(all, strings.Fields(r.keys)...)
	}
	return all
}

// nearestKey is the known key that takes the fewest edits to get to.
func nearestKey(key string) string {
	return nearest(key, slices.DeleteFunc(append(effectiveKeys(), meaningless...), func(known string) bool { return strings.Contains(known, "*") }))
}

func nearest(key string, all []string) string {
	return slices.MinFunc(all, func(a, b string) int { return cmp.Compare(typo.Edits(key, a), typo.Edits(key, b)) })
}

// applyEnv reads the environment into c. Variables that are empty or that no
// setting has are not looked at: a host may have its own WARREN_ ones.
func applyEnv(c *node.Config, getenv func(string) string) error {
	for _, s := range settings() {
		for _, name := range s.env {
			v := getenv(name)
			if v == "" {
				continue
			}
			if err := s.set(c, v); err != nil {
				return fmt.Errorf("environment variable %s: %w", name, err)
			}
		}
	}
	return nil
}
