package ldap

import (
	"crypto/tls"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	ber "github.com/go-asn1-ber/asn1-ber"
	"github.com/go-ldap/ldap/v3"
)

// fakeDirectory is a minimal LDAP server with the entries in testdata. With WARREN_TEST_LDAP=host:port, tests
// that do not manipulate the server use a real one with the same entries.
type fakeDirectory struct {
	t       *testing.T
	host    string
	port    int
	entries []*ldap.Entry
	stop    func()

	unresponsive atomic.Bool // ignores all requests
	dials        atomic.Int32
	binds        atomic.Int32 // bind requests received

	mu        sync.Mutex
	openConns map[net.Conn]*atomic.Bool // the open connections, and whether each one hangs; guarded by mu
}

func realOrFakeDirectory(t *testing.T) *fakeDirectory {
	if addr := os.Getenv("WARREN_TEST_LDAP"); addr != "" {
		host, port, err := net.SplitHostPort(addr)
		n, err2 := strconv.Atoi(port)
		if err != nil || err2 != nil {
			t.Fatal(err, err2)
		}
		return &fakeDirectory{t: t, host: host, port: n}
	}
	return startDirectory(t, nil, false)
}

// startDirectory starts a server. If tlsConfig is set, it uses TLS: after a StartTLS request if startTLS is
// set, otherwise from the start.
func startDirectory(t *testing.T, tlsConfig *tls.Config, startTLS bool) *fakeDirectory {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	d := &fakeDirectory{t: t, host: "127.0.0.1", port: ln.Addr().(*net.TCPAddr).Port, entries: loadEntries(t), openConns: map[net.Conn]*atomic.Bool{}}
	if tlsConfig != nil && !startTLS {
		ln = tls.NewListener(ln, tlsConfig)
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			d.mu.Lock()
			stalled := &atomic.Bool{}
			d.openConns[c] = stalled
			d.mu.Unlock()
			d.dials.Add(1)
			wg.Go(func() { d.serve(c, tlsConfig, stalled) })
		}
	})
	d.stop = func() { ln.Close(); d.closeConnections(); wg.Wait() }
	t.Cleanup(d.stop)
	return d
}

func loadEntries(t *testing.T) (entries []*ldap.Entry) {
	text, err := os.ReadFile("testdata/people.ldif")
	if err != nil {
		t.Fatal(err)
	}
	for block := range strings.SplitSeq(strings.TrimSpace(string(text)), "\n\n") {
		attributes := map[string][]string{}
		for line := range strings.SplitSeq(block, "\n") {
			name, value, _ := strings.Cut(line, ": ")
			attributes[name] = append(attributes[name], value)
		}
		entries = append(entries, ldap.NewEntry(attributes["dn"][0], attributes))
	}
	return entries
}

func (d *fakeDirectory) closeConnections() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for c := range d.openConns {
		c.Close()
	}
}

// stallConnections makes the existing connections hang, as if the server had been replaced.
func (d *fakeDirectory) stallConnections() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, stalled := range d.openConns {
		stalled.Store(true)
	}
}

func (d *fakeDirectory) serve(c net.Conn, tlsConfig *tls.Config, stalled *atomic.Bool) {
	defer c.Close()
	for {
		p, err := ber.ReadPacket(c)
		if err != nil {
			return
		}
		if d.unresponsive.Load() || stalled.Load() {
			continue
		}
		id, op := p.Children[0].Value.(int64), p.Children[1]
		switch op.Tag {
		case ldap.ApplicationBindRequest:
			d.send(c, id, resultPacket(ldap.ApplicationBindResponse, d.bind(op.Children[1].Value.(string), op.Children[2].Data.String())))
		case ldap.ApplicationSearchRequest:
			d.search(c, id, op)
		case ldap.ApplicationExtendedRequest: // StartTLS
			d.send(c, id, resultPacket(ldap.ApplicationExtendedResponse, ldap.LDAPResultSuccess))
			c = tls.Server(c, tlsConfig)
		default:
			return
		}
	}
}

func (d *fakeDirectory) bind(dn, password string) int64 {
	d.binds.Add(1)
	dn, _, _ = strings.Cut(dn, "\x00")
	password, _, _ = strings.Cut(password, "\x00")
	e := d.entryAt(dn)
	// Like the most lenient real servers, it accepts anonymous and unauthenticated binds.
	if strings.Trim(dn, " \t\n,;") == "" || strings.TrimSpace(password) == "" || e != nil && e.GetAttributeValue("userPassword") == password {
		return ldap.LDAPResultSuccess
	}
	return ldap.LDAPResultInvalidCredentials
}

func (d *fakeDirectory) entryAt(dn string) *ldap.Entry {
	for _, e := range d.entries {
		if equalDN(e.DN, dn) {
			return e
		}
	}
	return nil
}

func (d *fakeDirectory) search(c net.Conn, id int64, op *ber.Packet) {
	base, scope, filter := op.Children[0].Value.(string), op.Children[1].Value.(int64), op.Children[6]
	if d.entryAt(base) == nil {
		d.send(c, id, resultPacket(ldap.ApplicationSearchResultDone, ldap.LDAPResultNoSuchObject))
		return
	}
	baseName, _ := ldap.ParseDN(base)
	for _, e := range d.entries {
		if dn, _ := ldap.ParseDN(e.DN); !baseName.EqualFold(dn) && (scope == ldap.ScopeBaseObject || !baseName.AncestorOfFold(dn)) {
			continue
		}
		if filter.Tag == ldap.FilterEqualityMatch && !hasValue(e, filter.Children[0].Data.String(), filter.Children[1].Data.String()) {
			continue
		}
		result := ber.Encode(ber.ClassApplication, ber.TypeConstructed, ldap.ApplicationSearchResultEntry, nil, "")
		result.AppendChild(berString(e.DN))
		attributes := ber.NewSequence("")
		for _, requested := range op.Children[7].Children {
			attribute, values := ber.NewSequence(""), ber.Encode(ber.ClassUniversal, ber.TypeConstructed, ber.TagSet, nil, "")
			attribute.AppendChild(berString(requested.Data.String()))
			for _, v := range e.GetEqualFoldAttributeValues(requested.Data.String()) {
				values.AppendChild(berString(v))
			}
			attribute.AppendChild(values)
			if len(values.Children) > 0 {
				attributes.AppendChild(attribute)
			}
		}
		result.AppendChild(attributes)
		d.send(c, id, result)
	}
	d.send(c, id, resultPacket(ldap.ApplicationSearchResultDone, ldap.LDAPResultSuccess))
}

func hasValue(e *ldap.Entry, attribute, value string) bool {
	for _, v := range e.GetEqualFoldAttributeValues(attribute) {
		if equalDN(v, value) {
			return true
		}
	}
	return false
}

func berString(s string) *ber.Packet {
	return ber.NewString(ber.ClassUniversal, ber.TypePrimitive, ber.TagOctetString, s, "")
}

func resultPacket(tag ber.Tag, code int64) *ber.Packet {
	op := ber.Encode(ber.ClassApplication, ber.TypeConstructed, tag, nil, "")
	op.AppendChild(ber.NewInteger(ber.ClassUniversal, ber.TypePrimitive, ber.TagEnumerated, code, ""))
	op.AppendChild(berString(""))
	op.AppendChild(berString(""))
	return op
}

func (d *fakeDirectory) send(c net.Conn, id int64, op *ber.Packet) {
	p := ber.NewSequence("")
	p.AppendChild(ber.NewInteger(ber.ClassUniversal, ber.TypePrimitive, ber.TagInteger, id, ""))
	p.AppendChild(op)
	c.Write(p.Bytes())
}
