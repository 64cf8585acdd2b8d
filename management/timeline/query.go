package timeline

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"warren/internal/timetext"
)

const (
	limitDefault = 200
	limitMax     = 5000
)

// Query selects events. Empty texts select all.
type Query struct {
	SinceMs, UntilMs int64
	VHost, Queue     string
	Kind             Kind
	Incidents        bool // omit notices
	Limit            int
}

// ParseQuery reads the options of a command, or the parameters of a request.
func ParseQuery(vhost string, option func(name string) string, now time.Time) (Query, error) {
	q := Query{VHost: vhost, Queue: option("queue"), Kind: Kind(option("kind"))}
	var err error
	q.SinceMs, q.UntilMs, err = timetext.Period(cmp.Or(option("since"), "24h"), option("until"), now)
	if err != nil {
		return q, err
	}
	if q.Kind != "" && !slices.Contains(Kinds(), q.Kind) {
		return q, fmt.Errorf("kind must be one of %v, not '%s'", Kinds(), q.Kind)
	}
	q.Incidents, err = strconv.ParseBool(cmp.Or(option("incidents"), "false"))
	if err != nil {
		return q, fmt.Errorf("incidents must be true or false, not '%s'", option("incidents"))
	}
	q.Limit, err = strconv.Atoi(cmp.Or(option("limit"), strconv.Itoa(limitDefault)))
	if err != nil || q.Limit < 1 || q.Limit > limitMax {
		return q, fmt.Errorf("limit must be a number from 1 to %d, not '%s'", limitMax, option("limit"))
	}
	return q, nil
}

// selects reports whether an event matches. The events of a queue include those that can affect any queue.
func (q *Query) selects(e *Event) bool {
	switch {
	case e.BeginMs > q.UntilMs, e.EndMs < q.SinceMs && e.State != Ongoing:
		return false
	case e.Kind == Omitted:
		return e.Reason != Records && (q.Kind == "" || e.Reason == string(q.Kind))
	case q.Kind != "" && e.Kind != q.Kind, q.Incidents && !e.isIncident():
		return false
	case q.VHost != "" && e.VHost != "" && e.VHost != q.VHost:
		return false
	case q.Queue == "":
		return true
	case e.ObjectType == "queue":
		return e.Object == q.Queue
	}
	return e.Kind == Outage || e.Kind == Alarm || e.Reason == Unreachable || e.ObjectType == "policy"
}
