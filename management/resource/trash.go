package resource

import (
	"cmp"
	"maps"
	"math"
	"net/url"
	"slices"
	"strings"
	"time"

	"warren/fsm/meta"
	"warren/internal/jsonnumber"
	"warren/internal/timetext"
	"warren/internal/typed"
	"warren/management/api"
	"warren/mq"
)

// The default and the maximum number of entries in a response.
const trashLimitDefault, trashLimitMax = 1000, 100_000

func trashRoutes() []route {
	return []route{
		{"GET /api/warren/trash", operators, listTrash},
		{"DELETE /api/warren/trash", operators, emptyTrash},
		{"PUT /api/warren/trash/retention", administrator, setTrashRetention},
		{"GET /api/warren/trash/{entry}", operators, withLoaded((*request).trashIDFromPath, showTrashEntry)},
		{"DELETE /api/warren/trash/{entry}", operators, withLoaded((*request).trashIDFromPath, eraseTrashEntry)},
		{"POST /api/warren/trash/{entry}/undo", operators, withLoaded((*request).trashIDFromPath, undoTrashEntry)},
		{"POST /api/warren/queues/{vhost}/{queue}/replay", operators, withLoaded((*request).queueFromPath, replayQueue)},
	}
}

func (q *request) trashIDFromPath() (mq.TrashID, error) {
	id, err := mq.ParseTrashID(q.PathValue("entry"))
	if err != nil {
		return 0, notFound()
	}
	return id, nil
}

func listTrash(q *request) (any, error) {
	limit, err := q.amountParam("limit", typed.Count, trashLimitDefault, trashLimitMax)
	if err != nil {
		return nil, err
	}
	return q.node.Trash.List(q.ctx, q.caller(), q.URL.Query().Get("vhost"), int(limit))
}

func showTrashEntry(q *request, id mq.TrashID) (any, error) {
	return q.node.Trash.Find(q.ctx, q.caller(), id)
}

func eraseTrashEntry(q *request, id mq.TrashID) (any, error) {
	_, err := q.node.Trash.Erase(q.ctx, q.caller(), id)
	return nil, err
}

// emptyTrash refuses every request that may have been meant to erase less.
func emptyTrash(q *request) (any, error) {
	if strings.HasSuffix(q.URL.Path, "/") { // an empty ID
		return nil, notFound()
	}

	query, err := url.ParseQuery(q.URL.RawQuery)
	query.Del(boundParameter)
	namesOneVHost := slices.Equal(slices.Collect(maps.Keys(query)), []string{"vhost"}) && len(query["vhost"]) == 1 && query.Get("vhost") != ""
	if err != nil || len(query) > 0 && !namesOneVHost {
		return nil, badRequest("the only parameter is vhost, with the name of one vhost: omit it to erase the entries of all")
	}

	if q.removal.Bound.IsSet {
		list, err := q.node.Trash.List(q.ctx, q.caller(), query.Get("vhost"), 1)
		if err := cmp.Or(err, q.removal.Bound.Check(int64(list.Total), "entries")); err != nil {
			return nil, err
		}
	}

	_, err = q.node.Trash.Empty(q.ctx, q.caller(), query.Get("vhost"))
	return nil, err
}

type retentionBody struct {
	RetentionMs *jsonnumber.Milliseconds `json:"retention_ms"`
	DryRun      bool                     `json:"dry_run,omitempty"`
}

func setTrashRetention(q *request) (any, error) {
	var b retentionBody
	if err := q.decodeBody(&b); err != nil {
		return nil, err
	}

	const msMax = math.MaxInt64 / jsonnumber.Milliseconds(time.Millisecond)
	if b.RetentionMs == nil || *b.RetentionMs < 0 || *b.RetentionMs > msMax {
		return nil, badRequest("'retention_ms' must be 0, which erases the trash and turns it off, or from a second to ten years")
	}
	if b.DryRun {
		q.isDryRun = true
		return b, nil
	}
	return nil, q.node.Trash.SetRetention(q.ctx, time.Duration(*b.RetentionMs)*time.Millisecond)
}

func undoTrashEntry(q *request, id mq.TrashID) (any, error) {
	var options api.UndoOptions
	if q.ContentLength != 0 {
		if err := q.decodeBody(&options); err != nil {
			return nil, err
		}
	}
	return q.node.Trash.Undo(q.ctx, q.caller(), id, options)
}

type replayBody struct {
	Since  timeField `json:"since"`
	Until  timeField `json:"until"`
	Zone   string    `json:"zone"`
	Header *string   `json:"header"`
	To     string    `json:"to"`
	Force  bool      `json:"force"`
	DryRun bool      `json:"dry_run"`
}

func replayQueue(q *request, x *meta.Queue) (any, error) {
	var b replayBody
	if err := q.decodeBody(&b); err != nil {
		return nil, err
	}

	sinceMs, untilMs, err := timetext.Period(inZone(string(b.Since), b.Zone), inZone(string(b.Until), b.Zone), q.now())
	if err != nil {
		return nil, badRequest("%v", err)
	}

	options := api.ReplayOptions{SinceMs: sinceMs, UntilMs: untilMs, To: b.To, Force: b.Force, DryRun: b.DryRun}
	if options.Header, err = parseHeaderMatch(b.Header); err != nil {
		return nil, err
	}

	replay, err := q.node.Trash.Replay(q.ctx, q.caller(), x, options)
	replay.AskedSinceMs = max(sinceMs, 0)
	if untilMs != math.MaxInt64 {
		replay.AskedUntilMs = max(untilMs, 0)
	}
	return replay, err
}
