package diagnostics

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/management/api"
	"warren/management/client"
	"warren/management/command"
	"warren/management/command/output"
)

const clientPortDetails = "A client port passes only if the node serves clients, which it does not while it waits for its peers, " +
	"lacks a majority, is drained, or is part of a standby."

// listenerCommands returns the commands for a node's listeners and their certificates.
func listenerCommands() []command.Command {
	return []command.Command{
		{
			Name: "listeners", Group: command.GroupDiagnostics,
			Help:  "List the node's listeners and their protocols",
			Local: withListeners(showListeners),
		},
		{
			Name: "check_port_connectivity", Group: command.GroupChecks,
			Help:    "Check that all of the node's ports accept TCP connections",
			Details: clientPortDetails,
			Options: []command.Option{{Name: "address", Value: "<ip>", Help: "Connect to this IP address instead of each listener's address"}},
			Local:   withListeners(checkPortConnectivity),
		},
		{
			Name: "check_port_listener", Group: command.GroupChecks, Args: "<port>",
			Help:     "Check that the node listens on a port",
			Details:  clientPortDetails,
			Examples: []string{"check_port_listener 5672"},
			NumArgs:  oneArgument(),
			Local:    withListeners(checkPortListener),
		},
		{
			Name: "check_protocol_listener", Group: command.GroupChecks, Args: "<protocol>",
			Help:     "Check that the node has a listener for a protocol",
			Details:  "<protocol> is a name such as amqp, amqps, http or prometheus. " + clientPortDetails,
			Examples: []string{"check_protocol_listener amqps"},
			NumArgs:  oneArgument(),
			Local:    withListeners(checkProtocolListener),
		},
		{
			Name: "certificates", Group: command.GroupDiagnostics,
			Help: "List the TLS certificates of the node's listeners",
			Columns: []command.Term{
				{Name: "protocol", Help: "Protocol of the listener"},
				{Name: "port", Help: "Port of the listener"},
				{Name: "file", Help: "Certificate file"},
				{Name: "subject", Help: "Certificate subject"},
				{Name: "authority", Help: "Whether it is a CA certificate"},
				{Name: "expires", Help: "Expiry time, in UTC"},
			},
			Local: withListeners(showCertificates),
		},
		{
			Name: "check_certificate_expiration", Group: command.GroupChecks,
			Help:     "Check that no TLS certificate expires soon",
			Details:  "The check covers the certificates of the node's listeners and their CAs.",
			Examples: []string{"check_certificate_expiration --within 10 --unit days"},
			Options: []command.Option{
				{Name: "within", Integer: true, Value: "<n>", Help: "Fail if a certificate expires within this period, measured in --unit (default 4)"},
				{Name: "unit", Value: "days|weeks|months|years", Help: "Unit of --within (default weeks)"},
			},
			Local: withListeners(checkCertificates),
		},
	}
}

// withListeners is like withStatus, but fails if the status omits the listeners, which must not be mistaken
// for having none.
func withListeners(do func(*command.Line, *command.NodeStatus) error) func(context.Context, *command.Line) error {
	return withStatus(func(l *command.Line, s *command.NodeStatus) error {
		if s.Listeners == nil {
			return client.Fail(api.ExitUnavailable, "%s lists its listeners only after a login: give --data-dir, or --user and --password of an administrator", s.Node)
		}
		return do(l, s)
	})
}

func showListeners(l *command.Line, s *command.NodeStatus) error {
	result := output.Result{Columns: []string{"interface", "port", "protocol", "purpose"}}
	for _, x := range s.Listeners {
		result.Text += x.String() + "\n"
		result.Rows = append(result.Rows, api.Row{"node": s.Node, "interface": x.Interface, "port": x.Port, "protocol": x.Protocol, "purpose": x.Purpose})
	}
	result.JSON = api.Row{"result": "ok", "node": s.Node, "listeners": result.Rows}
	l.Print.Show(result)
	return nil
}

// dialTimeout is how long a port may take to accept a connection.
const dialTimeout = 5 * time.Second

// listenerHost returns the host at which this machine reaches a listener of the node on nodeHost, or "".
func listenerHost(x command.Listener, nodeHost string) string {
	host := strings.Trim(x.Interface, "[]")
	switch {
	case host == "" || net.ParseIP(host).IsUnspecified():
		return nodeHost
	case isLoopback(host) && !isLoopback(nodeHost):
		return ""
	}
	return host
}

func isLoopback(host string) bool { return host == "localhost" || net.ParseIP(host).IsLoopback() }

// requireServed fails for a listener whose clients the node refuses. Scripts start applications when a port check
// passes, and a port may accept connections although no login succeeds.
func requireServed(s *command.NodeStatus, x command.Listener) error {
	if s.Serves(x.Protocol) {
		return nil
	}
	return client.Fail(api.ExitUnavailable, "port %d (%s) of %s does not accept connections: %s", x.Port, x.Protocol, s.Node, s.Refusal)
}

