package frontend_test

import (
	"testing"

	"warren/frontend"
	"warren/frontend/frontendtest"
)

// slowClosingProtocol is a lineProtocol whose connections stay until release is closed, as if they waited for their
// clients.
type slowClosingProtocol struct {
	lineProtocol
	release chan struct{}
}

func (p slowClosingProtocol) Serve(c *frontend.Conn) {
	p.lineProtocol.Serve(c)
	<-p.release
}

func TestClosedConnectionLeavesAllListsAtOnce(t *testing.T) {
	protocol := slowClosingProtocol{release: make(chan struct{})}
	defer close(protocol.release)
	s := frontendtest.Serve(t, frontendtest.New(), frontend.Config{}, protocol)
	dial(t, s).loginAndOpen().mustRun("consume tag")

	s.CloseConnection(s.Connections()[0].Name, "by request")
	for list, length := range map[string]int{
		"connections":        len(s.Connections()),
		"active connections": len(s.ActiveConnections("/")),
		"channels":           len(s.Channels()),
		"consumers":          len(s.Consumers()),
	} {
		if length != 0 {
			t.Errorf("the list of %s has %d entries, want none", list, length)
		}
	}
}
