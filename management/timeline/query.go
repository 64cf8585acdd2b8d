package timeline

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/internal/timetext"
	"warren/internal/typed"
	"warren/management/amount"
)

const (
	limitDefault = 200
	limitMax     = 5000
)

// Query selects events. Empty texts select all.
type Query struct {
	SinceMs, UntilMs int64
	VHost, Queue     string
	User             string
	Kinds            []Kind
	Incidents        bool // omit notices
	Temporary        bool // include the notices about temporary queues, as Queue and Kinds do
	Limit            int
}

// ParseQuery reads the options of a command, or the parameters of a request.
func ParseQuery(vhost string, option func(name string) string, now time.Time) (Query, error) {
	q := Query{VHost: vhost, Queue: option("queue"), User: option("user")}
	var err error
	q.SinceMs, q.UntilMs, err = timetext.Period(cmp.Or(option("since"), "24h"), option("until"), now)
	if err != nil {
		return q, err
	}

	for name := range strings.FieldsFuncSeq(option("kind"), func(r rune) bool { return r == ',' }) {
		if !slices.Contains(Kinds(), Kind(name)) {
			return q, fmt.Errorf("kind must be one of %v, not '%s'", Kinds(), name)
		}
		q.Kinds = append(q.Kinds, Kind(name))
	}

	for name, flag := range map[string]*bool{"incidents": &q.Incidents, "temporary": &q.Temporary} {
		*flag, err = typed.Bool(cmp.Or(option(name), "false"))
		if err != nil {
			return q, fmt.Errorf("%s must be true or false, not '%s'", name, option(name))
		}
	}

	limit, err := amount.Parse("limit", cmp.Or(option("limit"), strconv.Itoa(limitDefault)), typed.Count, 1, limitMax)
	q.Limit = int(limit)
	return q, err
}

// selects reports whether an event matches. The events of a queue include those that can affect any queue.
func (q *Query) selects(e *Event) bool {
	switch {
	case e.BeginMs > q.UntilMs, e.EndMs < q.SinceMs && e.State != Ongoing:
		return false
	case e.Kind == Omitted:
		return e.Reason != Records && e.Reason != RefusedRecords && q.selectsKind(Kind(e.Reason))
	case !q.selectsKind(e.Kind), q.Incidents && !e.isIncident(), q.User != "" && e.User != q.User:
		return false
	case q.VHost != "" && e.VHost != "" && e.VHost != q.VHost:
		return false
	case q.VHost != "" && e.VHost == "" && e.Kind == ClientError: // a login can fail before its client has named a vhost
		return false
	case q.Queue == "":
		return true
	case e.ObjectType == "queue":
		return e.Object == q.Queue
	}
	return e.Kind == Outage || e.Kind == Alarm || e.Reason == Unreachable || e.ObjectType == "policy"
}

func (q *Query) selectsKind(k Kind) bool { return len(q.Kinds) == 0 || slices.Contains(q.Kinds, k) }

// hidesAsTemporary reports whether a selected event is only the routine of a queue that ends with its client. An RPC
// client can have one such queue for each request.
func (q *Query) hidesAsTemporary(e *Event) bool {
	isAskedFor := q.Temporary || q.Queue != "" || len(q.Kinds) > 0
	return e.Temporary && !e.isIncident() && !isAskedFor
}
