package standby

import (
	"bytes"
	"context"
	"errors"
	"io"
	"time"

	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/internal/tuning"
	"warren/mq"
)

const (
	pieceBytesMax = 256 << 10
	// stepTimeout is how long a group of this cluster may take for one step. It allows for an election.
	stepTimeout = 20 * time.Second
)

// transfer stages one group's part of a round: its images, and then the messages that they lack.
type transfer struct {
	*round
	group   *groupCut
	pieces  uint64
	wants   []queue.Want // encoded; what the group still lacks
	refused bool         // the group has not accepted a piece
}

func (t *transfer) copyImages(ctx context.Context) error {
	in, err := t.open(ctx, t.url, request{Op: opImages, Capture: t.group.Capture})
	if err != nil {
		return err
	}
	defer in.close()
	t.expandedBytes.Add(in.Bytes)
	return t.eachPiece(in, func(piece []byte, isLast bool) error {
		t.imageBytes.Add(int64(len(piece)))
		return t.appendPiece(ctx, piece, isLast)
	})
}

// copyMessages leaves wants if the primary no longer has all messages. That is no error, so the other groups continue.
func (t *transfer) copyMessages(ctx context.Context) error {
	if len(t.wants) == 0 {
		return nil
	}
	wants := fields.Encode(nil, func(c *fields.Codec) { wantsLayout(&t.wants, c) })
	in, err := t.open(ctx, t.url, request{Op: opMessages, Capture: t.group.Capture, Wants: wants})
	if err != nil {
		return err
	}
	defer in.close()
	lacking, copied := in.Bytes, int64(0)
	t.lackingBytes.Add(lacking)
	return t.eachPiece(in, func(piece []byte, isLast bool) error {
		if err := t.awaitSpace(ctx, max(in.Bytes, copied), lacking); err != nil { // a detached capture has no estimate
			return err
		}
		n := int64(len(piece))
		copied += n
		total := t.messageBytes.Add(n)
		if total%measureBytes < n {
			t.CheckAlarms()
		}
		t.lackingBytes.Add(-min(n, lacking))
		lacking -= min(n, lacking)
		return t.appendPiece(ctx, piece, isLast)
	})
}

func (t *transfer) eachPiece(in io.Reader, f func(piece []byte, isLast bool) error) error {
	var piece bytes.Buffer
	for {
		piece.Reset()
		_, err := io.CopyN(&piece, in, int64(t.pieceBytes()))
		isLast := errors.Is(err, io.EOF)
		if err != nil && !isLast {
			return err
		}
		if err := f(piece.Bytes(), isLast); err != nil || isLast {
			return err
		}
	}
}

// appendPiece appends records to the group's log. After the last piece of a response, it updates the wants.
func (t *transfer) appendPiece(ctx context.Context, piece []byte, isLast bool) (err error) {
	step := queue.MirrorStep{Action: queue.MirrorAppend, Round: t.number, Committed: t.st.Round, Number: t.pieces, Piece: piece}
	t.pieces++
	t.wants, err = t.step(ctx, t.group.ID, &step, isLast)
	t.refused = err != nil && ctx.Err() == nil
	return err
}

func (s *Service) pieceBytes() int { return tuning.Lower(s.Limits.BackupPageBytes, pieceBytesMax) }

// step commits a step in a group of this cluster.
func (s *Service) step(ctx context.Context, g mq.GroupID, x *queue.MirrorStep, listsWants bool) ([]queue.Want, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	return CallMirror.Send(ctx, s.Peers.ToShard(g), Mirror{ListsWants: listsWants, Step: *x})
}

func (s *Service) stepAll(ctx context.Context, groups []mq.GroupID, x queue.MirrorStep) error {
	return inParallel(ctx, groups, func(ctx context.Context, g mq.GroupID) error {
		_, err := s.step(ctx, g, &x, false)
		return err
	})
}
