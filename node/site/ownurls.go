package site

import (
	"net"
	"net/url"
	"slices"
	"strconv"

	"warren/bridge/uri"
	"warren/management/api"
)

// ownURLs returns the URLs at which a primary can follow the given nodes after a handover. They have the scheme,
// the login and the options of primaryURL.
func ownURLs(nodes []api.NodeInfo, primaryURL string) (urls []string) {
	primary, err := url.Parse(primaryURL)
	if err != nil {
		return nil
	}
	for i := range nodes {
		if address, found := managementAddress(nodes[i].Listeners, primary); found {
			own := url.URL{Scheme: primary.Scheme, User: primary.User, Host: address, RawQuery: primary.RawQuery}
			urls = append(urls, own.String())
		}
	}
	slices.Sort(urls)
	return urls
}

// managementAddress returns the first of a node's listeners that the primary may be able to reach.
func managementAddress(listeners []api.Listener, primary *url.URL) (address string, found bool) {
	advertised := ""
	for _, l := range listeners {
		if l.Protocol == "clustering" {
			advertised = l.Address
		}
	}
	for _, l := range listeners {
		host := l.Address
		if net.ParseIP(host).IsUnspecified() {
			host = advertised
		}
		reachable := !uri.IsLoopback(host) || uri.IsLoopback(primary.Hostname())
		if l.Protocol == primary.Scheme && reachable {
			return net.JoinHostPort(host, strconv.Itoa(l.Port)), true
		}
	}
	return "", false
}
