package node

import (
	"testing"
	"time"
)

func TestHeartbeatZeroMeansNone(t *testing.T) {
	if got := heartbeat(0); got >= 0 {
		t.Errorf("heartbeat(0) = %v, want less than 0", got)
	}
	if got := heartbeat(7); got != 7*time.Second {
		t.Errorf("heartbeat(7) = %v, want 7s", got)
	}
}
