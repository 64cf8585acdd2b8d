package wire

// Request is a command that has a response.
type Request interface {
	Command
	// Head returns the request's Header.
	Head() *Header
}

// Header begins each request. The response repeats Correlation.
type Header struct{ Correlation uint32 }

func (h *Header) Head() *Header { return h }

// DeclarePublisher creates a publisher. A Reference enables deduplication.
type DeclarePublisher struct {
	Header
	Publisher uint8
	Reference string
	Stream    string
}

func (*DeclarePublisher) Key() Key { return KeyDeclarePublisher }

func (m *DeclarePublisher) fields(c *codec) {
	u32(c, &m.Correlation)
	c.u8(&m.Publisher)
	text(c, &m.Reference)
	text(c, &m.Stream)
}

// QueryPublisherSequence asks for the highest publishing ID of a reference.
type QueryPublisherSequence struct {
	Header
	Reference string
	Stream    string
}

func (*QueryPublisherSequence) Key() Key { return KeyQueryPublisherSequence }

func (m *QueryPublisherSequence) fields(c *codec) {
	u32(c, &m.Correlation)
	text(c, &m.Reference)
	text(c, &m.Stream)
}

// DeletePublisher ends a publisher.
type DeletePublisher struct {
	Header
	Publisher uint8
}

func (*DeletePublisher) Key() Key { return KeyDeletePublisher }

func (m *DeletePublisher) fields(c *codec) {
	u32(c, &m.Correlation)
	c.u8(&m.Publisher)
}

// Subscribe creates a subscription. Credit counts chunks.
type Subscribe struct {
	Header
	Subscription uint8
	Stream       string
	Offset       OffsetSpec
	Credit       uint16
	Properties   Properties
}

func (*Subscribe) Key() Key { return KeySubscribe }

func (m *Subscribe) fields(c *codec) {
	u32(c, &m.Correlation)
	c.u8(&m.Subscription)
	text(c, &m.Stream)
	m.Offset.fields(c)
	u16(c, &m.Credit)
	if !c.atEndOfInput() {
		array(c, &m.Properties, property)
	}
}

// Credit lets the server send more chunks. Only a failure has a response.
type Credit struct {
	Subscription uint8
	Credit       uint16
}

func (*Credit) Key() Key { return KeyCredit }

func (m *Credit) fields(c *codec) {
	c.u8(&m.Subscription)
	u16(c, &m.Credit)
}

// StoreOffset stores an offset under a name. It has no response.
type StoreOffset struct {
	Reference string
	Stream    string
	Offset    uint64
}

func (*StoreOffset) Key() Key { return KeyStoreOffset }

func (m *StoreOffset) fields(c *codec) {
	text(c, &m.Reference)
	text(c, &m.Stream)
	u64(c, &m.Offset)
}

// QueryOffset asks for a stored offset.
type QueryOffset struct {
	Header
	Reference string
	Stream    string
}

func (*QueryOffset) Key() Key { return KeyQueryOffset }

func (m *QueryOffset) fields(c *codec) {
	u32(c, &m.Correlation)
	text(c, &m.Reference)
	text(c, &m.Stream)
}

// Unsubscribe ends a subscription.
type Unsubscribe struct {
	Header
	Subscription uint8
}

func (*Unsubscribe) Key() Key { return KeyUnsubscribe }

func (m *Unsubscribe) fields(c *codec) {
	u32(c, &m.Correlation)
	c.u8(&m.Subscription)
}

// Create creates a stream.
type Create struct {
	Header
	Stream    string
	Arguments Properties
}

func (*Create) Key() Key { return KeyCreate }

func (m *Create) fields(c *codec) {
	u32(c, &m.Correlation)
	text(c, &m.Stream)
	array(c, &m.Arguments, property)
}

// Delete deletes a stream.
type Delete struct {
	Header
	Stream string
}

func (*Delete) Key() Key { return KeyDelete }

func (m *Delete) fields(c *codec) {
	u32(c, &m.Correlation)
	text(c, &m.Stream)
}

// Metadata asks for the nodes that serve some streams.
type Metadata struct {
	Header
	Streams []string
}

func (*Metadata) Key() Key { return KeyMetadata }

func (m *Metadata) fields(c *codec) {
	u32(c, &m.Correlation)
	array(c, &m.Streams, text)
}

// MetadataUpdate tells a client that its publishers and subscriptions of a stream have ended.
type MetadataUpdate struct {
	Code   Code
	Stream string
}

func (*MetadataUpdate) Key() Key { return KeyMetadataUpdate }

func (m *MetadataUpdate) fields(c *codec) {
	u16(c, &m.Code)
	text(c, &m.Stream)
}

// PeerProperties begins the handshake.
type PeerProperties struct {
	Header
	Properties Properties
}

func (*PeerProperties) Key() Key { return KeyPeerProperties }

func (m *PeerProperties) fields(c *codec) {
	u32(c, &m.Correlation)
	array(c, &m.Properties, property)
}

