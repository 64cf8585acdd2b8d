package wire

import (
	"slices"

	"warren/mq"
)

// Property is a pair of strings.
type Property struct{ Key, Value string }

// Properties is a map of the protocol, with its entries in frame order.
type Properties []Property

func property(c *codec, p *Property) {
	text(c, &p.Key)
	text(c, &p.Value)
}

// Get returns the value of a key, or "".
func (props Properties) Get(key string) string {
	for _, p := range props {
		if p.Key == key {
			return p.Value
		}
	}
	return ""
}

// Map converts the properties to a map.
func (props Properties) Map() map[string]string {
	m := make(map[string]string, len(props))
	for _, p := range slices.Backward(props) { // backward, so that the first of duplicate keys wins, as in Get
		m[p.Key] = p.Value
	}
	return m
}

// Table converts the properties to a table of strings.
func (props Properties) Table() (t mq.Table) {
	for _, p := range props {
		t = append(t, mq.Field{Key: p.Key, Value: p.Value})
	}
	return t
}

// VersionRange is the range of supported versions of one command.
type VersionRange struct {
	Key      Key
	Min, Max uint16
}

func versionRange(c *codec, v *VersionRange) {
	u16(c, &v.Key)
	u16(c, &v.Min)
	u16(c, &v.Max)
}

// Statistic is one named statistic of a stream.
type Statistic struct {
	Name  string
	Value int64
}

// OffsetType selects where a subscription starts.
type OffsetType uint16

const (
	OffsetNone OffsetType = iota // only in the response to ConsumerUpdate
	OffsetFirst
	OffsetLast
	OffsetNext
	OffsetAbsolute
	OffsetTimestamp
)

// OffsetSpec is the start of a subscription.
type OffsetSpec struct {
	Type  OffsetType
	Value uint64 // an offset, or signed milliseconds since 1970
}

func (o *OffsetSpec) fields(c *codec) {
	if u16(c, &o.Type); o.Type == OffsetAbsolute || o.Type == OffsetTimestamp {
		u64(c, &o.Value)
	}
}

// Start converts the specification. It returns false for OffsetNone and for unknown types.
func (o OffsetSpec) Start() (mq.StreamStart, bool) {
	switch o.Type {
	case OffsetFirst:
		return mq.StreamStart{Kind: mq.StartFirst}, true
	case OffsetLast:
		return mq.StreamStart{Kind: mq.StartLast}, true
	case OffsetAbsolute:
		return mq.StreamStart{Kind: mq.StartOffset, Offset: o.Value}, true
	case OffsetTimestamp:
		return mq.StreamStart{Kind: mq.StartTime, TimeMs: int64(o.Value)}, true
	}
	return mq.StreamStart{Kind: mq.StartNext}, o.Type == OffsetNext
}
