package managementtest

import (
	"context"
	"errors"

	"warren/fsm/meta"
	"warren/fsm/stream"
	"warren/management/api"
	"warren/mq"
)

// StoredMessage is a message and the ID of its queue.
type StoredMessage struct {
	Queue   mq.QueueID
	Message mq.Stored
}

// Capture returns a snapshot that yields StoredMessages, and then fails with CaptureErr if that is set.
func (n *Node) Capture(context.Context) (api.Captured, error) { return fakeSnapshot{n}, nil }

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
