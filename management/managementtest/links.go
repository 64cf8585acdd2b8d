package managementtest

import (
	"context"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// Links implements api.Links with a fixed list.
type Links struct {
	api.Links
	All       []api.LinkStatus
	Restarted []api.LinkID
}

func (l *Links) List(context.Context) ([]api.LinkStatus, error) { return l.Local(), nil }

func (l *Links) Local() []api.LinkStatus { return slices.Clone(l.All) }

// Restart adds to Restarted.
func (l *Links) Restart(_ context.Context, id api.LinkID) error {
	l.Restarted = append(l.Restarted, id)
	return nil
}

// CheckLink rejects a value with the key "invalid" and, unless lenient is set, one with frame_max=1. It reports
// a local end for a value with the URI amqp://.
func (n *Node) CheckLink(p meta.Parameter, lenient bool) (local string, err error) {
	if strings.Contains(p.Value, `"invalid"`) {
		return "", mq.Errorf(mq.PreconditionFailed, "Validation failed\n\ninvalid: unknown key\n")
	}
	if !lenient && strings.Contains(p.Value, `frame_max=1"`) {
		return "", mq.Errorf(mq.PreconditionFailed, "Validation failed\n\nframe_max is too small\n")
	}
	if strings.Contains(p.Value, `"amqp://"`) {
		local = "src-uri"
	}
	return local, nil
}
