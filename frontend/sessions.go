package frontend

// LinkInfo is a snapshot of a link of AMQP 1.0.
type LinkInfo struct {
	Handle          uint32
	Name            string
	Incoming        bool   // the client sends
	Address         string // the target of an incoming link, or the source of an outgoing one
	SettleMode      string // the sender's: unsettled, settled or mixed
	MaxMessageBytes uint64 // 0 for no limit
	DeliveryCount   uint32
	Credit          uint32
	Unconfirmed     int    // of an incoming link
	Queue           string // of an outgoing link
}
