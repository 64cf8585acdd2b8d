package backup

import (
	"context"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
)

// ConcurrentMax is the most requests that a restore has in progress.
const ConcurrentMax = 32

// Weight returns what so many bytes of messages count against a limit on concurrent work. It is at most PieceBytes.
func Weight(bytes int64) int64 { return min(max(bytes, PieceBytes/ConcurrentMax), PieceBytes) }

// batches restores several small batches at once, so that they share commits. Together they weigh at most PieceBytes, so
// a batch of that weight starts after all earlier ones have ended, and ends before any later one starts.
type batches struct {
	group   *errgroup.Group
	failed  context.Context // ends with the first error
	weights *semaphore.Weighted
}

func newBatches() *batches {
	group, failed := errgroup.WithContext(context.Background())
	return &batches{group: group, failed: failed, weights: semaphore.NewWeighted(PieceBytes)}
}

// start runs restore on a goroutine, once there is room for its weight. After a failure, it only returns the first error.
func (b *batches) start(weight int64, restore func() error) error {
	if err := b.weights.Acquire(b.failed, weight); err != nil {
		return b.wait()
	}

	b.group.Go(func() error {
		err := restore()
		if err == nil { // a batch that has failed keeps its weight, so that the next of its queue cannot start
			b.weights.Release(weight)
		}
		return err
	})
	return nil
}

// wait returns the first error when all batches have ended.
func (b *batches) wait() error { return b.group.Wait() }
