package config

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/spf13/pflag"

	"warren/internal/typed"
	"warren/internal/typo"
	"warren/node/settings"
)

// configFileBytesMax is the maximum size of a configuration file.
const configFileBytesMax = 1 << 20

// configReader reads configuration files, one after the other, into a Config.
type configReader struct {
	cfg           *settings.Config
	table         *settings.Reader // writes to cfg
	getenv        func(string) string
	flags         *pflag.FlagSet
	values        map[string]string // the last value of each key
	rawValues     map[string]string // like values, but filled when a file is parsed
	usedVariables map[string]bool   // those that a file refers to as $(NAME)

	withoutMQTT    bool               // see load
	tlsVersions    []string           // the default TLS versions of Erlang's ssl application
	needsSecret    bool               // RabbitMQ's inter-node traffic was encrypted, so a cluster secret is required
	protocolErrors map[string][]error // errors in Erlang parameters, by the key prefix of their protocol
}

func newConfigReader(cfg *settings.Config, getenv func(string) string) *configReader {
	return &configReader{
		cfg: cfg, table: settings.NewReader(cfg), getenv: getenv, flags: &pflag.FlagSet{},
		values: map[string]string{}, rawValues: map[string]string{}, usedVariables: map[string]bool{}, protocolErrors: map[string][]error{},
	}
}

// applyKey reads one key. It tries the restrictions, the table of keys and the ignored keys, in that order.
func (r *configReader) applyKey(key, value string) error {
	r.values[settings.UnescapeDots(key)] = value
	if key == "vm_memory_high_watermark.relative" && r.cfg.MemoryHighWatermarkBytes > 0 {
		r.cfg.Advice = append(r.cfg.Advice, "vm_memory_high_watermark.relative is ignored because vm_memory_high_watermark.absolute is set")
		return nil
	}
	known, err := checkRestriction(key, value)
	if !known {
		err = r.table.Set(key, value)
	}
	switch unknown := errors.Is(err, settings.ErrUnknownKey); {
	case unknown && (isIgnoredKey(key) || !strictPrefixPattern.MatchString(key) && r.isToleratedKey(key, value)):
		r.cfg.Ignore(key)
		warnIgnoredKey(r.cfg, key, value)
	case unknown && strictPrefixPattern.MatchString(key):
		return fmt.Errorf("%s: unknown key; the nearest known one is %q", key, nearestKey(key, r.keysWithSamePrefix(key)))
	case unknown:
		return fmt.Errorf("unknown key %q; the nearest known one is %q", key, nearestKey(key, append(r.effectiveKeys(), ignoredKeys...)))
	case err != nil:
		return fmt.Errorf("%s: %w", key, err)
	}
	return nil
}

// spellBool returns true or false for any spelling of a Boolean, and any other value as it is.
func spellBool(value string) string {
	on, err := typed.Bool(value)
	if err != nil {
		return value
	}
	return strconv.FormatBool(on)
}

// isOn reports whether the files set a key to true.
func (r *configReader) isOn(key string) bool { return spellBool(r.values[key]) == "true" }

// strictPrefixPattern matches the key prefixes under which an unknown key is an error. The error suggests a
// known key with the same prefix.
var strictPrefixPattern = regexp.MustCompile(`^(ssl_options|(management|prometheus)\.ssl|stream|stomp|web_stomp|mqtt|web_mqtt|web_amqp|auth_(backends|cache|http|ldap|oauth2))\.`)

// keysWithSamePrefix returns the documented keys that share key's prefix, as matched by strictPrefixPattern.
// Their placeholders are replaced by the corresponding parts of key.
func (r *configReader) keysWithSamePrefix(key string) (all []string) {
	keyParts := strings.Split(key, ".")
	for _, row := range r.table.Rows {
		if row.Text == "" || !strings.HasPrefix(row.Key, strictPrefixPattern.FindString(key)) {
			continue
		}
		parts := strings.Split(row.Key, ".")
		for i, part := range parts {
			if isPlaceholder := strings.ContainsFunc(part, unicode.IsUpper); isPlaceholder && i < len(keyParts) {
				parts[i] = keyParts[i]
			} else if part == "N" {
				parts[i] = "1"
			}
		}
		all = append(all, strings.Join(parts, "."))
	}
	return all
}

// effectiveKeys returns the supported keys that have no placeholder, and the patterns of rejected keys.
func (r *configReader) effectiveKeys() (all []string) {
	for _, row := range r.table.Rows {
		if row.Text != "" && !row.Lenient && !strings.ContainsFunc(row.Key, unicode.IsUpper) {
			all = append(all, row.Key)
		}
	}
	for _, restricted := range restrictions() {
		all = append(all, strings.Fields(restricted.keys)...)
	}
	return all
}

// nearestKey returns the key with the smallest edit distance. It skips patterns.
func nearestKey(key string, candidates []string) string {
	candidates = slices.DeleteFunc(candidates, func(known string) bool { return strings.Contains(known, "*") })
	return slices.MinFunc(candidates, func(a, b string) int { return cmp.Compare(typo.Edits(key, a), typo.Edits(key, b)) })
}

// applyEnv reads the environment variables that the settings table names, and skips empty ones. It does not
// reject unknown variables that begin with WARREN_, because a host may have its own.
func (r *configReader) applyEnv() error {
	for _, row := range r.table.Rows {
		for name := range strings.FieldsSeq(row.Env) {
			if v := r.getenv(name); v != "" {
				if err := r.table.SetRow(&row, v); err != nil {
					return fmt.Errorf("environment variable %s: %w", name, err)
				}
			}
		}
	}
	return nil
}
