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

	"warren/management/api"
)

// value reads and prints a field of a Config. The functions in this file make one for each kind of field.
type value struct {
	field any // a pointer to the data that a reload copies
	// set parses text into the field. It gets a name for each placeholder in the row's key.
	set func(names []string, text string) error
	// accepts has a test for each of those names.
	accepts []func(name string) bool
	// lines are the field's settings at the time when the value was made.
	lines []line
}

// line is a printed setting. In a value, its key continues the row's key from the first placeholder.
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

// ifSet prints the field unless it has the zero value.
func (v value) ifSet() value { return v.printWhen(!reflect.ValueOf(v.field).Elem().IsZero()) }

// unprinted never prints the field.
func (v value) unprinted() value { return v.printWhen(false) }

// secret masks the field.
func (v value) secret() value {
	v.lines[0].secret = true
	return v
}

// withNameFilter restricts the name in the key.
func (v value) withNameFilter(accepts func(name string) bool) value {
	v.accepts = []func(string) bool{accepts}
	return v
}

// afterSet calls after whenever the field has been set.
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

func isAccepted(err error) bool { return err == nil || errors.As(err, new(warning)) }

func anyName(string) bool { return true }

func hasNoDot(name string) bool { return !strings.Contains(name, ".") }

// setter makes a value that prints nothing.
func setter(field any, set func(text string) error) value {
	return value{field: field, set: func(_ []string, text string) error { return set(text) }}
}

// namedSetter is setter for a key with a placeholder.
func namedSetter(field any, set func(name, text string) error) value {
	return value{field: field, set: func(names []string, text string) error { return set(names[0], text) }}.withNameFilter(anyName)
}

// parsed makes a value of a parser. It prints the field with fmt.
func parsed[T any](p *T, parse func(string) (T, error)) value {
	return setter(p, func(text string) error {
		v, err := parse(text)
		if isAccepted(err) {
			*p = v
		}
		return err
	}).printAs(fmt.Sprint(*p))
}

// checked only validates a value. The loader reads the key when it has all sources.
func checked[T any](parse func(string) (T, error)) value {
	return setter(nil, func(text string) error {
		_, err := parse(text)
		return err
	})
}

// refused rejects any value with advice.
func refused(advice string) value {
	return setter(nil, func(string) error { return errors.New(advice) })
}

// ignored accepts the options in a list, and any key below them, without an effect.
func ignored(options []string) value {
	return namedSetter(nil, func(_, _ string) error { return errIgnored }).withNameFilter(func(name string) bool {
		first, _, _ := strings.Cut(name, ".")
		return slices.Contains(options, first) || slices.Contains(options, name)
	})
}

func text(p *string) value { return parsed(p, parseText) }

// textOr takes a word, such as none, for the empty text.
func textOr(empty string, p *string) value {
	return parsed(p, withKeywords(empty, "", parseText)).printAs(cmp.Or(*p, empty))
}

func commaList(p *[]string) value {
	return parsed(p, func(v string) ([]string, error) { return api.ParseList(v), nil }).printAs(strings.Join(*p, ","))
}

func boolean(p *bool) value { return parsed(p, ParseBool) }

// negated is boolean for a field that holds the opposite of its key.
func negated(p *bool) value {
	return parsed(p, func(v string) (bool, error) {
		on, err := ParseBool(v)
		return !on, err
	}).printAs(strconv.FormatBool(!*p))
}

// choice takes one of some words, and stores the value at the same position.
func choice[T comparable](p *T, words string, values ...T) value {
	all := strings.Fields(words)
	return parsed(p, func(v string) (T, error) {
		if at := slices.Index(all, v); at >= 0 {
			return values[at], nil
		}
		return *p, fmt.Errorf("%q must be %s or %s", v, strings.Join(all[:len(all)-1], ", "), all[len(all)-1])
	}).printAs(all[max(0, slices.Index(values, *p))])
}

type numeric interface {
	~int | ~int64 | ~uint16 | ~uint32 | ~uint64 | ~float64
}

func number[T, N numeric](p *T, parse func(string) (N, error)) value {
	return parsed(p, func(v string) (T, error) {
		n, err := parse(v)
		return T(n), err
	})
}

