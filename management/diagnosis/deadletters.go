package diagnosis

import (
	"context"
	"sync"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

const (
	// sampleTimeout is how long an examination waits for samples of messages, and samplersMax how many it takes
	// at once.
	sampleTimeout = 600 * time.Millisecond
	samplersMax   = 8
	// sampleTTL is how long the sample of a queue is reused while the queue's length does not change.
	sampleTTL = 15 * time.Second
)

// Messages examines the messages of a queue. See resource.Messages.
type Messages interface {
	SampleMessages(ctx context.Context, q *meta.Queue) (api.MessageSample, error)
	MayRead(ctx context.Context, user mq.User, q *meta.Queue) error
}

// sampleCache keeps recent samples, so that polls do not read the messages of idle queues again. The zero value is
// ready for concurrent use.
type sampleCache struct {
	mu      sync.Mutex
	samples map[mq.QueueID]cachedSample
}

type cachedSample struct {
	api.MessageSample
	ready   int64
	takenAt time.Time
}

// addSamples sets the Sample of the given queues. A queue that cannot be read in time gets none, and so counts
// as an ordinary backlog.
func (d *Doctor) addSamples(ctx context.Context, queues map[*meta.Queue]*Queue) {
	ctx, cancel := context.WithTimeout(ctx, sampleTimeout)
	defer cancel()
	d.samples.dropExpired()
	var wg sync.WaitGroup
	slots := make(chan struct{}, samplersMax)
	for rec, q := range queues {
		var cached bool
		if q.Sample, cached = d.samples.get(rec.ID, q.Ready); cached {
			continue
		}
		wg.Go(func() {
			slots <- struct{}{}
			defer func() { <-slots }()
			if ctx.Err() != nil {
				return
			}
			if sample, err := d.Messages.SampleMessages(ctx, rec); err == nil {
				q.Sample = sample
				d.samples.put(rec.ID, cachedSample{sample, q.Ready, time.Now()})
			}
		})
	}
	wg.Wait()
}

func (c *sampleCache) dropExpired() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, s := range c.samples {
		if time.Since(s.takenAt) > sampleTTL {
			delete(c.samples, id)
		}
	}
}

func (c *sampleCache) get(id mq.QueueID, ready int64) (api.MessageSample, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s, ok := c.samples[id]; ok && s.ready == ready {
		return s.MessageSample, true
	}
	return api.MessageSample{}, false
}

func (c *sampleCache) put(id mq.QueueID, s cachedSample) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.samples == nil {
		c.samples = map[mq.QueueID]cachedSample{}
	}
	c.samples[id] = s
}

// deadLetterCount returns how many of the queue's sampled messages are dead letters. Expired messages in a queue
// that has had consumers are not: they are work that a delay queue has released.
func (q *Queue) deadLetterCount() int {
	if q.WasConsumed {
		return q.Sample.DeadLetters - q.Sample.Expired
	}
	return q.Sample.DeadLetters
}
