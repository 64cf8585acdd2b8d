package resource

import (
	"encoding/json"
	"slices"

	"warren/fsm/meta"
	"warren/management/command"
	"warren/management/definitions"
	"warren/mq"
)

func queueChangeRoutes() []route {
	return []route{
		{"POST /api/warren/queues/{vhost}/{queue}/change", operators, withLoaded((*request).queueFromPath, changeQueue)},
		{"POST /api/warren/queues/{vhost}/{queue}/finish-change", operators, withLoaded((*request).queueFromPath, finishChange)},
	}
}

type changeBody struct {
	Set     json.RawMessage `json:"set"`
	Unset   []string        `json:"unset"`
	Durable bool            `json:"durable"`
	DryRun  bool            `json:"dry_run"`
}

func (q *request) queueChanges() command.QueueChanges {
	return command.QueueChanges{
		Changer:    q.node.QueueChanger,
		Explainer:  q.node.Explainer,
		Metadata:   q.node.Metadata,
		Caller:     q.caller(),
		Visibility: q.visibility(),
		Removal:    q.removal,
	}
}

func changeQueue(q *request, x *meta.Queue) (any, error) {
	if err := q.checkParameters("dry_run", "permanent", boundParameter); err != nil {
		return nil, err
	}
	if err := q.checkBoolParams("dry_run"); err != nil {
		return nil, err
	}

	var b changeBody
	if err := q.decodeBody(&b); err != nil {
		return nil, err
	}
	change, err := b.toChange(x)
	if err != nil {
		return nil, err
	}

	if b.DryRun || q.boolParam("dry_run") {
		q.isDryRun = true
		return q.queueChanges().Preview(q.ctx, x.VHost, change)
	}
	if change.Durable && !x.Durable {
		q.extendTimeout(command.MoveTimeout)
	}

	defer q.nameTrashOf(meta.TrashedByChange, x.VHost, x.Name)
	return q.queueChanges().Apply(q.ctx, x.VHost, change)
}

func (b *changeBody) toChange(q *meta.Queue) (mq.QueueChange, error) {
	set, err := definitions.ParseChangedArguments(q, b.Set)
	if err != nil {
		return mq.QueueChange{}, badRequest("'set' must be an object of arguments: %v", err)
	}
	for _, f := range set {
		if f.Value == nil {
			return mq.QueueChange{}, badRequest("'%s' is null: to remove an argument, name it in 'unset'", f.Key)
		}
	}

	change := mq.QueueChange{Name: q.Name, Set: set, Unset: b.Unset, Durable: b.Durable}
	if len(set) == 0 && len(b.Unset) == 0 && !b.Durable {
		return change, badRequest("the change is empty: give 'set', 'unset' or \"durable\": true")
	}
	return change, command.CheckQueueChange(change)
}

func finishChange(q *request, x *meta.Queue) (any, error) {
	// The route has no options. One such as dry_run must not be overlooked.
	if err := q.checkParameters(); err != nil {
		return nil, err
	}
	if q.ContentLength != 0 {
		if err := q.decodeBody(&struct{}{}); err != nil {
			return nil, err
		}
	}

	_, err := q.node.QueueChanger.FinishChange(q.ctx, q.caller(), x.VHost, x.Name)
	return nil, err
}

// checkParameters refuses any other query parameter, because a mistyped dry run would make the change.
func (q *request) checkParameters(known ...string) error {
	for name := range q.URL.Query() {
		if !slices.Contains(known, name) {
			return badRequest("this route has no query parameter '%s'", name)
		}
	}
	return nil
}
