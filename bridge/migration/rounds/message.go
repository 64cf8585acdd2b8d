package rounds

import (
	"crypto/sha256"
	"io"
	"slices"
	"strings"
	"time"

	"warren/amqp/client"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

// The headers that a quorum queue adds to a redelivery.
const (
	deliveryCount = "x-delivery-count"
	acquiredCount = "x-acquired-count"
)

// message is a delivery from the source that the link has not acknowledged.
type message struct {
	entry
	hasIdentity bool // ID is an identity that the source has assigned, not a hash of the content
	tag         uint64
	content     mq.Content // lacks the body if that is spooled
	lease       client.Lease
	failures    int64 // deliveries that the source has counted towards its limit
	receivedAt  time.Time

	inManifest bool   // manifests include its entry in manifest.unacked
	number     uint64 // client.Publishing.Number of an inward message; 0 before its first publish
	seq        uint64 // sequence number of the publish that awaits its confirm, or 0
	accepted   bool   // the destination has accepted it
}

func newMessage(d client.Delivery) *message {
	m := &message{entry: entry{ID: d.Identity}, tag: d.Tag, content: d.Content, lease: d.Lease, receivedAt: time.Now()}
	if m.hasIdentity = m.ID != [16]byte{}; m.hasIdentity {
		m.content = format.WithoutCounts(m.content) // RabbitMQ would pass the delivery counts on as if it had set them
		return m
	}
	p, _ := format.Decode(d.Content) // malformed properties are left for the destination to refuse
	if d.Redelivered {               // in a first delivery, the headers are the publisher's
		m.failures = failedDeliveryCount(p.Headers)
	}
	p.Headers = slices.DeleteFunc(p.Headers, func(f mq.Field) bool {
		added := f.Key == deliveryCount || f.Key == acquiredCount
		if added {
			m.content = format.WithoutHeader(m.content, f.Key)
		}
		return added
	})
	// Normalize the headers so that a redelivery has the same hash. When RabbitMQ adds a header, it sorts the
	// table, or creates it if there was none.
	slices.SortStableFunc(p.Headers, func(a, b mq.Field) int { return strings.Compare(a.Key, b.Key) })
	p.Present |= basic.HasHeaders
	hash := sha256.New()
	hash.Write(format.Encode(string(d.Content.Exchange()), string(d.Content.RoutingKey()), p, nil))
	hash.Write(d.Content.Body())
	if body := d.Lease.Spooled(); body != nil {
		// A read error closes the source's connection, so the ledger never records a wrong ID.
		_, _ = io.Copy(hash, io.NewSectionReader(body, 0, int64(body.Len())))
	}
	copy(m.ID[:], hash.Sum(nil))
	return m
}

// size returns the length of the complete content.
func (m *message) size() int { return len(m.content) + m.lease.Spooled().Len() }

// failedDeliveryCount returns an upper bound on the failed deliveries of a redelivered message. RabbitMQ 4.3 passes on
// a publisher's x-delivery-count until a delivery fails, so that header may be too high. It always sets
// x-acquired-count, the number of all deliveries.
func failedDeliveryCount(headers mq.Table) int64 {
	failures, _ := headers.Int(deliveryCount)
	if acquired, ok := headers.Int(acquiredCount); ok {
		return min(failures, acquired)
	}
	return failures
}

// applyConfirms applies the destination's confirms and nacks to a round, and reports whether all have arrived.
func applyConfirms(round []*message, confirms []client.Confirm) (complete bool) {
	waiting := slices.DeleteFunc(slices.Clone(round), func(m *message) bool { return m.seq == 0 })
	for _, c := range confirms {
		for _, m := range waiting {
			if m.seq > c.Seq {
				break
			}
			if m.seq != 0 && (m.seq == c.Seq || c.Multiple) {
				m.seq, m.accepted = 0, c.Outcome == mq.Confirmed
			}
		}
	}
	return !slices.ContainsFunc(waiting, func(m *message) bool { return m.seq != 0 })
}

func allAccepted(round []*message) bool {
	return !slices.ContainsFunc(round, func(m *message) bool { return !m.accepted })
}

func (m *message) hasTTL() bool { return format.TTL(m.content) >= 0 }
