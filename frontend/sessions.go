package frontend

// SessionLister is a Client whose channels are sessions with links.
type SessionLister interface {
	// Sessions returns the open sessions, ordered by number.
	Sessions() []SessionInfo
}

// Sessions returns the sessions of the connection with a name, if its protocol has any.
func (s *Server) Sessions(connection string) []SessionInfo {
	for _, c := range s.connectionsNamed(connection) {
		if lister, ok := c.client.(SessionLister); ok {
			return lister.Sessions()
		}
	}
	return nil
}

// SessionInfo is a snapshot of a session of AMQP 1.0.
type SessionInfo struct {
	Number                                         uint16
	HandleMax                                      uint32
	NextIncomingID, IncomingWindow, NextOutgoingID uint32
	RemoteIncomingWindow, RemoteOutgoingWindow     uint32
	Unsettled                                      int // outgoing deliveries
	Links                                          []LinkInfo
}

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
