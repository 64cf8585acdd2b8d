package settings

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/internal/typed"
	"warren/management/api"
)

// value parses and prints a field of a Config. The functions in this file construct one for each kind of
// field.
type value struct {
	field any // a pointer to the data that a reload copies
	// set parses text into the field. It receives a name for each placeholder in the row's key.
	set func(names []string, text string) error
	// accepts holds a predicate for each of those names.
	accepts []func(name string) bool
	// lines are the field's printed settings at the time when the value was created.
	lines []line
}

// line is a printed setting. In value.lines, its Key holds only the suffix of the full key, starting at the
// first placeholder of the row's key.
type line struct {
	api.Setting
	hidden, secret bool
}

// printAs prints the field as text.
func (v value) printAs(text string) value {
	v.lines = nil
	return v.withLine("", text)
}

// withLine adds a printed setting.
func (v value) withLine(suffix, text string) value {
	v.lines = append(v.lines, line{Setting: api.Setting{Key: suffix, Value: text}})
	return v
}

// printWhen prints the field only if a condition holds.
func (v value) printWhen(condition bool) value {
	if !condition {
		v.lines = slices.Clone(v.lines)
		for i := range v.lines {
			v.lines[i].hidden = true
		}
	}
	return v
}

// printIfSet prints the field unless it has the zero value.
func (v value) printIfSet() value { return v.printWhen(!reflect.ValueOf(v.field).Elem().IsZero()) }

func (v value) neverPrint() value { return v.printWhen(false) }

// secret masks the field.
func (v value) secret() value {
	v.lines[0].secret = true
	return v
}

// withNameFilter restricts the names that match the key's placeholder.
func (v value) withNameFilter(accepts func(name string) bool) value {
	v.accepts = []func(string) bool{accepts}
	return v
}

// afterSet returns v with a hook that runs whenever the field has been set.
func (v value) afterSet(after func()) value {
	set := v.set
	v.set = func(names []string, text string) error {
		err := set(names, text)
		if isAccepted(err) {
			after()
		}
		return err
	}
	return v
}

func isAccepted(err error) bool { return err == nil || errors.As(err, new(adjustedError)) }

func anyName(string) bool { return true }

func hasNoDot(name string) bool { return !strings.Contains(name, ".") }

// setter returns a value that prints nothing.
func setter(field any, set func(text string) error) value {
	return value{field: field, set: func(_ []string, text string) error { return set(text) }}
}

// namedSetter is like setter, for a key with a placeholder.
func namedSetter(field any, set func(name, text string) error) value {
	return value{field: field, set: func(names []string, text string) error { return set(names[0], text) }}.withNameFilter(anyName)
}

// parsedValue returns a value that sets the field with parse and prints it with fmt.
func parsedValue[T any](p *T, parse func(string) (T, error)) value {
	return setter(p, func(text string) error {
		v, err := parse(text)
		if isAccepted(err) {
			*p = v
		}
		return err
	}).printAs(fmt.Sprint(*p))
}

// validateOnly returns a value that validates its text and stores nothing. The configuration loader reads
// such a key itself, after it has read all sources.
func validateOnly[T any](parse func(string) (T, error)) value {
	return setter(nil, func(text string) error {
		_, err := parse(text)
		return err
	})
}

// alwaysReject returns a value that rejects any text with the given advice.
func alwaysReject(advice string) value {
	return setter(nil, func(string) error { return errors.New(advice) })
}

// ignoreOptions returns a value that accepts the listed options, and any key below them, without effect.
func ignoreOptions(options []string) value {
	return namedSetter(nil, func(_, _ string) error { return errIgnored }).withNameFilter(func(name string) bool {
		first, _, _ := strings.Cut(name, ".")
		return slices.Contains(options, first) || slices.Contains(options, name)
	})
}

func text(p *string) value { return parsedValue(p, parseText) }

// textOr is like text, with a keyword such as "none" for the empty string.
func textOr(empty string, p *string) value {
	return parsedValue(p, withKeywords(empty, "", parseText)).printAs(cmp.Or(*p, empty))
}

// fileOrFalse returns a value for the path of an optional file.
func fileOrFalse(p *string) value {
	return parsedValue(p, func(v string) (string, error) {
		if on, err := typed.Bool(v); err == nil && !on {
			return "", nil
		}
		return v, nil
	}).printAs(cmp.Or(*p, "false"))
}

func commaList(p *[]string) value {
	return parsedValue(p, func(v string) ([]string, error) { return api.ParseList(v), nil }).printAs(strings.Join(*p, ","))
}

func boolean(p *bool) value { return parsedValue(p, typed.Bool) }

// negatedBool returns the value for a Boolean field that holds the opposite of its key.
func negatedBool(p *bool) value {
	return parsedValue(p, func(v string) (bool, error) {
		on, err := typed.Bool(v)
		return !on, err
	}).printAs(strconv.FormatBool(!*p))
}

// choice returns a value that accepts one of the space-separated words, and stores the element of values at
// the same index.
func choice[T comparable](p *T, words string, values ...T) value {
	choices := strings.Fields(words)
	return parsedValue(p, func(v string) (T, error) {
		if i := slices.Index(choices, v); i >= 0 {
			return values[i], nil
		}
		if on, err := typed.Bool(v); err == nil && slices.Contains(choices, strconv.FormatBool(on)) {
			return values[slices.Index(choices, strconv.FormatBool(on))], nil
		}
		return *p, fmt.Errorf("%q must be %s or %s", v, strings.Join(choices[:len(choices)-1], ", "), choices[len(choices)-1])
	}).printAs(choices[max(0, slices.Index(values, *p))])
}

