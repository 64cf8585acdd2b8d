package command

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
	"warren/mq"
	"warren/mq/fieldtable"
	"warren/mq/queuearg"
)

// The placeholders of options that name queue arguments. The shell completes them from the table of arguments.
const (
	ArgumentPlaceholder   = "<argument>"
	AssignmentPlaceholder = "<argument>=<value>"
)

// checkChangeOptions refuses the options of change_queue that do not go together.
func (t *task) checkChangeOptions() error {
	isGiven := func(option string) bool { return t.Options[option] != "" }
	switch {
	case isGiven("all") && (!isGiven("finish") || len(t.Args) > 0):
		return api.Refused(api.ExitUsage, "--all needs --finish, and takes no queue. To change many queues, use import_definitions --update")
	case !isGiven("all") && len(t.Args) == 0:
		return api.Refused(api.ExitUsage, "name a queue, or use --finish --all")
	case isGiven("finish") && slices.ContainsFunc([]string{"set", "unset", "durable", "permanent"}, isGiven):
		return api.Refused(api.ExitUsage, "--finish is a step of its own. Run it after the change, once all clients use the new declaration")
	}
	return nil
}

// parseChange reads the options of change_queue.
func (t *task) parseChange(q *meta.Queue) (change mq.QueueChange, err error) {
	change = mq.QueueChange{Name: t.arg(0), Durable: t.Options["durable"] != ""}
	if change.Unset, err = t.repeatedOption("unset"); err != nil {
		return change, err
	}

	assignments, err := t.repeatedOption("set")
	if err != nil {
		return change, err
	}
	for _, assignment := range assignments {
		f, err := parseAssignment(q, assignment)
		if err != nil {
			return change, err
		}
		change.Set = append(change.Set, f)
	}

	if len(change.Set) == 0 && len(change.Unset) == 0 && !change.Durable {
		return change, api.Refused(api.ExitUsage, "give at least one of --set, --unset, --durable and --finish")
	}
	if err := CheckQueueChange(change); err != nil {
		return change, err
	}

	change.Set = definitions.ChangedArguments(change.Set)
	return change, nil
}

// changedArgumentsMax bounds the work of checking a change, which compares its names with each other.
const changedArgumentsMax = 1000

// CheckQueueChange refuses a change that exceeds the limits on input. The broker checks its meaning.
func CheckQueueChange(change mq.QueueChange) error {
	if len(change.Set)+len(change.Unset) > changedArgumentsMax {
		return api.Refused(api.ExitUsage, "a change can name at most %d arguments", changedArgumentsMax)
	}
	if err := fieldtable.CheckLimits(change.Set); err != nil {
		return api.Refused(api.ExitUsage, "the arguments are invalid: %v", err)
	}
	return nil
}

// parseAssignment reads key=value. The table of arguments gives the type, so that a routing key such as 123 stays a text.
func parseAssignment(q *meta.Queue, assignment string) (mq.Field, error) {
	key, text, hasValue := strings.Cut(assignment, "=")
	if !hasValue {
		return mq.Field{}, api.Refused(api.ExitUsage, "--set needs an argument and a value, as in x-message-ttl=60000, not '%s'", assignment)
	}

	switch row := queuearg.Argument(key); {
	case row.Name == "" && (!definitions.KeepsTexts(q, key) || strings.HasPrefix(text, `"`)):
		return parseUnknownArgument(key, text), nil
	case row.IsTyped():
		return parseTypedArgument(q, row, text)
	}
	return mq.Field{Key: key, Value: text}, nil
}

// parseTypedArgument checks a value. It stays a text if it is in double quotes, or if the queue keeps texts.
func parseTypedArgument(q *meta.Queue, row queuearg.Row, text string) (mq.Field, error) {
	isQuoted := len(text) > 1 && text[0] == '"' && text[len(text)-1] == '"'
	if isQuoted {
		text = text[1 : len(text)-1]
	}

	value, err := row.Read(text)
	if err := cmp.Or(err, row.CheckUnambiguous(text)); err != nil {
		return mq.Field{}, api.Refused(api.ExitUsage, "%s: %v. Its meaning: %s", row.Name, err, row.Description)
	}

	isText := isQuoted || row.Type == queuearg.Age || definitions.KeepsTexts(q, row.Name)
	if isText && !row.Exact {
		value = text
	}
	return mq.Field{Key: row.Name, Value: value}, nil
}

// parseUnknownArgument reads a value as JSON, or else as text. null is a text, because a change cannot tell it from no value.
func parseUnknownArgument(key, text string) mq.Field {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()

	var value any
	if !json.Valid([]byte(text)) || d.Decode(&value) != nil || value == nil {
		return mq.Field{Key: key, Value: text}
	}
	return api.TableField(key, value)
}

// ChangeableArguments lists the arguments that have an effect and can change.
func ChangeableArguments() (terms []Term) {
	byName := func(a, b queuearg.Row) int { return strings.Compare(a.Name, b.Name) }
	for _, row := range slices.SortedFunc(queuearg.All(), byName) {
		hasEffect := row.Support == queuearg.Supported || row.Support == queuearg.StreamsOnly && row.Streams == queuearg.StreamSupports
		if row.IsArgument() && hasEffect && row.Fixed == "" {
			terms = append(terms, Term{row.Name, row.Description})
		}
	}
	return terms
}

// CompleteAssignment offers the arguments and, after the equals sign, the values of one that has few.
func CompleteAssignment(partial string) (terms []Term) {
	key, _, hasKey := strings.Cut(partial, "=")
	if !hasKey {
		for _, t := range ChangeableArguments() {
			terms = append(terms, Term{t.Name + "=", t.Help})
		}
		return terms
	}

	row := queuearg.Argument(key)
	values := row.Values
	if row.Type == queuearg.Boolean {
		values = []string{"true", "false"}
	}
	for _, value := range values {
		terms = append(terms, Term{key + "=" + value, row.Description})
	}
	return terms
}
