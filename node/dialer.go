package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"path/filepath"
	"slices"

	"warren/amqp/client"
	"warren/bridge/dial"
	"warren/bridge/uri"
	"warren/internal/budget"
	"warren/node/certificate"
	"warren/node/preload"
	"warren/node/settings"
)

// newDialer returns the dialer of this node's links. A link's connection to this node ends when the link
// closes it or the node is drained.
func (n *Node) newDialer() *dial.Dialer {
	protocol := amqpProtocol(n)
	return &dial.Dialer{
		Rules:     func() dial.Rules { return n.liveCfg.Load().Links },
		Serve:     func(nc net.Conn) { n.clients.ServeConn(context.Background(), nc, protocol) },
		TLS:       n.linkTLS(n.cfg.LinkTLS),
		AMQP10TLS: n.linkTLS(n.cfg.AMQP10LinkTLS),
		Network:   n.cfg.Network,
		Memory:    client.Memory{Account: n.alarm.Budget.Account(budget.Links), Spool: client.NewSpool(filepath.Join(n.cfg.DataDir, "links.spool"))},
	}
}

func (n *Node) linkTLS(t settings.LinkTLS) dial.TLS {
	configured := n.cfg.TLSFiles()
	return dial.TLS{
		Defaults: uri.TLS{
			CAFile: t.CAFile, CertFile: t.Pair.CertFile, KeyFile: t.Pair.KeyFile, KeyPassword: t.Pair.Password,
			SkipVerify: t.Anybody, ServerName: t.ServerName, NoServerName: t.AnyName,
		},
		Refusal: t.Refusal,
		IsNamed: func(f dial.File) bool { return slices.Contains(configured, f) || preload.NamesFile(n.broker.View(), f) },
		Config: func(o uri.TLS) (*tls.Config, error) {
			c := certificate.Client{
				Pair:   certificate.Pair{CertFile: o.CertFile, KeyFile: o.KeyFile, Password: o.KeyPassword},
				CAFile: o.CAFile, Anybody: o.SkipVerify, ServerName: o.ServerName, AnyName: o.NoServerName,
				Depth: *cmp.Or(o.Depth, &t.Depth), Versions: o.Versions(t.Versions), Ciphers: t.Ciphers,
			}
			return c.Config()
		},
	}
}
