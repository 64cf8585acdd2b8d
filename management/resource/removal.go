package resource

import (
	"net/url"
	"strings"

	"warren/fsm/meta"
	"warren/internal/typed"
	"warren/management/api"
	"warren/management/command"
	"warren/mq"
)

// beginRemoval applies the parameter permanent to all that a request removes. It precedes every change, so that no route
// can overlook the parameter.
func (q *request) beginRemoval() error {
	if isRead(q.Request) {
		return nil
	}

	permanent, err := parsePermanent(q.URL.RawQuery)
	if err != nil {
		return err
	}
	q.removal = command.NewRemoval(q.view.Unfiltered(), q.operator.Name, permanent)
	q.ctx = mq.WithDisposal(q.ctx, q.removal.Disposal)
	return nil
}

// parsePermanent refuses what it cannot read, because the caller would believe that the data is erased.
func parsePermanent(rawQuery string) (bool, error) {
	query, err := url.ParseQuery(rawQuery)
	values := query["permanent"]
	switch {
	case err != nil && strings.Contains(rawQuery, "permanent"):
		return false, badRequest("the query is malformed: %v", err)
	case values == nil:
		return false, nil
	}

	text := strings.Join(values, ",")
	isPermanent, err := typed.Bool(text)
	if err != nil {
		return false, badRequest("permanent must be true or false, not '%s'", text)
	}
	return isPermanent, nil
}

// nameTrash names the entries of the trash that the request may have made.
func (q *request) nameTrash(ids []string) {
	if len(ids) > 0 {
		q.respHeader.Set(api.TrashHeader, strings.Join(ids, ","))
	}
}

// nameTrashOf is nameTrash for a deleted exchange or vhost, or for a changed policy.
func (q *request) nameTrashOf(kind meta.TrashKind, vhost, name string) {
	q.nameTrash(q.removal.OfObject(q.node.Metadata.View(), kind, vhost, name))
}