// integer takes a number that fits into some bits.
func integer[T numeric](p *T, bits int) value {
	return number(p, func(v string) (uint64, error) { return ParseWhole(v, bits) })
}

func size(p *uint64) value { return parsed(p, api.ParseSize) }

// limit takes a positive number, or infinity, which is stored as 0.
func limit(p *int) value {
	v := number(p, withKeywords("infinity", 0, parseLimit))
	if *p == 0 {
		return v.printAs("infinity")
	}
	return v
}

// durationMax is the longest time that a key can set. A Duration does not hold every number of milliseconds.
const durationMax = 365 * 24 * time.Hour

func milliseconds(p *time.Duration, parse func(string) (int64, error)) value {
	return parsed(p, func(v string) (time.Duration, error) {
		ms, err := parse(v)
		return time.Duration(min(ms, durationMax.Milliseconds())) * time.Millisecond, err
	}).printAs(strconv.FormatInt(p.Milliseconds(), 10))
}

// timeout takes milliseconds, or infinity.
func timeout(p *time.Duration) value {
	return milliseconds(p, withKeywords("infinity", math.MaxInt64, parsePositive))
}

func address(p *string) value {
	return parsed(p, func(v string) (string, error) { return parseAddress(v), nil }).printAs(cmp.Or(*p, "none"))
}

// portOf changes only the port of an address.
func portOf(p *string) value {
	return setter(p, func(text string) error {
		host, _, _ := net.SplitHostPort(*p) // empty for an address that is not set
		*p = net.JoinHostPort(host, strings.TrimPrefix(text, "+"))
		return nil
	})
}

// hostOf changes only the host of an address.
func hostOf(p *string, defaultPort string) value {
	return setter(p, func(text string) error {
		_, port, err := net.SplitHostPort(*p)
		if err != nil {
			port = defaultPort
		}
		*p = net.JoinHostPort(text, port)
		return nil
	})
}

// none takes only that word, which resets the field. The hint continues the error.
func none[T any](p *T, hint string) value {
	return parsed(p, func(v string) (zero T, err error) {
		if v != "none" {
			err = fmt.Errorf("%q is not valid: the only value is none%s", v, hint)
		}
		return zero, err
	}).unprinted()
}

// optional is for a pointer that is nil unless the key is set.
func optional[T any](p **T, newValue func(*T) value) value {
	v := *cmp.Or(*p, new(T))
	out := newValue(&v).printWhen(*p != nil).afterSet(func() { *p = new(v) })
	out.field = p
	return out
}

// inMap is for one entry of a map.
func inMap[M ~map[string]V, V any](m *M, key string, newValue func(*V) value) value {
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

// byName is for all entries of a map, whose keys are the names in KEY.NAME.
func byName[M ~map[string]V, V any](m *M, newValue func(*V) value) value {
	v := namedSetter(m, func(name, text string) error { return inMap(m, UnescapeDots(name), newValue).set(nil, text) })
	for _, name := range slices.Sorted(maps.Keys(*m)) {
		l := inMap(m, name, newValue).lines[0]
		l.Key = strings.ReplaceAll(name, ".", `\.`)
		v.lines = append(v.lines, l)
	}
	return v
}

// errSkipped omits an entry from a list.
var errSkipped = errors.New("skipped")

// list is for a slice whose elements are the values of the keys KEY.N. It omits the entries that do not parse.
func list[T any](r *Reader, key string, p *[]T, parse func(string) (T, error)) value {
	v := namedSetter(p, func(name, text string) error {
		r.put(key, name, text)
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

// addresses is for the comma-separated addresses that the keys KEY.NAME set.
func (r *Reader) addresses(key string, p *string) value {
	return namedSetter(p, func(name, text string) error {
		r.put(key, name, parseAddress(text))
		*p = strings.Join(slices.DeleteFunc(slices.Clone(r.List(key)), func(a string) bool { return a == "" }), ",")
		return nil
	})
}

// setMember adds a name to a set, or removes it, according to a Boolean text.
func setMember(set *[]string, name, text string) error {
	on, err := ParseBool(text)
	*set = slices.DeleteFunc(slices.Clone(*set), func(member string) bool { return member == name })
	if on {
		*set = append(*set, name)
	}
	return err
}
