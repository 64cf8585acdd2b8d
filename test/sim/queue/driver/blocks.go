package driver

import (
	"slices"
	"sync"
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/model"
	"warren/test/sim/queue/ops"
	"warren/test/sim/runner"
)

// recordBlock records connection.blocked. The caller holds the driver's mutex.
func (c *connection) recordBlock(reason string) {
	c.endBlock()
	c.block = &history.Block{Connection: c.record, Span: history.Span{From: c.driver.now(), To: history.Never}, Reason: reason}
	c.driver.history.Blocks = append(c.driver.history.Blocks, c.block)
}

// endBlock records connection.unblocked, or the end of the connection. The caller holds the driver's mutex.
func (c *connection) endBlock() {
	if c.block != nil {
		c.block.To, c.block = c.driver.now(), nil
	}
}

// clearQuotas clears the quotas that steps have set, and reports whether there were any. It does not wait for those
// steps, whose clients may be blocked.
func (w *workload) clearQuotas() (hadQuotas bool) {
	limited := map[int]*program{}
	for vhost, p := range w.programs {
		if slices.ContainsFunc(p.steps, func(s ops.Step) bool { return s.MaxBytes > 0 }) {
			limited[vhost] = p
		}
	}
	runner.All(limited, func(p *program) bool {
		p.driver.runCommand(ops.Step{Op: ops.ClearVHostLimits})
		return true
	})
	return len(limited) > 0
}

// keepClearingQuotas clears the quotas, and again until stop is called: a step that is still running, such as a restore,
// can bring one back.
func (w *workload) keepClearingQuotas() (stop func()) {
	if !w.clearQuotas() {
		return func() {}
	}

	stopped := make(chan struct{})
	var clearer sync.WaitGroup
	clearer.Go(func() {
		for {
			select {
			case <-time.After(2 * model.BlockLag):
				w.clearQuotas()
			case <-stopped:
				return
			}
		}
	})
	return func() {
		close(stopped)
		clearer.Wait()
	}
}

// awaitEndOfBlocks clears the quotas in the healed cluster, and waits until no block can remain.
func (w *workload) awaitEndOfBlocks() {
	isShortage := func(f runner.Fault) bool { return f.Fault.Kind == fault.ShortDisk }
	if w.clearQuotas() || slices.ContainsFunc(w.world.Faults, isShortage) {
		time.Sleep(model.BlockLag)
	}
}
