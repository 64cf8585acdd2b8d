package timeline

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"warren/internal/sortby"
	"warren/management/api"
	"warren/management/diagnosis"
	"warren/management/role"
	"warren/mq"
)

const (
	// MatchesMax bounds the records in a result, and also the messages in queues.
	MatchesMax = 200
	idBytesMax = 255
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
}

// Search selects messages. Without an ID, it selects the latest records of Queue.
type Search struct {
	ID    string `json:"id"`
	VHost string `json:"vhost"`
	Queue string `json:"queue"`
}

// Check returns an error that says what is wrong with a Search.
func (s Search) Check() error {
	if s.ID == "" && s.Queue == "" {
		return errors.New("give a message_id or correlation_id, or a queue whose dropped messages to list")
	}
	if len(s.ID) > idBytesMax {
		return fmt.Errorf("an ID has at most %d bytes", idBytesMax)
	}
	return nil
}

// RecordQuery is a Search among the vhosts that an operator can access.
type RecordQuery struct {
	Search
	Accessible map[string]uint64 `json:"accessible"` // the version of each vhost; nil for all
}

// Covers reports whether the query includes the records of a subject. A search for an ID includes the exchanges, because
// the message may have been lost on its way to the queue.
func (q *RecordQuery) Covers(s Subject, vhostVersion uint64) bool {
	version, isListed := q.Accessible[s.VHost]
	inVHost := (q.VHost == "" || q.VHost == s.VHost) && (q.Accessible == nil || isListed && version == vhostVersion)
	if s.ObjectType == "exchange" && q.ID != "" {
		return inVHost
	}
	return inVHost && (q.Queue == "" || s.ObjectType == "queue" && s.Object == q.Queue)
}

// RecordResult is the response to a RecordQuery.
type RecordResult struct {
	Records []Message `json:"records"`
	More    bool      `json:"more"`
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
}

func (f *Found) addMatch(m Message) {
	f.Matches = append(f.Matches, Match{m, m.describe(diagnosis.Values{"n": 1})})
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
	result := s.Source.SearchRecords(ctx, RecordQuery{Search: search, Accessible: s.accessibleVHosts(ctx, v, caller, search.Queue)})
	records, err := s.readableRecords(ctx, caller, result.Records)
	if err != nil {
		return f, err
	}
	sortby.StableFunc(records, func(a, b Message) int { return cmp.Compare(a.TimeMs, b.TimeMs) })
	for _, m := range slices.Concat(records[max(0, len(records)-MatchesMax):], queued[:min(len(queued), MatchesMax)]) {
		f.addMatch(m)
	}
	if result.More || len(f.Matches) < len(records)+len(queued) {
		f.addCaveat(textMoreMatches, 0, nil)
	}
	f.addCaveatAbout(textSilentNodes, result.SilentNodes)
	f.addGaps(v, result.Gaps)
	f.Caveats = append(f.Caveats, s.pointToTrash(ctx, v, caller, f.Matches, result.Gaps)...)
	return f, nil
}

// accessibleVHosts returns nil for an administrator, who also sees the records of deleted vhosts. If a queue is named,
// it omits the vhosts in which the caller may not read it, so that those records do not count towards MatchesMax.
func (s *Service) accessibleVHosts(ctx context.Context, v role.View, caller api.Caller, queue string) map[string]uint64 {
	if v.Visibility.User.Has("administrator") {
		return nil
	}
	versions := map[string]uint64{}
	for h := range v.VHosts() {
		if !v.Visibility.CanAccess(h.Name) {
			continue
		}
		if queue == "" || !isRefusedOrGone(s.Messages.MayReadRecord(ctx, caller, h.Name, "queue", queue, "")) {
			versions[h.Name] = v.Unfiltered().VHostVersion(h.Name)
		}
	}
	return versions
}

func (s *Service) readableRecords(ctx context.Context, caller api.Caller, all []Message) (readable []Message, err error) {
	for _, r := range all {
		err := s.Messages.MayReadRecord(ctx, caller, r.VHost, r.ObjectType, r.Object, r.RoutingKey)
		if err == nil {
			readable = append(readable, r)
		} else if !isRefusedOrGone(err) {
			return nil, err
		}
	}
	return readable, nil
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
