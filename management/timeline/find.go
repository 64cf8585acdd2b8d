package timeline

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"warren/management/api"
	"warren/management/diagnosis"
	"warren/management/role"
	"warren/mq"
)

const (
	// MatchesMax bounds the messages in queues, and is the default of Search.Limit.
	MatchesMax = 200
	// namedMax is how many objects a caveat names.
	namedMax = 5
)

// Queued is the Kind of a Match that is still in its queue, or kept there for a replay. Its Reason is its state there.
const Queued Kind = "queued"

// Message is the place or the fate of a message.
type Message struct {
	Subject
	TimeMs        int64  `json:"time,omitempty"`     // when it was dropped or acknowledged
	Position      uint64 `json:"position,omitempty"` // where it is in its queue
	Exchange      string `json:"exchange"`
	RoutingKey    string `json:"routing_key"`
	MessageID     string `json:"message_id"`
	CorrelationID string `json:"correlation_id"`
	User          string `json:"user,omitempty"` // whose publish was refused
	// Place orders the records of one millisecond. It is only sent between nodes.
	Place uint64 `json:"place,omitempty"`
}

// IsRefused reports whether the message was never published.
func (m *Message) IsRefused() bool { return m.User != "" }

// RecordResult is the response to a RecordQuery.
type RecordResult struct {
	Records []Message `json:"records"`
	More    bool      `json:"more"`
	// IsPaged is always set, because release 994c2204 discards the cursors of a result without it.
	IsPaged bool `json:"paged,omitempty"`
	// Gaps are the events of messages without a record, of crashes, and those of the kind Omitted.
	Gaps        []*Event `json:"gaps"`
	SilentNodes []string `json:"-"`
}

// Match is a Message with its description.
type Match struct {
	Message
	diagnosis.Phrase
}

// Found is the result of a Search.
type Found struct {
	Matches []Match `json:"matches"` // the records, oldest first, and then the messages in queues
	// Caveats are the reasons why matches may be missing, and the entries of the trash that may have them.
	Caveats []diagnosis.Phrase `json:"caveats"`
	// Next is the parameter "before" of the search for older records, if there are any.
	Next string `json:"next,omitempty"`
}

func (f *Found) addMatch(m Message) {
	v := diagnosis.Values{"n": 1}
	if m.IsRefused() {
		v["user"] = m.User
	}

	m.Place = 0
	f.Matches = append(f.Matches, Match{m, m.describe(v)})
}

func joinNames(names []string) string {
	slices.Sort(names)
	names = slices.Compact(names)
	if len(names) > namedMax {
		names = append(names[:namedMax], "…")
	}
	return strings.Join(names, ", ")
}

func (f *Found) addCaveat(template string, n uint64, names []string) {
	if !slices.ContainsFunc(f.Caveats, func(p diagnosis.Phrase) bool { return p.Template == template }) {
		f.Caveats = append(f.Caveats, diagnosis.NewPhrase(template, diagnosis.Values{"n": n, "names": joinNames(names)}))
	}
}

// addCaveatAbout adds a caveat unless names is empty.
func (f *Found) addCaveatAbout(template string, names []string) {
	if len(names) > 0 {
		f.addCaveat(template, uint64(len(names)), names)
	}
}

// Find searches the queues and the records that the caller may read. The queues come first, so that a message that is
// dropped meanwhile is found in one of them.
func (s *Service) Find(ctx context.Context, v role.View, caller api.Caller, search Search) (Found, error) {
	f := Found{Matches: []Match{}, Caveats: []diagnosis.Phrase{}}
	f.Caveats = append(f.Caveats, CheckQueueName(v, search.VHost, search.Queue)...)
	queued, err := s.searchQueues(ctx, v, caller, search, &f)
	if err != nil {
		return f, err
	}

	result := s.Source.SearchRecords(ctx, s.scopeSearch(ctx, v, caller, search))
	records, err := s.readableRecords(ctx, caller, result.Records)
	if err != nil {
		return f, err
	}

	for _, m := range slices.Concat(records, queued[:min(len(queued), MatchesMax)]) {
		f.addMatch(m)
	}
	if result.More && len(records) > 0 {
		f.Next = records[0].Cursor().String()
	}

	if result.More || len(queued) > MatchesMax {
		f.addCaveat(TextMoreMatches, 0, nil)
	}
	f.addCaveatAbout(textSilentNodes, result.SilentNodes)
	f.addGaps(v, result.Gaps)
	f.Caveats = append(f.Caveats, s.pointToTrash(ctx, v, caller, f.Matches, result.Gaps)...)
	return f, nil
}

