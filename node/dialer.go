package node

import (
	"context"
	"crypto/tls"
	"net"
	"path/filepath"

	"warren/amqp/client"
	"warren/bridge/dial"
	"warren/bridge/uri"
	"warren/internal/budget"
	"warren/node/certificate"
)

// chainDepthDefault is the default of ssl_options.depth, which also applies to links.
const chainDepthDefault = 10

// newDialer returns the dialer of this node's links. A link's connection to this node ends when the link
// closes it or the node is drained.
func (n *Node) newDialer() *dial.Dialer {
	protocol := amqpProtocol(n)
	return &dial.Dialer{
		Rules:   func() dial.Rules { return n.liveCfg.Load().Links },
		Serve:   func(nc net.Conn) { n.clients.ServeConn(context.Background(), nc, protocol) },
		TLS:     linkTLS,
		Network: n.cfg.Network,
		Memory:  client.Memory{Account: n.alarm.Budget.Account(budget.Links), Spool: client.NewSpool(filepath.Join(n.cfg.DataDir, "links.spool"))},
	}
}

func linkTLS(o uri.TLS) (*tls.Config, error) {
	c := certificate.Client{
		Pair:   certificate.Pair{CertFile: o.CertFile, KeyFile: o.KeyFile, Password: o.KeyPassword},
		CAFile: o.CAFile, Anybody: o.SkipVerify, ServerName: o.ServerName, Depth: chainDepthDefault,
	}
	if o.Depth != nil {
		c.Depth = *o.Depth
	}
	return c.Config()
}