func checkPortConnectivity(l *command.Line, s *command.NodeStatus) error {
	nodeHost := "localhost"
	if l.IsRemote() {
		self := s.Member(s.Node)
		if self == nil {
			return client.Fail(api.ExitUnavailable, "%s has not joined a cluster yet", s.Node)
		}
		nodeHost, _, _ = net.SplitHostPort(self.Address) // the node has validated it
	}
	for _, x := range s.Listeners {
		if err := requireServed(s, x); err != nil {
			return err
		}

		host := cmp.Or(l.Options["address"], listenerHost(x, nodeHost))
		if host == "" {
			l.Print.Infof("Port %d (%s) is not checked, because it is open only on the node's own machine", x.Port, x.Protocol)
			continue
		}
		conn, err := net.DialTimeout("tcp", net.JoinHostPort(host, strconv.Itoa(x.Port)), dialTimeout)
		if err != nil {
			return client.Fail(api.ExitUnavailable, "port %d (%s) of %s does not accept connections: %v", x.Port, x.Protocol, s.Node, err)
		}
		conn.Close()
	}
	l.Print.Summaryf("Successfully connected to ports of node %s", s.Node)
	return nil
}

func checkPortListener(l *command.Line, s *command.NodeStatus) error {
	at := slices.IndexFunc(s.Listeners, func(x command.Listener) bool { return strconv.Itoa(x.Port) == l.Args[0] })
	if at < 0 {
		return client.Fail(api.ExitUnavailable, "No listener for port %s is active on node %s", l.Args[0], s.Node)
	}
	if err := requireServed(s, s.Listeners[at]); err != nil {
		return err
	}

	l.Print.Summaryf("A listener for port %s is running on node %s", l.Args[0], s.Node)
	return nil
}

func checkProtocolListener(l *command.Line, s *command.NodeStatus) error {
	wanted := api.Protocol(l.Args[0])
	var found []string
	for _, x := range s.Listeners {
		found = append(found, x.Protocol)
	}

	at := slices.Index(found, wanted)
	if at < 0 {
		slices.Sort(found)
		return client.Fail(api.ExitUnavailable, "No listener for protocol %s is active on node %s. Found listeners for the following protocols: %s",
			wanted, s.Node, strings.Join(slices.Compact(found), ", "))
	}
	if err := requireServed(s, s.Listeners[at]); err != nil {
		return err
	}

	l.Print.Summaryf("A listener for protocol %s is running on node %s.", wanted, s.Node)
	return nil
}

// certificateRows returns a row for each listener certificate for which wanted returns true.
func certificateRows(s *command.NodeStatus, wanted func(api.Certificate) bool) (rows []api.Row, err error) {
	for _, x := range s.Listeners {
		if tls := strings.HasSuffix(x.Protocol, "/ssl") || strings.HasPrefix(x.Protocol, "https"); tls && len(x.Certificates) == 0 {
			return nil, client.Fail(api.ExitUnavailable, "%s does not report the certificates of port %d: upgrade it, or use /api/health/checks/certificate-expiration", s.Node, x.Port)
		}
		for _, c := range x.Certificates {
			if wanted(c) {
				rows = append(rows, api.Row{
					"protocol": x.Protocol, "port": x.Port, "file": c.File, "subject": c.Subject, "authority": c.Authority, "expires": c.Ends.UTC().Format(time.RFC3339),
				})
			}
		}
	}
	return rows, nil
}

func showCertificates(l *command.Line, s *command.NodeStatus) error {
	rows, err := certificateRows(s, func(api.Certificate) bool { return true })
	if err == nil {
		l.ShowRows(rows)
	}
	return err
}

func checkCertificates(l *command.Line, s *command.NodeStatus) error {
	unit := cmp.Or(l.Options["unit"], "weeks")
	hours, ok := api.HoursOf(unit)
	if !ok {
		return client.Fail(api.ExitUsage, "unit '%s' is not supported. Please use one of: days, weeks, months, years", unit)
	}
	within, err := strconv.ParseInt(cmp.Or(l.Options["within"], "4"), 10, 32)
	if err != nil || within < 0 {
		return client.Fail(api.ExitUsage, "--within must be a non-negative number of %s", unit)
	}
	cutoff := time.Now().Unix() + within*hours*3600
	rows, err := certificateRows(s, func(c api.Certificate) bool { return c.Ends.Unix() < cutoff })
	if err != nil {
		return err
	}
	var lines []string
	for _, r := range rows {
		lines = append(lines, fmt.Sprintf("Port %d (%s): the certificate of %q in %s expires at %s", r["port"], r["protocol"], r["subject"], r["file"], r["expires"]))
	}
	switch {
	case len(lines) > 0:
		return client.Fail(api.ExitUnavailable, "%s", strings.Join(lines, "\n"))
	case !slices.ContainsFunc(s.Listeners, func(x command.Listener) bool { return len(x.Certificates) > 0 }):
		l.Print.Summaryf("No certificates are expiring within %d %s. Node %s has no TLS listener.", within, unit, s.Node)
	default:
		l.Print.Summaryf("No certificates are expiring within %d %s.", within, unit)
	}
	return nil
}
