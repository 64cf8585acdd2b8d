package listener

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"runtime"
	"slices"
	"strconv"

	"warren/node/certificate"
)

// privilegedPorts is the bound below which binding a port may require privileges.
const privilegedPorts = 1024

// Check returns the error that opening the endpoints in order would cause, without listening on any. A port
// that is in use is not an error, because the node itself may be using it. Optional endpoints cause none.
func Check(ctx context.Context, endpoints []Endpoint) error {
	type boundEndpoint struct {
		*Endpoint
		addr netip.AddrPort
	}
	var checked []boundEndpoint
	for i := range endpoints {
		p := &endpoints[i]
		if p.Optional {
			continue
		}
		if p.TLS != nil {
			if _, err := certificate.NewReloader(*p.TLS, slog.New(slog.DiscardHandler)); err != nil {
				return p.listenError(fmt.Errorf("TLS: %w", err))
			}
		}
		if p.Network != nil {
			continue
		}
		if path, isUnix := UnixPath(p.Address); isUnix {
			if err := checkUnixPath(path); err != nil {
				return p.listenError(err)
			}
			continue
		}
		addr, err := resolveBindAddr(ctx, p.Address)
		if err != nil {
			return p.listenError(err)
		}
		for _, other := range checked {
			if p.Use != Metrics && addrsConflict(addr, other.addr) { // Open tolerates a metrics port that is in use
				return p.listenError(fmt.Errorf("the listener for %s on %s uses the same port: choose another one", other.Use, other.Address))
			}
		}
		checked = append(checked, boundEndpoint{p, addr})
	}
	return nil
}

func (e *Endpoint) listenError(err error) error {
	return fmt.Errorf("cannot listen for %s on %s: %w", e.Use, e.Address, err)
}

// resolveBindAddr returns the address that a listener would have, or an error if this process may not bind to
// it. To ask the operating system, it binds a UDP socket, which accepts no client and sends nothing.
func resolveBindAddr(ctx context.Context, address string) (netip.AddrPort, error) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return netip.AddrPort{}, err
	}
	port, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return netip.AddrPort{}, err
	}
	var config net.ListenConfig
	probe, err := config.ListenPacket(ctx, "udp", net.JoinHostPort(host, "0"))
	if err == nil {
		defer probe.Close()
	}
	if err == nil && port > 0 && port < privilegedPorts {
		var privilegedProbe net.PacketConn
		if privilegedProbe, err = config.ListenPacket(ctx, "udp", address); err == nil {
			privilegedProbe.Close()
		}
	}
	if op, ok := err.(*net.OpError); ok && !PortTaken(err) {
		return netip.AddrPort{}, op.Err // without the probe's protocol and port
	}
	return netip.AddrPortFrom(probe.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap(), uint16(port)), nil
}

// addrsConflict reports whether two listeners cannot both be bound. A wildcard listener covers both IP
// versions, and only Linux rejects a listener on a single interface alongside it.
func addrsConflict(a, b netip.AddrPort) bool {
	if a.Port() != b.Port() || a.Port() == 0 {
		return false
	}
	return a == b || runtime.GOOS == "linux" && (a.Addr().IsUnspecified() || b.Addr().IsUnspecified())
}

// Warnings returns the warnings about the TLS files of endpoints that have passed Check.
func Warnings(endpoints []Endpoint) (warnings []string) {
	for _, e := range endpoints {
		if e.TLS == nil {
			continue
		}
		if r, err := certificate.NewReloader(*e.TLS, slog.New(slog.DiscardHandler)); err == nil {
			warnings = append(warnings, r.Warnings()...)
		}
	}
	slices.Sort(warnings)
	return slices.Compact(warnings)
}