// SaslHandshake asks for the mechanisms.
type SaslHandshake struct {
	Header
}

func (*SaslHandshake) Key() Key { return KeySaslHandshake }

func (m *SaslHandshake) fields(c *codec) {
	u32(c, &m.Correlation)
}

// SaslAuthenticate logs in, or replaces the secret of an open connection.
type SaslAuthenticate struct {
	Header
	Mechanism string
	Data      []byte
}

func (*SaslAuthenticate) Key() Key { return KeySaslAuthenticate }

func (m *SaslAuthenticate) fields(c *codec) {
	u32(c, &m.Correlation)
	text(c, &m.Mechanism)
	c.bytes(&m.Data)
}

// Tune holds the limits that the server proposes, or that the client accepts. Zero means no limit.
type Tune struct {
	FrameBytesMax    uint32
	HeartbeatSeconds uint32
}

func (*Tune) Key() Key { return KeyTune }

func (m *Tune) fields(c *codec) {
	u32(c, &m.FrameBytesMax)
	u32(c, &m.HeartbeatSeconds)
}

// Open selects the virtual host.
type Open struct {
	Header
	VHost string
}

func (*Open) Key() Key { return KeyOpen }

func (m *Open) fields(c *codec) {
	u32(c, &m.Correlation)
	text(c, &m.VHost)
}

// Close ends the connection. Either side may send it.
type Close struct {
	Header
	Code   Code
	Reason string
}

func (*Close) Key() Key { return KeyClose }

func (m *Close) fields(c *codec) {
	u32(c, &m.Correlation)
	u16(c, &m.Code)
	text(c, &m.Reason)
}

// Heartbeat shows that its sender is alive.
type Heartbeat struct{}

func (*Heartbeat) Key() Key { return KeyHeartbeat }

func (*Heartbeat) fields(*codec) {}

// Route asks for the partitions of a super stream that a routing key selects.
type Route struct {
	Header
	RoutingKey  string
	SuperStream string
}

func (*Route) Key() Key { return KeyRoute }

func (m *Route) fields(c *codec) {
	u32(c, &m.Correlation)
	text(c, &m.RoutingKey)
	text(c, &m.SuperStream)
}

// Partitions asks for all partitions of a super stream.
type Partitions struct {
	Header
	SuperStream string
}

func (*Partitions) Key() Key { return KeyPartitions }

func (m *Partitions) fields(c *codec) {
	u32(c, &m.Correlation)
	text(c, &m.SuperStream)
}

// ConsumerUpdate tells a single active consumer whether it is active. The client responds.
type ConsumerUpdate struct {
	Header
	Subscription uint8
	Active       bool
}

func (*ConsumerUpdate) Key() Key { return KeyConsumerUpdate }

func (m *ConsumerUpdate) fields(c *codec) {
	u32(c, &m.Correlation)
	c.u8(&m.Subscription)
	c.flag(&m.Active)
}

// ExchangeCommandVersions lists the command versions that the client implements.
type ExchangeCommandVersions struct {
	Header
	Versions []VersionRange
}

func (*ExchangeCommandVersions) Key() Key { return KeyExchangeCommandVersions }

func (m *ExchangeCommandVersions) fields(c *codec) {
	u32(c, &m.Correlation)
	array(c, &m.Versions, versionRange)
}

// StreamStats asks for the statistics of a stream.
type StreamStats struct {
	Header
	Stream string
}

func (*StreamStats) Key() Key { return KeyStreamStats }

func (m *StreamStats) fields(c *codec) {
	u32(c, &m.Correlation)
	text(c, &m.Stream)
}

// CreateSuperStream creates a super stream with one binding key for each partition.
type CreateSuperStream struct {
	Header
	Name        string
	Partitions  []string
	BindingKeys []string
	Arguments   Properties
}

func (*CreateSuperStream) Key() Key { return KeyCreateSuperStream }

func (m *CreateSuperStream) fields(c *codec) {
	u32(c, &m.Correlation)
	text(c, &m.Name)
	array(c, &m.Partitions, text)
	array(c, &m.BindingKeys, text)
	array(c, &m.Arguments, property)
}

// DeleteSuperStream deletes a super stream and its partitions.
type DeleteSuperStream struct {
	Header
	Name string
}

func (*DeleteSuperStream) Key() Key { return KeyDeleteSuperStream }

func (m *DeleteSuperStream) fields(c *codec) {
	u32(c, &m.Correlation)
	text(c, &m.Name)
}

// ResolveOffsetSpec asks for the offset at which a subscription would start.
type ResolveOffsetSpec struct {
	Header
	Stream     string
	Offset     OffsetSpec
	Properties Properties
}

func (*ResolveOffsetSpec) Key() Key { return KeyResolveOffsetSpec }

func (m *ResolveOffsetSpec) fields(c *codec) {
	u32(c, &m.Correlation)
	text(c, &m.Stream)
	m.Offset.fields(c)
	if !c.atEndOfInput() {
		array(c, &m.Properties, property)
	}
}
