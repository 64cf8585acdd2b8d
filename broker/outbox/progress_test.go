package outbox

import (
	"context"
	"testing"
	"time"

	"warren/internal/progress"
	"warren/internal/simtime"
)

func TestAwaitLastsWhileEarlierBatchesComplete(t *testing.T) {
	for name, await := range map[string]func(*Sender, context.Context) error{
		"results": (*Sender).AwaitResults, "publishes": (*Sender).AwaitPublishes,
	} {
		t.Run(name, func(t *testing.T) {
			simtime.Test(t, func(t *testing.T) {
				const batches = 5
				g := newFakeGroup(t)
				for range batches {
					g.addMessage(10)
					g.sender.SendAll()
				}
				ctx, cancel := progress.WithTimeout(t.Context(), 2*time.Second)
				defer cancel()
				result := make(chan error, 1)
				go func() { result <- await(g.sender, ctx) }()
				for range batches {
					<-time.After(time.Second)
					g.applyNext(false, false)
				}
				if err := <-result; err != nil {
					t.Error(err)
				}
			})
		})
	}
}
