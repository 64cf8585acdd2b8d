package mqttsession

import (
	"fmt"
	"hash/crc32"
	"math"
	"strconv"
	"strings"
	"time"

	"warren/broker/compacted"
	"warren/internal/fields"
	"warren/mq"
	"warren/mq/mqtt"
)

// These constants are part of the stored format.
const (
	partitionCount  = 16
	partitionPrefix = "mqtt-clients-"
	recordPrefix    = "c" // of a key; the client id follows
	inboundPrefix   = "q" // of a key; see inboundKeyPrefix
	userBytesMax    = 128
)

func partitionName(vhost string, number uint32) compacted.Name {
	return compacted.Name{VHost: vhost, Queue: partitionPrefix + strconv.Itoa(int(number))}
}

func partitionOf(vhost, clientID string) compacted.Name {
	return partitionName(vhost, crc32.ChecksumIEEE([]byte(clientID))%partitionCount)
}

func isPartition(queue string) bool { return strings.HasPrefix(queue, partitionPrefix) }

// connectionID identifies a connection in the cluster, permanently.
type connectionID struct {
	incarnation mq.IncarnationID
	number      uint64
}

// willState is the progress of a will.
type willState uint8

const (
	noWill        willState = iota
	willArmed               // it can still be discarded or cancelled
	willCommitted           // it will be published, and may already be retained
	willSent                // it was handed over, and may not have arrived
)

// record is the replicated state of a client id.
type record struct {
	owner      connectionID // the latest connection
	user       string       // of that connection, cut at userBytesMax
	online     bool
	editing    bool  // the owner is changing the session's queue
	persistent bool  // the session may have a queue and QoS 2 messages
	hasQueue   bool  // the session had a queue after its latest edit
	takeovers  uint8 // how many takeovers in quick succession led to the owner
	will       willState
	sinceMs    int64 // when the owner connected or disconnected
	expiry     time.Duration
	willDelay  time.Duration
}

func (id *connectionID) layout(c *fields.Codec) {
	c.Uint(&id.incarnation)
	c.Uint(&id.number)
}

// layout lists the header of the record's entry. Later versions may append fields.
func (r *record) layout(c *fields.Codec) {
	r.owner.layout(c)
	c.Bool(&r.online, &r.editing, &r.persistent, &r.hasQueue)
	c.Byte(&r.takeovers)
	c.Byte(&r.will)
	c.Int(&r.sinceMs)
	c.Field(&r.expiry, appendMilliseconds, readMilliseconds)
	c.Field(&r.willDelay, appendMilliseconds, readMilliseconds)
	c.Text(&r.user)
}

func appendMilliseconds(dst []byte, d time.Duration) []byte {
	return fields.AppendInt(dst, d.Milliseconds())
}

func readMilliseconds(p *fields.Reader) time.Duration {
	return time.Duration(p.Int()) * time.Millisecond
}

func (r *record) encode() string { return string(fields.Encode(make([]byte, 0, 64), r.layout)) }

func decodeRecord(header string) (r record, _ error) {
	if err := fields.Decode([]byte(header), r.layout); err != nil {
		return record{}, fmt.Errorf("decode the record of an MQTT client: %w", err)
	}
	return r, nil
}

// never is a time that does not come.
const never = math.MaxInt64

// deadline returns the end of an interval that begins with the disconnection. An empty interval has ended on every
// node's clock.
func (r *record) deadline(interval time.Duration) int64 {
	switch {
	case r.online:
		return never
	case interval == 0:
		return 0
	}
	return r.sinceMs + interval.Milliseconds()
}

func (r *record) expiresMs() int64 {
	if r.expiry >= mqtt.Forever {
		return never
	}
	return r.deadline(r.expiry)
}

// willDueMs returns when the will needs its next step. The end of the session cuts its delay short.
func (r *record) willDueMs() int64 {
	switch r.will {
	case noWill:
		return never
	case willArmed:
		return min(r.deadline(r.willDelay), r.expiresMs())
	}
	return 0
}

// retryAfter is how long the janitor leaves a due record to the node that wrote it.
const retryAfter = 2 * time.Second

// dueMs returns when the janitor must look at a record that is written now, or 0 if it never must.
func (r *record) dueMs(nowMs int64) int64 {
	switch due := min(r.willDueMs(), r.expiresMs()); {
	case due == never:
		return 0
	case due <= nowMs:
		return nowMs + retryAfter.Milliseconds()
	default:
		return due
	}
}

// Restored returns an entry of a compacted queue as a restore from a backup must write it, or false if the restore
// must omit it. The connections of the backup's cluster are unknown to this one: their clients are offline from
// nowMs on, and have no wills.
func Restored(queue string, e compacted.Entry, nowMs int64) (_ compacted.Entry, keep bool) {
	if !isPartition(queue) || !strings.HasPrefix(e.Key, recordPrefix) {
		return e, true
	}
	r, err := decodeRecord(e.Header)
	if err != nil || !r.persistent {
		return e, false
	}
	r.owner, r.online, r.editing, r.will, r.sinceMs = connectionID{}, false, false, noWill, nowMs
	r.hasQueue = false // a client may connect before its queue is restored
	return compacted.Entry{Key: e.Key, Header: r.encode(), DueMs: r.dueMs(nowMs)}, true
}
