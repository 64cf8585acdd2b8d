package standby

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/internal/tuning"
	"warren/mq"
)

const (
	pieceBytesMax = 256 << 10
	// alarmBytesMax is how much a group may receive during a resource alarm.
	alarmBytesMax = 16 << 20
	// stepTimeout is how long a group of this cluster may take for one step. It allows for an election.
	stepTimeout = 20 * time.Second
)

// transfer stages one group's part of a round: its images, and then the messages that they lack.
type transfer struct {
	*round
	group  *groupCut
	pieces uint64
	wants  []byte // encoded; set by copyImages
}

func (t *transfer) copyImages(ctx context.Context) (err error) {
	t.wants, err = t.copyRecords(ctx, request{Op: opImages, Capture: t.group.Capture}, &t.imageBytes)
	return err
}

func (t *transfer) copyMessages(ctx context.Context) error {
	if len(t.wants) == 0 {
		return nil
	}
	wants, err := t.copyRecords(ctx, request{Op: opMessages, Capture: t.group.Capture, Wants: t.wants}, &t.messageBytes)
	if err != nil || len(wants) == 0 {
		return err
	}
	return fmt.Errorf("the messages of group %d do not continue those of this standby; if this lasts, follow again with --discard", t.group.ID)
}

// copyRecords appends a response to the group's log, and returns the encoded wants that remain.
func (t *transfer) copyRecords(ctx context.Context, q request, copied *atomic.Int64) (wants []byte, _ error) {
	in, err := t.open(ctx, t.url, q)
	if err != nil {
		return nil, err
	}
	defer in.close()
	t.lackingBytes.Add(in.Bytes)
	// Only a commit frees space, so an alarm must not stop a round that leaves fewer bytes than there are now.
	freesSpace := t.cutBytes < t.st.HeldBytes && in.Bytes <= alarmBytesMax
	var piece bytes.Buffer
	for lacking := in.Bytes; ; {
		piece.Reset()
		n, err := io.CopyN(&piece, in, int64(t.pieceBytes()))
		isLast := errors.Is(err, io.EOF)
		if err != nil && !isLast {
			return nil, err
		}
		if q.Op == opMessages && !freesSpace {
			if err := t.awaitSpace(ctx); err != nil {
				return nil, err
			}
		}
		step := queue.MirrorStep{Action: queue.MirrorAppend, Round: t.st.Revision, Committed: t.st.Round, Number: t.pieces, Piece: piece.Bytes()}
		wants, err = t.step(ctx, t.group.ID, &step, isLast)
		t.pieces++
		copied.Add(n)
		t.lackingBytes.Add(-min(n, lacking))
		lacking -= min(n, lacking)
		if err != nil || isLast {
			return wants, err
		}
	}
}

func (t *transfer) awaitSpace(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if t.AwaitAlarms(ctx, t.group.ID) != nil {
		return errors.New("this standby has a memory or disk alarm: run doctor on it")
	}
	return nil
}

func (s *Service) pieceBytes() int { return tuning.Lower(s.Limits.BackupPageBytes, pieceBytesMax) }

// step commits a step in a group of this cluster.
func (s *Service) step(ctx context.Context, g mq.GroupID, x *queue.MirrorStep, listsWants bool) (wants []byte, _ error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	const noQueue = 0
	return s.Peers.CallLeader(ctx, peer.CallMirror, g, x.AppendTo(fields.AppendBool([]byte{noQueue}, listsWants)))
}

func (s *Service) stepAll(ctx context.Context, groups []mq.GroupID, x queue.MirrorStep) error {
	return inParallel(ctx, groups, func(ctx context.Context, g mq.GroupID) error {
		_, err := s.step(ctx, g, &x, false)
		return err
	})
}
