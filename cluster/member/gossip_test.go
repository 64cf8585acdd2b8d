package member

import (
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/memberlist"

	"warren/cluster/clustertest"
	"warren/cluster/port"
)

func TestMetaRoundTripAtLengthLimits(t *testing.T) {
	for _, addrLen := range []int{1, 127, port.AddrBytesMax - 1, port.AddrBytesMax} {
		for _, nameLen := range []int{0, 1, NameBytesMax} {
			want := Member{ID: clustertest.NodeA, Name: strings.Repeat("n", nameLen), Addr: strings.Repeat("a", addrLen), Level: 16, Zone: strings.Repeat("z", ZoneBytesMax)}
			got, err := readMeta(&memberlist.Node{Name: want.ID, Addr: net.IPv4(127, 0, 0, 1), Port: 1, Meta: appendMeta(nil, want)})
			if err != nil || got.Name != want.Name || got.Addr != want.Addr || got.Level != want.Level || got.Zone != want.Zone {
				t.Errorf("a name of %d bytes and an address of %d: got %+v, %v", nameLen, addrLen, got, err)
			}
		}
	}
}

func TestMetaOfOlderBuild(t *testing.T) {
	b := appendMeta(nil, Member{Name: "n", Addr: "a:1"})
	got, err := readMeta(&memberlist.Node{Name: clustertest.NodeA, Meta: b[:len(b)-2]}) // without the level and the zone
	if err != nil || got.Addr != "a:1" || got.Level != 0 {
		t.Errorf("got %+v, %v", got, err)
	}
}

// The race detector fails this test if two announcements run at once.
func TestConcurrentAnnounce(t *testing.T) {
	c := memberlist.DefaultLocalConfig()
	c.Transport, c.LogOutput = new(memberlist.MockNetwork).NewTransport(c.Name), io.Discard
	list, err := memberlist.Create(c)
	clustertest.Must(t, err)
	defer list.Shutdown()
	g := &Gossip{log: clustertest.Log(t), announceSem: make(chan struct{}, 1)}
	g.run.Store(&gossipRun{list: list})
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 1000 {
				g.announce()
			}
		})
	}
	wg.Wait()
}