type numeric interface {
	~int | ~int64 | ~uint16 | ~uint32 | ~uint64 | ~float64
}

func number[T, N numeric](p *T, parse func(string) (N, error)) value {
	return parsedValue(p, func(v string) (T, error) {
		n, err := parse(v)
		return T(n), err
	})
}

// integer returns a value for a non-negative integer that fits in the given number of bits.
func integer[T numeric](p *T, bits int) value { return number(p, fitting(bits, typed.Count)) }

func sizeValue(p *uint64) value { return number(p, natural(typed.Bytes)) }

// limitValue returns a value that accepts a positive number, or "infinity", which is stored as 0.
func limitValue(p *int) value {
	v := number(p, withKeywords("infinity", 0, parseLimit))
	if *p == 0 {
		return v.printAs("infinity")
	}
	return v
}

// durationMax is the longest duration that a key can set. A Duration cannot hold every number of
// milliseconds.
const durationMax = 365 * 24 * time.Hour

func milliseconds(p *time.Duration, parse func(string) (int64, error)) value {
	return parsedValue(p, func(v string) (time.Duration, error) {
		ms, err := parse(v)
		return time.Duration(min(ms, durationMax.Milliseconds())) * time.Millisecond, err
	}).printAs(strconv.FormatInt(p.Milliseconds(), 10))
}

// timeoutValue returns a value that accepts milliseconds or "infinity".
func timeoutValue(p *time.Duration) value {
	return milliseconds(p, withKeywords("infinity", math.MaxInt64, positive(typed.Milliseconds)))
}

func addressValue(p *string) value {
	return parsedValue(p, func(v string) (string, error) { return parseAddress(v), nil }).printAs(cmp.Or(*p, "none"))
}

// portValue returns a value that sets only the port of an address.
func portValue(p *string) value {
	return setter(p, func(text string) error {
		host, _, _ := net.SplitHostPort(*p) // empty for an address that is not set
		*p = net.JoinHostPort(host, strings.TrimPrefix(text, "+"))
		return nil
	})
}

// hostValue returns a value that sets only the host of an address.
func hostValue(p *string, defaultPort string) value {
	return setter(p, func(text string) error {
		_, port, err := net.SplitHostPort(*p)
		if err != nil {
			port = defaultPort
		}
		*p = net.JoinHostPort(text, port)
		return nil
	})
}

// noneValue returns a value that accepts only "none", which resets the field. hint is appended to errors.
func noneValue[T any](p *T, hint string) value {
	return parsedValue(p, func(v string) (zero T, err error) {
		if v != "none" {
			err = fmt.Errorf("%q is not valid: the only value is none%s", v, hint)
		}
		return zero, err
	}).neverPrint()
}

// optionalValue returns the value for a pointer that is nil unless the key is set.
func optionalValue[T any](p **T, newValue func(*T) value) value {
	v := *cmp.Or(*p, new(T))
	out := newValue(&v).printWhen(*p != nil).afterSet(func() { *p = new(v) })
	out.field = p
	return out
}

// mapEntryValue returns the value for one entry of a map.
func mapEntryValue[M ~map[string]V, V any](m *M, key string, newValue func(*V) value) value {
	v, ok := (*m)[key]
	out := newValue(&v).printWhen(ok).afterSet(func() {
		if *m == nil {
			*m = M{}
		}
		(*m)[key] = v
	})
	out.field = m
	return out
}

// mapValue returns the value for all entries of a map, whose keys are the names in KEY.NAME.
func mapValue[M ~map[string]V, V any](m *M, newValue func(*V) value) value {
	v := namedSetter(m, func(name, text string) error { return mapEntryValue(m, UnescapeDots(name), newValue).set(nil, text) })
	for _, name := range slices.Sorted(maps.Keys(*m)) {
		l := mapEntryValue(m, name, newValue).lines[0]
		l.Key = strings.ReplaceAll(name, ".", `\.`)
		v.lines = append(v.lines, l)
	}
	return v
}

// errSkipped omits an entry from a list.
var errSkipped = errors.New("skipped")

// listValue returns the value for a slice that the keys KEY.N fill. It omits entries that do not parse.
func listValue[T any](r *Reader, key string, p *[]T, parse func(string) (T, error)) value {
	v := namedSetter(p, func(name, text string) error {
		r.putListEntry(key, name, text)
		*p = nil
		for _, entry := range r.List(key) {
			if element, err := parse(entry); err == nil {
				*p = append(*p, element)
			}
		}
		if _, err := parse(text); !errors.Is(err, errSkipped) {
			return err
		}
		return nil
	})
	for i, element := range *p {
		v = v.withLine(strconv.Itoa(i+1), fmt.Sprint(element))
	}
	return v
}

// addressListValue returns the value for a comma-separated list of the addresses in the keys KEY.NAME.
func (r *Reader) addressListValue(key string, p *string) value {
	return namedSetter(p, func(name, text string) error {
		r.putListEntry(key, name, parseAddress(text))
		*p = strings.Join(slices.DeleteFunc(slices.Clone(r.List(key)), func(a string) bool { return a == "" }), ",")
		return nil
	})
}

// setMember adds name to a set if text parses as true, and removes it otherwise.
func setMember(set *[]string, name, text string) error {
	on, err := typed.Bool(text)
	*set = slices.DeleteFunc(slices.Clone(*set), func(member string) bool { return member == name })
	if on {
		*set = append(*set, name)
	}
	return err
}
