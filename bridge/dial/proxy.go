package dial

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"

	"warren/bridge/uri"
)

const proxyResponseBytesMax = 64 << 10

var proxyPorts = map[string]string{"http": "80", "https": "443"}

// dialThrough connects to u through the tunnel of an HTTP proxy. The rules apply to u, and not to the proxy,
// which the operator has chosen.
func (d *Dialer) dialThrough(ctx context.Context, proxy *url.URL, u uri.URI, rules Rules) (net.Conn, error) {
	if err := rules.checkUnresolved(u); err != nil {
		return nil, err
	}
	nc, err := d.connectToProxy(ctx, proxy)
	if err != nil {
		return nil, fmt.Errorf("the proxy %s: %w", proxy.Host, err)
	}
	defer context.AfterFunc(ctx, func() { nc.Close() })()
	if err := requestTunnel(nc, proxy, u.Address()); err != nil {
		nc.Close()
		return nil, fmt.Errorf("the proxy %s: %w", proxy.Host, cmp.Or(ctx.Err(), err))
	}
	return nc, nil
}

// checkUnresolved is checkHost for a host that only a proxy resolves. A listed network cannot allow a name then.
func (r Rules) checkUnresolved(u uri.URI) error {
	limits, err := r.hostLimitsFor(u)
	if err != nil {
		return err
	}
	if ip, err := netip.ParseAddr(u.Host()); err == nil {
		return limits.check(u.Address(), ip)
	}
	for i := range limits {
		limits[i].hosts = slices.DeleteFunc(slices.Clone(limits[i].hosts), func(h Host) bool { return h.network.IsValid() })
	}
	if err := limits.check(u.Address(), netip.Addr{}); err != nil {
		return fmt.Errorf("%w through a proxy: list its name, or add it to NO_PROXY", err)
	}
	return nil
}

func (d *Dialer) connectToProxy(ctx context.Context, proxy *url.URL) (net.Conn, error) {
	port, supported := proxyPorts[proxy.Scheme]
	if !supported {
		return nil, errors.New("only an http:// or https:// proxy is supported: change HTTPS_PROXY, or add the other cluster to NO_PROXY")
	}
	nc, err := d.connect(ctx, net.JoinHostPort(proxy.Hostname(), cmp.Or(proxy.Port(), port)), func(netip.Addr) error { return nil })
	if err != nil || proxy.Scheme == "http" {
		return nc, err
	}
	return secure(ctx, nc, &tls.Config{ServerName: proxy.Hostname()})
}

// requestTunnel may read ahead, which loses nothing as long as the client is the first to use the tunnel.
func requestTunnel(nc net.Conn, proxy *url.URL, address string) error {
	req := &http.Request{Method: http.MethodConnect, URL: &url.URL{Opaque: address}, Host: address, Header: http.Header{}}
	if proxy.User != nil {
		password, _ := proxy.User.Password()
		req.Header.Set("Proxy-Authorization", "Basic "+base64.StdEncoding.EncodeToString([]byte(proxy.User.Username()+":"+password)))
	}
	if err := req.Write(nc); err != nil {
		return err
	}
	resp, err := http.ReadResponse(bufio.NewReader(io.LimitReader(nc, proxyResponseBytesMax)), req) // its body is the tunnel
	if err != nil {
		return err
	}
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("status %d, %s", resp.StatusCode, http.StatusText(resp.StatusCode))
	}
	return nil
}
