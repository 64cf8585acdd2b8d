package classic

import (
	"errors"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"warren/internal/erlang"
)

// converter adds a term's entries to a setting. Its errors never quote the value, which may be a password.
type converter func(s *Setting, key string, t *erlang.Term) error

func (s *Setting) add(key, value string) { s.Entries = append(s.Entries, Entry{key, value}) }

// scalar converts an atom, a string or a number.
func scalar(s *Setting, key string, t *erlang.Term) error {
	if t.Kind != erlang.Atom && t.Kind != erlang.String && t.Kind != erlang.Number {
		return errors.New("the value must be an atom, a string or a number: correct it, or remove it if the node may run without it")
	}
	s.add(key, t.Text)
	return nil
}

// optionalScalar is like scalar, but none and undefined leave the parameter unset.
func optionalScalar(s *Setting, key string, t *erlang.Term) error {
	if t.Is("none") || t.Is("undefined") {
		return nil
	}
	return scalar(s, key, t)
}

// scalarOrUnlimited is like scalar, but translates undefined, infinity and false to value.
func scalarOrUnlimited(value string) converter {
	return func(s *Setting, key string, t *erlang.Term) error {
		if t.Is("undefined") || t.Is("infinity") || t.Is("false") {
			s.add(key, value)
			return nil
		}
		return scalar(s, key, t)
	}
}

// verbatim converts a term to its Erlang source text.
func verbatim(s *Setting, key string, t *erlang.Term) error {
	s.add(key, t.String())
	return nil
}

// markUnused records a part of a setting that has no effect.
func markUnused(s *Setting, key string, _ *erlang.Term) error {
	s.Unused = append(s.Unused, key)
	return nil
}

// rejectWith rejects a setting with the given advice.
func rejectWith(advice string) converter {
	return func(*Setting, string, *erlang.Term) error {
		return errors.New("this setting is not supported: " + advice)
	}
}

// withKeyName returns a converter that calls f with the last part of the key replaced by name. If name is empty,
// that part is dropped.
func withKeyName(name string, f converter) converter {
	return func(s *Setting, key string, t *erlang.Term) error {
		return f(s, strings.TrimSuffix(key[:strings.LastIndex(key, ".")+1]+name, "."), t)
	}
}

// numberedList converts a list to key.1, key.2 and so on. It rejects an empty list, because the more permissive
// default would then apply.
func numberedList(element converter) converter {
	return func(s *Setting, key string, t *erlang.Term) error {
		if t.Kind != erlang.List || len(t.Parts) == 0 {
			return errors.New("the value must be a non-empty list")
		}
		for i := range t.Parts {
			if err := element(s, key+"."+strconv.Itoa(i+1), &t.Parts[i]); err != nil {
				return err
			}
		}
		return nil
	}
}

// orNone translates an empty list to none.
func orNone(f converter) converter {
	return func(s *Setting, key string, t *erlang.Term) error {
		if t.Kind == erlang.List && len(t.Parts) == 0 {
			s.add(key, "none")
			return nil
		}
		return f(s, key, t)
	}
}

// joinedList converts a scalar or a list of scalars to a single value.
func joinedList(separator string) converter {
	return func(s *Setting, key string, t *erlang.Term) error {
		if t.Kind != erlang.List {
			return scalar(s, key, t)
		}
		texts, err := textsOf(t)
		s.add(key, strings.Join(texts, separator))
		return err
	}
}

// textsOf returns the elements of a list of scalars.
func textsOf(t *erlang.Term) (texts []string, err error) {
	if t.Kind != erlang.List {
		return nil, errors.New("the value must be a list")
	}
	for _, p := range t.Parts {
		if p.Kind != erlang.Atom && p.Kind != erlang.String {
			return nil, errors.New("the value must be a list of atoms or strings")
		}
		texts = append(texts, p.Text)
	}
	return texts, nil
}

// forEachPair calls do for each pair of a list or map. A bare atom means {atom, true}.
func forEachPair(t *erlang.Term, do func(name string, value *erlang.Term) error) error {
	if t.Kind != erlang.List && t.Kind != erlang.Map {
		return errors.New("the value must be a list of {name, value}")
	}
	seen := map[string]string{}
	for _, p := range t.Parts {
		name, value := p.Text, &erlang.Term{Text: "true"}
		if isPair(&p) {
			name, value = p.Parts[0].Text, &p.Parts[1]
		} else if p.Kind != erlang.Atom {
			return fmt.Errorf("the element on line %d is not of the form {name, value}", p.Line)
		}
		if first, isDuplicate := seen[name]; isDuplicate && first != value.String() {
			return fmt.Errorf("%s has two different values: remove one", name)
		}
		seen[name] = value.String()
		if err := do(name, value); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

// converterMap maps option names to converters. A key may hold several space-separated names.
type converterMap map[string]converter

// optionList returns a converter that maps named options to key.name. Options that are not in special are
// converted as scalars. Unknown names are rejected later, when the dotted keys are read.
func optionList(special converterMap) converter {
	return func(s *Setting, key string, t *erlang.Term) error {
		return forEachPair(t, func(name string, value *erlang.Term) error {
			f := scalar
			for names, override := range special {
				if matchesName(names, name) {
					f = override
				}
			}
			return f(s, key+"."+strings.ReplaceAll(name, "-", "_"), value)
		})
	}
}

// namedValues returns a converter that applies f to each value with a user-defined name, under key.name.
func namedValues(f converter) converter {
	return func(s *Setting, key string, t *erlang.Term) error {
		return forEachPair(t, func(name string, value *erlang.Term) error { return f(s, key+"."+name, value) })
	}
}

// escapedNamedValues is like namedValues, but escapes each dot in a name with a backslash.
func escapedNamedValues(f converter) converter {
	return func(s *Setting, key string, t *erlang.Term) error {
		return forEachPair(t, func(name string, value *erlang.Term) error {
			return f(s, key+"."+strings.ReplaceAll(name, ".", `\.`), value)
		})
	}
}

// hostOf returns an address that is given as a text, or as a tuple of four or eight numbers.
func hostOf(t *erlang.Term) (string, error) {
	if t.Kind == erlang.String {
		return t.Text, nil
	}
	bits := map[int]int{4: 8, 8: 16}[len(t.Parts)]
	var b []byte
	for _, p := range t.Parts {
		n, err := strconv.ParseUint(p.Text, 10, bits)
		if err != nil || bits == 0 {
			b = nil
			break
		}
		if bits == 16 {
			b = append(b, byte(n>>8))
		}
		b = append(b, byte(n))
	}
	ip, ok := netip.AddrFromSlice(b)
	if !ok {
		return "", errors.New(`an address must have the form "127.0.0.1" or {127,0,0,1}`)
	}
	return ip.String(), nil
}

func convertIPAddress(s *Setting, key string, t *erlang.Term) error {
	host, err := hostOf(t)
	s.add(key, host)
	return err
}