// scopeSearch limits a search to the caller's vhosts, unless that is an administrator, who also sees the records of deleted
// ones. It omits the vhosts in which the named queue or exchange is closed to the caller, so that the result does not tell
// how many records it has.
func (s *Service) scopeSearch(ctx context.Context, v role.View, caller api.Caller, search Search) RecordQuery {
	q := RecordQuery{Search: search}
	if v.Visibility.User.Has("administrator") {
		return q
	}

	q.Accessible = map[string]uint64{}
	for h := range v.VHosts() {
		switch {
		case !v.Visibility.CanAccess(h.Name):
		case q.Exchange != "" && !v.Visibility.Exchange(h.Name, q.Exchange):
		case q.Queue != "" && isRefusedOrGone(s.Messages.MayReadRecord(ctx, caller, h.Name, "queue", q.Queue, "")):
		default:
			q.Accessible[h.Name] = v.Unfiltered().VHostVersion(h.Name)
			if v.Visibility.Administers(h.Name) {
				q.Administered = append(q.Administered, h.Name)
			}
		}
	}
	return q
}

// readableRecords applies the permissions of queues and exchanges.
func (s *Service) readableRecords(ctx context.Context, caller api.Caller, all []Message) (readable []Message, err error) {
	type source struct {
		Subject
		routingKey string
	}
	decisions := map[source]error{} // each may ask an external backend

	for _, r := range all {
		err, isDecided := decisions[source{r.Subject, r.RoutingKey}]
		if !isDecided {
			err = s.mayRead(ctx, caller, &r)
			decisions[source{r.Subject, r.RoutingKey}] = err
		}

		if err == nil {
			readable = append(readable, r)
		} else if !isRefusedOrGone(err) {
			return nil, err
		}
	}
	return readable, nil
}

func (s *Service) mayRead(ctx context.Context, caller api.Caller, m *Message) error {
	objectType := m.ObjectType
	if m.IsRefused() {
		objectType = RefusedPublish
	}
	return s.Messages.MayReadRecord(ctx, caller, m.VHost, objectType, m.Object, m.RoutingKey)
}

func isRefusedOrGone(err error) bool {
	e, ok := errors.AsType[*mq.Error](err)
	return ok && (e.Code == mq.AccessRefused || e.Code == mq.NotAllowed || e.Code == mq.NotFound)
}

func (f *Found) addGaps(v role.View, gaps []*Event) {
	var n uint64
	var names []string
	var latest *Event
	for _, e := range gaps {
		switch {
		case e.Reason == Damaged:
			f.addCaveat(textDamaged, 0, nil)
		case e.Kind == Omitted:
			f.addCaveat(textOverwritten, 0, nil)
		case e.Reason == Recovered:
			f.addCaveat(textCrashed, 0, nil)
		case isVisible(v, e):
			n += e.Unrecorded
			names = append(names, e.Object)
			if latest == nil || e.EndMs > latest.EndMs {
				latest = e
			}
		}
	}
	if n > 0 {
		f.Caveats = append(f.Caveats, diagnosis.NewPhrase(textUnrecorded, diagnosis.Values{
			"n":      n,
			"names":  joinNames(names),
			"time":   time.UnixMilli(latest.EndMs).UTC().Format(time.RFC3339),
			"reason": latest.Reason,
		}))
	}
}
