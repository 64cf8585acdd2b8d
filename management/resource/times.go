package resource

import (
	"encoding/json"
	"errors"
	"math"
	"strings"
	"time"

	"warren/internal/jsonnumber"
	"warren/internal/timetext"
	"warren/internal/typed"
)

// now returns the cluster's time.
func (q *request) now() time.Time { return q.node.Metadata.Clock().Now() }

// timeParam reads a time, or the milliseconds since the Unix epoch. It returns 0 if the parameter is absent.
func (q *request) timeParam(name string) (ms int64, err error) {
	text := q.URL.Query().Get(name)
	if strings.Trim(text, "0123456789") == "" {
		n, err := q.amountParam(name, typed.Count, 0, math.MaxInt64)
		return int64(n), err
	}

	t, err := timetext.Past(name, inZone(text, q.URL.Query().Get("zone")), q.now())
	if err != nil {
		return 0, badRequest("%v", err)
	}
	return max(t.UnixMilli(), 0), nil
}

// inZone adds a zone to a time that names none. An age, and a time with a zone, stay as they are.
func inZone(text, zone string) string {
	if _, err := timetext.Past("", text+" Etc/UTC", time.Time{}); err != nil || zone == "" {
		return text
	}
	return text + " " + zone
}

// timeField is a time as package timetext reads it. JSON can also give it in milliseconds since the Unix epoch.
type timeField string

// UnmarshalJSON implements json.Unmarshaler.
func (f *timeField) UnmarshalJSON(text []byte) error {
	if string(text) == `""` { // an empty end would replay everything up to now
		return errors.New("a time must not be empty")
	}
	if text[0] == '"' || string(text) == "null" {
		return json.Unmarshal(text, (*string)(f))
	}

	ms, err := jsonnumber.ParseInt(string(text))
	if err != nil || ms < 0 {
		return errors.New("a time must be a text such as \"30m\", or the milliseconds since the Unix epoch")
	}

	const endOfYear9999Ms = 253_402_300_799_999
	*f = timeField(time.UnixMilli(min(ms, endOfYear9999Ms)).UTC().Format(time.RFC3339Nano))
	return nil
}
