package managementtest

import (
	"context"
	"errors"
	"strings"

	"warren/fsm/fork"
	"warren/fsm/meta"
	"warren/fsm/stream"
	"warren/management/backup"
	"warren/mq"
)

// StoredMessage is a message and the ID of its queue.
type StoredMessage struct {
	Queue   mq.QueueID
	Message mq.Stored
}

// Capture returns a snapshot that yields StoredMessages, and then fails with CaptureErr if that is set.
func (n *Node) Capture(_ context.Context, partial bool) (backup.Captured, error) {
	c := fakeSnapshot{n}
	if omitted := c.Omitted(); len(omitted) > 0 && !partial {
		return nil, backup.UnavailableError(omitted)
	}
	return c, nil
}

type fakeSnapshot struct{ n *Node }

func (c fakeSnapshot) Each(_ context.Context, f func(mq.QueueID, *mq.Stored) error) error {
	for i := range c.n.StoredMessages {
		if err := f(c.n.StoredMessages[i].Queue, &c.n.StoredMessages[i].Message); err != nil {
			return err
		}
	}
	return c.n.CaptureErr
}

func (fakeSnapshot) EachPart(context.Context, func(mq.QueueID, stream.Part) error) error { return nil }

// RestoreStream fails, because a Node keeps no streams.
func (n *Node) RestoreStream(context.Context, *meta.Queue, uint64, []stream.Part) (int, bool, error) {
	return 0, false, errors.ErrUnsupported
}

// RescueStream fails, because a Node keeps no streams.
func (n *Node) RescueStream(context.Context, *meta.Queue, uint64, []stream.Part) (int, error) {
	return 0, errors.ErrUnsupported
}

// Holds recognizes no message.
func (n *Node) Holds(_ context.Context, messages []fork.Message) ([]bool, error) {
	return make([]bool, len(messages)), nil
}

// ListUndone lists nothing, because a Node has no trash.
func (n *Node) ListUndone(context.Context, *meta.Queue, mq.Seq) (fork.UndonePage, error) {
	return fork.UndonePage{}, nil
}

// FindRestoreProblem finds none, because a Node has no limits.
func (n *Node) FindRestoreProblem(context.Context, *meta.Queue, uint64, []mq.Stored) (string, error) {
	return "", nil
}

func (fakeSnapshot) Source() backup.Source { return backup.Source{Role: meta.SitePrimary} }

func (fakeSnapshot) Origin() *fork.Message { return nil }

// Omitted returns the queues named lost*.
func (c fakeSnapshot) Omitted() (queues []*meta.Queue) {
	for q := range c.View().AllQueues() {
		if strings.HasPrefix(q.Name, "lost") {
			queues = append(queues, q)
		}
	}
	return queues
}

func (c fakeSnapshot) View() *meta.View { return c.n.View() }

func (fakeSnapshot) Close(context.Context) {}

// RestoreMessages adds to StoredMessages.
func (n *Node) RestoreMessages(_ context.Context, target *meta.Queue, _ uint64, messages []mq.Stored) (int, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range messages {
		n.StoredMessages = append(n.StoredMessages, StoredMessage{target.ID, m})
	}
	return len(messages), n.Err
}
