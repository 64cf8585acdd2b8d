package client

import "net/http"

// Pooled returns a client for the same node that keeps so many connections between its requests, and a function that
// closes them. A request fails if its connection has just ended, so it suits only requests that can be repeated.
func (n *Nodes) Pooled(connectionsMax int) (_ *Nodes, closeAll func(), _ error) {
	n, err := n.resolved()
	if err != nil {
		return nil, nil, err
	}

	pooled := *n
	pooled.pool = n.newTransport(connectionsMax)
	return &pooled, pooled.pool.CloseIdleConnections, nil
}

func (n *Nodes) newTransport(keptMax int) *http.Transport {
	transport := &http.Transport{DisableKeepAlives: keptMax == 0, MaxIdleConnsPerHost: keptMax}
	if n.Dialer != nil {
		transport.DialContext = n.Dialer.DialContext
	}
	return transport
}
