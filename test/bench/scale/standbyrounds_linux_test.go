package scale

import (
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"golang.org/x/sys/unix"

	"warren/test/harness"
	"warren/test/harness/load"
)

const keysEnv, defaultKeys = "KEYS", 100_000

// meteredLink counts and limits the bytes from a primary to its standby.
type meteredLink struct {
	bytes atomic.Int64
	rate  atomic.Int64 // bytes per second; 0 means no limit
}

// Write takes the time that the link needs for b.
func (l *meteredLink) Write(b []byte) (int, error) {
	l.bytes.Add(int64(len(b)))
	if rate := l.rate.Load(); rate > 0 {
		<-time.After(time.Duration(len(b)) * time.Second / time.Duration(rate))
	}
	return len(b), nil
}

// connect makes a standby follow a primary of one node over the link.
func (l *meteredLink) connect(t *testing.T, primary, standby *harness.Cluster) {
	listener, err := net.Listen("tcp", harness.FreeAddress(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	pass := func(to net.Conn, from io.Reader) {
		defer to.Close()
		_, _ = io.Copy(to, from) // the standby reports a failure
	}
	target := primary.HTTPAddresses()[0]
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", target)
			if err != nil {
				client.Close()
				continue
			}
			go pass(server, client)
			go pass(client, io.TeeReader(server, l))
		}
	}()
	standby.Follow(primary, []string{listener.Addr().String()})
}

func TestStandbyBoundsWithManyKeys(t *testing.T) {
	const rounds, roundBytesMax = 10, 20_000
	primary, standby := startSmallCluster(t, 1), startSmallCluster(t, 1)
	p, count := newPublisher(t, primary.Node(1).URL()), envInt(keysEnv, defaultKeys)
	load.Declare(t, p.ch, "keyed", amqp091.Table{"x-message-deduplication": true})
	publish := func(i int) {
		p.publish("", "keyed", i, amqp091.Publishing{Headers: amqp091.Table{"x-deduplication-header": fmt.Sprint(i)}, Body: make([]byte, 8)})
	}
	for i := range count {
		publish(i)
	}
	p.awaitAllConfirms()
	var link meteredLink
	link.connect(t, primary, standby)
	standby.WaitCaughtUp()
	first := link.bytes.Swap(0)
	cpu := func(c *harness.Cluster) time.Duration { return harness.CPUTime(c.Node(1).PID()) }
	primaryCPU, standbyCPU := cpu(primary), cpu(standby)
	peak := checkMemoryDuring(t, standby, func() {
		for i := range rounds {
			publish(count + i)
			p.awaitAllConfirms()
			standby.WaitCaughtUp()
		}
	})
	each := link.bytes.Load() / rounds
	t.Logf("first copy %d bytes; a new key takes %d bytes, and %v and %v of CPU time on the primary and the standby, which peaks at %d MiB",
		first, each, (cpu(primary)-primaryCPU)/rounds, (cpu(standby)-standbyCPU)/rounds, peak>>20)
	if each > roundBytesMax {
		t.Errorf("want at most %d bytes", roundBytesMax)
	}
}

func TestStandbyBoundsOnASlowLink(t *testing.T) {
	const backlog, remaining, diskMax = 40_000, 1000, 50 << 20
	primary, standby := startSmallCluster(t, 1), startSmallCluster(t, 1)
	fillQueue(t, primary, "deep", backlog)
	var link meteredLink
	link.rate.Store(500_000)
	link.connect(t, primary, standby)
	harness.Await(t, "the standby receives messages", func() bool { return link.bytes.Load() > 1<<20 }, nil)
	drainQueue(t, primary, "deep", backlog)
	disk := func() int64 { return harness.DiskUsage(filepath.Join(primary.Node(1).Dir(), "groups")) }
	harness.Await(t, "the primary frees its disk", func() bool { return disk() <= diskMax }, func() string { return fmt.Sprint(disk()>>20, " MiB") })

	link.rate.Store(0)
	fillQueue(t, primary, "deep", remaining)
	standby.WaitCaughtUp()
	failOver(primary, standby)
	drainQueue(t, standby, "deep", remaining)
}

func mount(t *testing.T, source, dir, kind string, flags uintptr, options string) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := unix.Mount(source, dir, kind, flags, options); err != nil {
		t.Skipf("needs the privilege to mount: %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) }) // a failure also fails the removal of dir
}

// The disk has 300 MB above its alarm, for a backlog of 200 MB. The log is elsewhere.
func TestStandbyBoundsOnASmallDisk(t *testing.T) {
	const backlog = 50_000
	primary := startSmallCluster(t, 1)
	standby := harness.New(t, 1, append(nodeFlags(), "--disk-ballast", "1MiB")...)
	n := standby.Node(1)
	mount(t, "disk", n.Dir(), "tmpfs", 0, "size=350000000,mode=700")
	mount(t, t.TempDir(), filepath.Join(n.Dir(), "wal"), "", unix.MS_BIND, "")
	n.Env("WARREN_DISK_FREE_LIMIT=50MB")
	n.Flags("--join", "")
	n.Start()
	defer n.Kill()
	standby.WaitReady()
	fillQueue(t, primary, "deep", backlog)
	standby.Follow(primary, primary.HTTPAddresses())
	standby.WaitCaughtUp()

	n.Kill()
	drainQueue(t, primary, "deep", backlog)
	fillQueue(t, primary, "deep", backlog)
	n.Start()
	harness.Await(t, "the standby runs out of space", func() bool { return standby.StandbyStatus().IncompleteSinceMs != 0 }, nil)
	standby.WaitCaughtUp()
	failOver(primary, standby)
	drainQueue(t, standby, "deep", backlog)
}
