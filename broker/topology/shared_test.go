package topology

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"warren/fsm/meta"
	"warren/internal/simtime"
	"warren/mq"
)

// slowCatalog makes a Catalog safe for concurrent use, and blocks proposals until unblock is closed.
type slowCatalog struct {
	Catalog
	mu      sync.Mutex
	unblock chan struct{}
}

func (c *slowCatalog) View() *meta.View {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Catalog.View()
}

func (c *slowCatalog) Leased(context.Context) (meta.Current, error) {
	return meta.Certify(c.View()), nil
}

func (c *slowCatalog) Note(e mq.Event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.Catalog.Note(e)
}

func (c *slowCatalog) ProposeOnce(ctx context.Context, ops ...meta.Op) ([]meta.Result, error) {
	select {
	case <-c.unblock:
	case <-ctx.Done():
	}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.Catalog.ProposeOnce(ctx, ops...)
}

// busyOperator is an Operator at its concurrency limit, so that further declarations are queued.
type busyOperator struct {
	Operator
	catalog      *slowCatalog
	declareCount int
}

func newBusyOperator(f *fixture) *busyOperator {
	o := &busyOperator{catalog: &slowCatalog{Catalog: f.catalog, unblock: make(chan struct{})}}
	o.Catalog, o.Incarnation = o.catalog, func() mq.IncarnationID { return f.incarnation }
	for range batchLimits.Running {
		o.startDeclare(f.t.Context())
	}
	return o
}

// startDeclare starts the declaration of a new exchange, and returns when it is blocked.
func (o *busyOperator) startDeclare(ctx context.Context) <-chan error {
	o.declareCount++
	op, done := mq.ExchangeDeclare{Name: fmt.Sprint("x", o.declareCount), Type: "direct", Durable: true}, make(chan error, 1)
	go func() { done <- o.DeclareAs(mq.By(ctx, mq.Author{User: "joe", Via: "ctl"}), "joe", "/", op) }()
	synctest.Wait()
	return done
}

func TestCanceledImportDoesNotFailSharedBatch(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		f := newFixture(t)
		o := newBusyOperator(f)
		ctx, cancel := context.WithCancel(t.Context())
		o.startDeclare(ctx)
		others := []<-chan error{o.startDeclare(t.Context()), o.startDeclare(t.Context())}
		cancel()
		close(o.catalog.unblock)
		for _, done := range others {
			if err := <-done; err != nil {
				t.Errorf("the other import failed: %v", err)
			}
		}
		synctest.Wait()
		if got, want := f.catalog.entryCount, batchLimits.Running+1; got != want {
			t.Errorf("%d entries, want %d: the other import's declarations share one", got, want)
		}
	})
}

func TestQueuedDeclarationHonorsDeadline(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		o := newBusyOperator(newFixture(t))
		defer close(o.catalog.unblock)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		for _, done := range []<-chan error{o.startDeclare(ctx), o.startDeclare(ctx)} {
			select {
			case err := <-done:
				if !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("got %v, want context.DeadlineExceeded", err)
				}
			case <-time.After(2 * time.Second):
				t.Error("the declaration still waits after its deadline")
			}
		}
	})
}
