package settings

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Reader applies keys and their values to a Config.
type Reader struct {
	// Rows is the table, bound to that Config.
	Rows []Row

	config              *Config
	lists               map[string]*listEntries
	steps               map[string]AuthStep // of auth_backends, by name
	defaultTagsReplaced bool                // a key has replaced the default of DefaultUserTags
}

// listEntries are the values of the keys LIST.NAME, in the order in which their names first appeared.
type listEntries struct{ names, values []string }

// NewReader returns a Reader that modifies c.
func NewReader(c *Config) *Reader {
	r := &Reader{config: c, lists: map[string]*listEntries{}, steps: map[string]AuthStep{}}
	r.Rows = r.table()
	return r
}

var (
	// ErrUnknownKey reports a key that matches no row.
	ErrUnknownKey = errors.New("unknown key")
	// errIgnored reports a key or a value that is accepted and has no effect.
	errIgnored = errors.New("ignored")
)

// adjustedError reports a value that was accepted after an adjustment. Its text continues a sentence that
// begins with the key.
type adjustedError string

func (w adjustedError) Error() string { return string(w) }

// Set applies a key of a configuration file. The error does not repeat the key.
func (r *Reader) Set(key, text string) error {
	for i := range r.Rows {
		row := &r.Rows[i]
		names, ok := matchKey(row.Key, key, row.Value.accepts)
		for alias := range strings.FieldsSeq(row.Aliases) {
			if !ok {
				names, ok = matchKey(alias, key, row.Value.accepts)
			}
		}
		if !ok {
			continue
		}
		if row.beforeSet != nil {
			row.beforeSet()
		}
		return r.handleResult(row, key, row.Value.set(names, text))
	}
	return ErrUnknownKey
}

// SetRow applies the value of a row's variable or flag.
func (r *Reader) SetRow(row *Row, text string) error {
	return r.handleResult(row, row.Key, row.Value.set(nil, text))
}

// handleResult records warnings and ignored keys, and returns only errors that must stop the node from
// starting.
func (r *Reader) handleResult(row *Row, key string, err error) error {
	var adjusted adjustedError
	switch {
	case errors.Is(err, errIgnored):
		r.config.Ignore(key)
	case errors.As(err, &adjusted):
		r.addAdvice(row.Key + " " + string(adjusted))
	case err != nil && row.Lenient:
		r.addAdvice(fmt.Sprintf("%s is ignored: %v", key, err))
	default:
		return err
	}
	return nil
}

// Ignore adds a key to Unused, once.
func (c *Config) Ignore(key string) {
	if !slices.Contains(c.Unused, key) {
		c.Unused = append(c.Unused, key)
	}
}

// addAdvice adds a warning to Advice, once.
func (r *Reader) addAdvice(text string) {
	if !slices.Contains(r.config.Advice, text) {
		r.config.Advice = append(r.config.Advice, text)
	}
}

// matchKey reports whether key matches pattern, and returns the names in place of the pattern's placeholders.
func matchKey(pattern, key string, accepts []func(string) bool) (names []string, ok bool) {
	before, after, found := cutPlaceholder(pattern)
	rest, ok := strings.CutPrefix(key, before)
	if !ok || !found {
		return nil, ok && rest == ""
	}
	for end := 1; end <= len(rest); end++ {
		if laterNames, ok := matchKey(after, rest[end:], accepts[1:]); ok && accepts[0](rest[:end]) {
			return append([]string{rest[:end]}, laterNames...), true
		}
	}
	return nil, false
}

// putListEntry records an entry of a list, and returns its index.
func (r *Reader) putListEntry(list, name, text string) int {
	l := r.lists[list]
	if l == nil {
		l = &listEntries{}
		r.lists[list] = l
	}
	index := slices.Index(l.names, name)
	if index < 0 {
		index = len(l.names)
		l.names, l.values = append(l.names, name), append(l.values, "")
	}
	l.values[index] = text
	return index
}

// List returns the values of the keys list.NAME.
func (r *Reader) List(list string) []string {
	if l := r.lists[list]; l != nil {
		return l.values
	}
	return nil
}
