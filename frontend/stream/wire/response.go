package wire

// Response is the response to a request. To is the request's key, and determines which one of the fields
// after Code is encoded.
type Response struct {
	To          Key
	Correlation uint32
	Code        Code

	Number     uint64         // QueryPublisherSequence, QueryOffset
	Properties Properties     // PeerProperties, Open
	Names      []string       // SaslHandshake, Route, Partitions
	Offset     OffsetSpec     // ConsumerUpdate, ResolveOffsetSpec
	Versions   []VersionRange // ExchangeCommandVersions
	Statistics []Statistic    // StreamStats
}

// ResponseTo returns the response to a request, without further fields.
func ResponseTo(r Request, code Code) *Response {
	return &Response{To: r.Key(), Correlation: r.Head().Correlation, Code: code}
}

func (m *Response) Key() Key { return m.To | ResponseBit }

func (m *Response) fields(c *codec) {
	u32(c, &m.Correlation)
	if u16(c, &m.Code); c.atEndOfInput() && m.Code != OK {
		return
	}
	switch m.To {
	case KeyQueryPublisherSequence, KeyQueryOffset:
		u64(c, &m.Number)
	case KeyPeerProperties, KeyOpen:
		array(c, &m.Properties, property)
	case KeySaslHandshake, KeyRoute, KeyPartitions:
		array(c, &m.Names, text)
	case KeyConsumerUpdate, KeyResolveOffsetSpec:
		m.Offset.fields(c)
	case KeyExchangeCommandVersions:
		array(c, &m.Versions, versionRange)
	case KeyStreamStats:
		array(c, &m.Statistics, func(c *codec, s *Statistic) {
			text(c, &s.Name)
			u64(c, &s.Value)
		})
	}
}

// CreditResponse refuses a Credit.
type CreditResponse struct {
	Code         Code
	Subscription uint8
}

func (*CreditResponse) Key() Key { return KeyCredit | ResponseBit }

func (m *CreditResponse) fields(c *codec) {
	u16(c, &m.Code)
	c.u8(&m.Subscription)
}

// MetadataResponse answers Metadata.
type MetadataResponse struct {
	Correlation uint32
	Brokers     []Broker
	Streams     []StreamMetadata
}

// Broker is the address of a node.
type Broker struct {
	Reference uint16
	Host      string
	Port      uint32
}

// NoLeader is the Leader of a stream whose Code is not OK.
const NoLeader = 0xFFFF

// StreamMetadata names the nodes of a stream by their Broker.Reference.
type StreamMetadata struct {
	Name     string
	Code     Code
	Leader   uint16
	Replicas []uint16
}

func (*MetadataResponse) Key() Key { return KeyMetadata | ResponseBit }

func (m *MetadataResponse) fields(c *codec) {
	u32(c, &m.Correlation)
	array(c, &m.Brokers, func(c *codec, b *Broker) {
		u16(c, &b.Reference)
		text(c, &b.Host)
		u32(c, &b.Port)
	})
	array(c, &m.Streams, func(c *codec, s *StreamMetadata) {
		text(c, &s.Name)
		u16(c, &s.Code)
		u16(c, &s.Leader)
		array(c, &s.Replicas, u16[uint16])
	})
}
