package fork

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"warren/fsm/meta"
	"warren/internal/fields"
)

// Name is a hash of an object's kind, vhost and name.
type Name uint64

// VHostName returns the Name of a vhost.
func VHostName(vhost string) Name { return nameOf('v', vhost, "") }

// ExchangeName returns the Name of an exchange.
func ExchangeName(vhost, name string) Name { return nameOf('x', vhost, name) }

// QueueName returns the Name of a queue or stream.
func QueueName(vhost, name string) Name { return nameOf('q', vhost, name) }

func nameOf(kind byte, vhost, name string) Name {
	sum := sha256.Sum256(append(fields.AppendString([]byte{kind}, vhost), name...))
	return Name(binary.BigEndian.Uint64(sum[:]))
}

// Names is a sorted list.
type Names []Name

// NamesOf returns the names of all vhosts, exchanges, queues and streams.
func NamesOf(v *meta.View) (names Names) {
	for h := range v.VHosts() {
		names = append(names, VHostName(h.Name))
		for x := range v.EachExchange(h.Name) {
			names = append(names, ExchangeName(h.Name, x.Name))
		}
		for q := range v.EachQueue(h.Name) {
			names = append(names, QueueName(h.Name, q.Name))
		}
	}
	slices.Sort(names)
	return names
}

// Has reports whether a name is in the list.
func (names Names) Has(n Name) bool {
	_, found := slices.BinarySearch(names, n)
	return found
}
