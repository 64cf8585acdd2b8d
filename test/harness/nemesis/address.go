package nemesis

// ChangeAddress gives a running node's host another IP address, and returns it. The node must listen on all addresses.
// Link faults and the cluster's URLs no longer apply to it.
func (b *Testbed) ChangeAddress(node int) string {
	b.t.Helper()
	const unusedHosts = 200 // and the following
	address, inHost := b.net.address(unusedHosts+node), "-n "+b.net.hostName(node)
	b.net.ip(inHost + " addr flush dev eth0")
	b.net.ip(inHost + " addr add " + address + "/24 dev eth0")
	b.recordEvent("%d has the address %s", node, address)
	return address
}
