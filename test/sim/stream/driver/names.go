package driver

import (
	"errors"
	"fmt"

	"warren/frontend/stream/wire"
	"warren/test/sim/remote"
	"warren/test/sim/stream/model"
	"warren/test/sim/stream/ops"
)

// storesPerQuery is how many offsets a StoreMany step sends before it checks that they have arrived.
const storesPerQuery = 4096

// storeMany stores an offset under each of Count new names.
func (p *program) storeMany(s ops.Step) error {
	n, err := p.connect(s.Node)
	if err != nil {
		return err
	}
	defer n.conn.Close()

	record := &model.Number{Span: p.beginSpan(), Op: model.StoreMany, Value: uint64(s.Count)}
	p.withHistory(func(h *model.History) {
		record.Name, h.Numbers = fmt.Sprint("many-", len(h.Numbers)), append(h.Numbers, record)
	})

	for first := 0; first < s.Count; first += storesPerQuery {
		if err := storeNames(n, record.Name, first, min(first+storesPerQuery, s.Count)); err != nil {
			return err
		}
	}

	p.withHistory(func(*model.History) { record.To = p.Now() })
	return nil
}

// storeNames returns when the last of the offsets is stored. The earlier ones of its connection then are too.
func storeNames(n *nativeConn, prefix string, first, end int) error {
	var name string
	var stores []wire.Command
	for i := first; i < end; i++ {
		name = fmt.Sprint(prefix, "-", i)
		stores = append(stores, &wire.StoreOffset{Reference: name, Stream: streamName, Offset: 1})
	}

	n.setTimeout(remote.ResponseWait)
	sendErr := n.Send(stores...)
	_, err := n.Call(&wire.QueryOffset{Reference: name, Stream: streamName})
	return errors.Join(sendErr, err)
}
