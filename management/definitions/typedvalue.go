package definitions

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	queueargs "warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/internal/typed"
	"warren/mq"
	"warren/mq/queuearg"
)

// exchangeUnits has the numeric arguments of exchanges.
var exchangeUnits = map[string]typed.Unit{queueargs.HistoryLength: typed.Count, queueargs.CacheSize: typed.Count, queueargs.CacheTTL: typed.Milliseconds}

// spelling returns how a JSON number or string was written.
func spelling(v any) (text string, ok bool) {
	switch v := v.(type) {
	case json.Number:
		return v.String(), true
	case string:
		return v, true
	}
	return "", false
}

// parseUnits reads a JSON number or string, such as 5, 5.0, "5" or "5MB".
func parseUnits(v any, unit typed.Unit) (int64, error) {
	text, ok := spelling(v)
	if !ok {
		text = fmt.Sprint(v)
	}
	return unit.Parse(text)
}

// ParseLimit reads the JSON value of a limit of a vhost or a user. A quota can be a size, such as "10GB".
func ParseLimit(name string, v any) (int64, error) {
	if name == meta.MaxBytesLimit {
		return parseUnits(v, typed.Bytes)
	}
	return parseUnits(v, typed.Count)
}

// CheckPolicyValue refuses the JSON value of a policy key if its author may have meant another.
func CheckPolicyValue(key string, v any) error { return checkUnambiguous(key, "", v) }

func checkUnambiguous(key, prefix string, v any) error {
	row, isTyped := typedRow(key, prefix)
	text, isSpelled := spelling(v)
	if !isTyped || !isSpelled {
		return nil
	}

	if err := row.CheckUnambiguous(text); err != nil {
		return fmt.Errorf("%s: %w", key, err)
	}
	return nil
}

// checkSettings records an error for each ambiguous value among the arguments of a queue, or the keys of a policy if
// prefix is empty.
func (r *record) checkSettings(key, prefix string) {
	if r.fromBackup {
		return
	}

	object, _ := r.fields[key].v.(map[string]jsonValue)
	for _, name := range slices.Sorted(maps.Keys(object)) {
		value := object[name]
		text, _ := value.v.(string)
		if _, isStoredAge := queuearg.ParseAge(text); isStoredAge && r.fromFile { // an export has them, so they keep their meaning
			continue
		}
		if err := checkUnambiguous(name, prefix, value.v); err != nil {
			r.errs.add(value.line, "%s: %v", r.description, err)
		}
	}
}

// A tool that declares a queue sends either texts or numbers, and expects them back. Terraform's attribute "arguments"
// has only texts, and "arguments_json" has numbers. A change therefore keeps the form that the queue has.

// KeepsTexts reports whether a changed argument of q must be given back as a text.
func KeepsTexts(q *meta.Queue, name string) bool {
	given := GivenArguments(q)
	if v, isSet := given.Get(name); isSet {
		return isText(v)
	}

	spellsValue := func(f mq.Field) bool { return isText(f.Value) && !isText(storedValue(q, f.Key)) }
	isOtherThanText := func(f mq.Field) bool { return !isText(f.Value) }
	return slices.ContainsFunc(given, spellsValue) && !slices.ContainsFunc(given, isOtherThanText)
}

func isText(v any) bool {
	_, isText := v.(string)
	return isText
}

func storedValue(q *meta.Queue, name string) any {
	v, _ := q.Args.Get(name)
	return v
}

// ChangedArguments returns the arguments that a change sets, from those that an operator gave.
func ChangedArguments(set mq.Table) mq.Table { return queueArguments(set, nil, false) }

// inFormOfQueue spells the numbers and Booleans of a change as texts if the queue keeps texts. Otherwise a text with a
// unit, as from a form of the web UI, becomes a number.
func inFormOfQueue(q *meta.Queue, set mq.Table) mq.Table {
	set = slices.Clone(set)
	for i, f := range set {
		if row, isTyped := typedRow(f.Key, "x-"); isTyped && row.Type != queuearg.Age {
			set[i].Value = inFormOf(q, row, f.Value)
		}
	}
	return set
}

func inFormOf(q *meta.Queue, row queuearg.Row, v any) any {
	switch v := v.(type) {
	case int64, bool:
		if KeepsTexts(q, row.Name) {
			return fmt.Sprint(v)
		}
	case string:
		stored, err := row.Read(v)
		if err == nil && fmt.Sprint(stored) != v && !KeepsTexts(q, row.Name) {
			return stored
		}
	}
	return v
}
