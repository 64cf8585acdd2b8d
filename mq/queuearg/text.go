package queuearg

import (
	"fmt"

	"warren/internal/typed"
	"warren/mq"
)

// IsTyped reports whether the row's value is a number, a duration or a Boolean, which people spell in many ways.
func (r Row) IsTyped() bool { return r.Type == Integer || r.Type == Boolean || r.Type == Age }

// Read converts a text to the value that a queue or a policy stores, such as 90min to 5400000. That is always a value of
// RabbitMQ's form, so that an export and an older node can use it.
func (r Row) Read(text string) (any, error) {
	switch r.Type {
	case Integer:
		return r.Unit.Parse(text)
	case Boolean:
		return typed.Bool(text)
	case Age:
		return readAge(text)
	}
	return text, nil
}

func readAge(text string) (string, error) {
	if _, isAge := ParseAge(text); isAge || isZeroAge(text) {
		return text, nil
	}

	d, err := typed.Duration(text)
	if err == nil && d.Nanoseconds()%1e9 != 0 {
		err = fmt.Errorf("%q must be a whole number of seconds", text)
	}
	return typed.FormatDuration(d), err
}

// CheckUnambiguous refuses a text that its author may have meant differently from how Read takes it. 30M is 30 months in
// RabbitMQ's ages. Warren's own ages may be stored like that, but a person may mean minutes.
func (r Row) CheckUnambiguous(text string) error {
	_, err := r.Read(text)
	if r.Type == Age && r.Own {
		_, err = typed.Duration(text)
	}

	if typed.IsAmbiguous(err) {
		return err
	}
	return nil
}

// Describe spells a stored value with its unit, so that its reader sees what was understood.
func (r Row) Describe(v any) string {
	if n, isInteger := mq.Int(v); isInteger {
		return r.Unit.Describe(n)
	}

	text := fmt.Sprint(v)
	if ms, isAge := ParseAge(text); isAge && r.Type == Age {
		return typed.DescribeDuration(mq.Duration(ms))
	}
	return text
}
