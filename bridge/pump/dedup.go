package pump

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sort"
	"time"

	"warren/amqp/client"
	"warren/mq"
	"warren/mq/fieldtable"
	"warren/mq/format"
)

// A Warren destination accepts one message for each key. The key must stay in the destination's deduplication
// window for as long as the source may deliver the message again (ADR 0049). The pump numbers its deliveries,
// and counts a delivery as settled only when the source has committed its acknowledgement. The two limits
// below are in multiples of the prefetch.
const (
	// leadMax is how far the number of a published message may be ahead of the settled count. It allows for
	// one commit in progress, plus the deliveries that the source sends because of that commit.
	leadMax = 2
	// windowKeys is how far the numbers advance before the destination forgets a key. It is twice leadMax,
	// because a new leader of the source may repeat a message on the same channel until it is settled.
	windowKeys = 2 * leadMax
)

// This fails to compile if the window for the highest prefetch exceeds what a destination accepts.
const _ = uint(mq.ClaimKeysMax - windowKeys*prefetchMax)

type dedupState struct {
	enabled bool
	scope   string // see dedupScope; empty if the source provides message identities

	fenceRound     uint32 // incremented each time retryNacked confirms the host; 0 without deduplication
	confirmingHost bool   // a call of Host.Confirm is running

	// heldFrom and heldTo bound the numbers of the redeliveries that are held back until confirmRedeliveries
	// has confirmed the host.
	heldFrom, heldTo       uint64 // heldFrom is 0 if there is none
	confirmingRedeliveries bool   // the call of confirmRedeliveries is running
}

// hostConfirmBackoff is the backoff at or above which the pump calls Host.Confirm before each retry.
const hostConfirmBackoff = 500 * time.Millisecond

// enableDedup enables deduplication if both ends allow it. It fails if DedupKey requires it and they do not.
func (p *pump) enableDedup(ctx context.Context) error {
	hasIdentities := isExtended(p.ends.Source)
	switch {
	case p.AtLeastOnce || p.AckMode != OnConfirm || !hasIdentities && p.DedupKey == "":
		return nil
	case !isExtended(p.ends.Destination) && p.DedupKey != "":
		return errors.New("the destination cannot remove duplicates: remove dedup-key")
	case !isExtended(p.ends.Destination):
		return nil
	}
	view, _ := p.host.View()
	window := client.Window(view.ClusterID(), string(p.ID.Kind), p.ID.VHost, p.ID.Name, p.ID.Upstream)
	if err := p.destination.ch.Deduplicate(ctx, window, p.host.Epoch(), windowKeys*uint32(p.Prefetch)); err != nil {
		return destinationError(err)
	}
	p.dedup.enabled, p.source.transactional = true, true
	p.dedup.fenceRound = 1
	if !hasIdentities {
		p.dedup.scope = p.dedupScope()
	} else if err := p.source.ch.RequestIdentities(ctx); err != nil {
		return sourceError(err)
	}
	return sourceError(p.source.ch.SelectTx(ctx))
}

// dedupScope returns a name for the set of messages in which the values of DedupKey are unique. The
// destination keeps its keys when the link is edited, so the same value from another broker, queue or header
// must produce a different key. The name includes all of the source's addresses, because a message may be
// redelivered through any of them.
func (p *pump) dedupScope() string {
	var addresses []string
	for _, u := range p.ends.sources {
		addresses = append(addresses, u.Address())
	}
	slices.Sort(addresses)
	return fmt.Sprintf("%q%q%q%q", slices.Compact(addresses), p.ends.SourceURI.VHost(), p.Queue, p.DedupKey)
}

