package model

import (
	"testing"
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/queue/history"
)

func TestOnlyLongFreezeOfItsNodeTakesKeyFromWorker(t *testing.T) {
	for _, tt := range []struct {
		kind        fault.Kind
		node        int
		lasts, want time.Duration
	}{
		{fault.Freeze, 1, 2 * keyLease, keyLease},
		{fault.Freeze, 1, keyLease / 2, never},
		{fault.Freeze, 2, 2 * keyLease, never},
		{fault.Isolate, 1, 2 * keyLease, never},
	} {
		f := history.Fault{Fault: fault.Fault{Kind: tt.kind, Lasts: tt.lasts}, Span: span{To: tt.lasts}, NodeNumber: tt.node}
		fs := faultSpans{faults: []history.Fault{f}}
		if got := fs.frozenAtKeyLeaseEnd(1, 0); got != tt.want {
			t.Errorf("%v on node %d: got %v, want %v", f.Fault, tt.node, got, tt.want)
		}
	}
}
