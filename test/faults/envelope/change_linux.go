package envelope

import (
	"context"
	"fmt"
	"net/http"
	"sync"
	"time"
)

const (
	// changesPerNode is below the number of requests that a node's HTTP API serves at once.
	changesPerNode = 24
	loginsAtOnce   = 100
	// redeclarationPeriod is the time between two redeclarations of all redeclarers together.
	redeclarationPeriod = 500 * time.Microsecond
	redeclarerPauseMin  = 20 * time.Millisecond
)

func (r *run) changeQueues() {
	if r.load.Change == none {
		return
	}

	changed := newGate()
	redeclarers := r.startRedeclarers(changed)
	r.postToQueues("change", r.load.changeRequest(), func(int) bool { return false })
	changed.open()
	redeclarers.Wait()

	r.awaitFormerDeclaration()
}

func queuePath(queue int) string { return "queues/%2F/" + queueName(queue) }

// postToQueues sends a request for each queue that is not deleted, through all nodes at once.
func (r *run) postToQueues(route string, body any, isDeleted func(queue int) bool) {
	post := func(queue int) {
		path := "warren/" + queuePath(queue) + "/" + route
		if err := r.tryRequestAt(r.nodes[queue%len(r.nodes)], http.MethodPost, path, body, nil); err != nil {
			r.fail("service", "POST /api/%s: %v", path, err)
		}
		r.recordProgress()
	}

	var workers sync.WaitGroup
	atOnce := changesPerNode * len(r.nodes)
	for worker := range atOnce {
		workers.Go(func() {
			for queue := worker; queue < r.load.Queues; queue += atOnce {
				if !isDeleted(queue) {
					post(queue)
				}
			}
		})
	}
	workers.Wait()
}

// startRedeclarers returns when all of them have connected. They do so a few at a time, because a storm of logins is another load.
func (r *run) startRedeclarers(changed *gate) *sync.WaitGroup {
	var connected, running sync.WaitGroup
	for i := range r.load.Redeclarers {
		connected.Add(1)
		onConnected := sync.OnceFunc(connected.Done)
		running.Go(func() {
			defer onConnected()
			r.runWithRetry(fmt.Sprint("redeclarer ", i), func(ctx context.Context) error { return r.redeclare(ctx, i, onConnected, changed) })
		})
		if (i+1)%loginsAtOnce == 0 {
			connected.Wait()
		}
	}
	connected.Wait()
	return &running
}

// redeclare declares the queues in turn as they were before the change. Its last declaration follows the change.
func (r *run) redeclare(ctx context.Context, index int, onConnected func(), changed *gate) error {
	l := r.load
	c, err := r.dialAMQP(ctx, index%l.Nodes, "/")
	if err != nil {
		return err
	}
	r.recordProgress()
	onConnected()

	pause := max(redeclarerPauseMin, time.Duration(l.Redeclarers)*redeclarationPeriod)
	for queue := index; !changed.isOpen(); queue++ {
		if err := c.call(1, l.declarations(queue % l.Queues)[0]); err != nil {
			return err
		}
		r.redeclarations.Add(1)
		if !sleep(ctx, pause) {
			return nil
		}
	}

	defer r.recordProgress()
	return c.call(1, l.declarations(index % l.Queues)[0])
}

type formerDeclarations struct {
	List []struct {
		LastUsedAt int64 `json:"last_used_at"`
	} `json:"former_declarations"`
}

// awaitFormerDeclaration requires that the first queue shows its former declaration, and whether it was used.
func (r *run) awaitFormerDeclaration() {
	r.await(func() bool {
		var former formerDeclarations
		r.mustRequest(http.MethodGet, queuePath(0), nil, &former)
		r.stallReason.Store(&Violation{Kind: "change", Detail: fmt.Sprintf("%s has the former declarations %+v", queueName(0), former.List)})
		return len(former.List) == 1 && (r.load.Redeclarers == 0 || former.List[0].LastUsedAt > 0)
	})
}

// finishChanges comes after the drain, because a single active consumer would then refuse basic.get.
func (r *run) finishChanges() {
	if r.load.Change != none {
		r.postToQueues("finish-change", nil, r.load.deletesQueue)
	}
}