// assignNumberAndKey gives the latest admitted message its number, and its key if it has one.
func (p *pump) assignNumberAndKey(m *client.Publishing, d *client.Delivery) {
	m.Key, m.Number = d.Identity, uint64(p.count.admitted)
	if p.dedup.scope == "" {
		m.Evidence.Fresh = !d.Redelivered
		if hasStreamOffset(d.Content) {
			p.adjustStreamClaim(m)
		}
		if d.Redelivered && p.dedup.enabled {
			p.dedup.heldFrom, p.dedup.heldTo = cmp.Or(p.dedup.heldFrom, m.Number), m.Number
		}
		if p.dedup.enabled {
			// Omit BCC, because its presence in a delivery depends on the source's version and bindings.
			m.Evidence.Checksum = format.PropertiesChecksum(format.WithoutCopies(d.Content))
		}
		return
	}
	if value, ok := dedupValue(d.Content, p.DedupKey); ok {
		fields := mq.Table{{Value: value}}
		if p.Buffer { // a buffer keeps its name when it is bound to another exchange or key, so the scope is not enough
			fields = append(fields, mq.Field{Value: string(d.Content.Exchange())}, mq.Field{Value: string(d.Content.RoutingKey())})
		}
		sum := sha256.Sum256(fieldtable.Append([]byte(p.dedup.scope), fields))
		m.Key = [16]byte(sum[:])
	}
}

// dedupValue returns the value of Config.DedupKey. A void or empty value identifies no message.
func dedupValue(c mq.Content, name string) (value any, ok bool) {
	if name == "message-id" {
		value = string(format.MessageID(c))
	} else {
		value, _ = format.Headers(c).Get(name)
	}
	switch v := value.(type) {
	case string:
		return v, v != ""
	case []byte:
		return v, len(v) > 0
	case []any:
		return v, len(v) > 0
	case mq.Table:
		return v, len(v) > 0
	}
	return value, value != nil
}

// retryNacked publishes the nacked messages again. A nack does not reveal whether the queue is full or has
// fenced off the link, that is, has seen a later epoch. After several nacks, the pump therefore confirms that
// this node still hosts the link, and increments fenceRound. That lets it pass a fence set by a host that was
// lost when the cluster was restored from a backup. The pump publishes nothing during the confirmation,
// because all nacks must precede it.
func (p *pump) retryNacked() {
	if !p.dedup.enabled || p.destination.backoff < hostConfirmBackoff {
		p.requeueNacked()
		return
	}
	var confirmed bool
	p.startCall(&p.dedup.confirmingHost, func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, backoffMax)
		defer cancel()
		confirmed = p.host.Confirm(ctx) == nil
		return nil
	}, func() {
		if confirmed {
			p.dedup.fenceRound++
		}
		p.requeueNacked()
	})
}

// confirmRedeliveries confirms that this node still hosts the link, before redelivered messages are
// published. A newer host may have received the same message as a first delivery, and the destination would
// then accept it from both hosts.
func (p *pump) confirmRedeliveries() {
	state := &p.dedup
	if state.heldFrom == 0 || state.confirmingRedeliveries {
		return
	}
	lastCovered := state.heldTo
	p.startCall(&state.confirmingRedeliveries, func(ctx context.Context) error {
		for p.host.Confirm(ctx) != nil {
			if !Sleep(ctx, hostConfirmBackoff) {
				return ctx.Err()
			}
		}
		return nil
	}, func() {
		if state.heldFrom = lastCovered + 1; state.heldTo == lastCovered {
			state.heldFrom = 0
		}
	})
}

// awaitsCommit reports whether the first waiting message may be published only after more have been settled.
func (p *pump) awaitsCommit() bool {
	return p.dedup.enabled && (p.waiting[0].publishing.Number > p.leadLimit() || p.checkpointCapacity() <= 0 && !p.count.checkpointRunning)
}

// leadLimit returns the highest number that may be published before the next commit.
func (p *pump) leadLimit() uint64 { return uint64(p.count.settled) + leadMax*uint64(p.Prefetch) }

// windowCapacity returns how many of the waiting messages may be published before the next commit
// or confirmation of the host.
func (p *pump) windowCapacity() int {
	if !p.dedup.enabled {
		return len(p.waiting)
	}
	limit := p.leadLimit()
	if p.dedup.heldFrom > 0 {
		limit = min(limit, p.dedup.heldFrom-1)
	}
	return sort.Search(len(p.waiting), func(i int) bool { return p.waiting[i].publishing.Number > limit })
}
