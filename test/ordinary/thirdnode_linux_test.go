package ordinary

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"warren/test/harness"
	"warren/test/harness/load"
)

// The surroundings in this file impair the third node. The applications use the first, which has a majority without it.

const (
	syncDelay = 80 * time.Millisecond // a much slower node would count as failed, and nothing would wait for it
	alarmTime = time.Minute

	lowDiskLimit, highDiskLimit = "1", "1000000GB"

	// The ends of the link between the two sites.
	mainSiteIP, thirdSiteIP = "198.51.100.1", "198.51.100.2"
)

func (d *deployment) thirdNode() *harness.Node { return d.nodes[2] }

func requireTracing(t *testing.T) {
	out, err := exec.Command("strace", "--seccomp-bpf", "-f", "-e", "trace=fsync", "true").CombinedOutput()
	if err != nil {
		t.Skipf("a slow disk needs strace, and the permission to trace a process: %v: %s", err, out)
	}
}

// delaySyncs makes each sync of the third node take syncDelay longer. The node stays the test's own child, and its other
// system calls are not intercepted. Neither is possible if strace attaches to a running node.
func delaySyncs(_ *testing.T, _ *network, hosts []harness.Host) {
	const calls = "fsync,fdatasync"
	inject := fmt.Sprintf("inject=%s:delay_enter=%d", calls, syncDelay.Microseconds())
	tracer := []string{"strace", "--daemonize", "--seccomp-bpf", "-f", "-qq", "-o", os.DevNull, "-e", "trace=" + calls, "-e", inject}
	hosts[2].Run = append(hosts[2].Run, tracer...)
}

// placeThirdNodeFar gives the third node a network of its own, a round trip away from the others.
func placeThirdNodeFar(t *testing.T, mainSite *network, hosts []harness.Host) {
	thirdSite, err := newNamespace(t)
	must(t, err)
	mainEnd, err := mainSite.addDevice(t, "sites", mainSiteIP)
	must(t, err)
	thirdEnd, err := thirdSite.addDevice(t, "sites", thirdSiteIP)
	must(t, err)
	go delayPackets(t.Context(), mainEnd, thirdEnd, bytes.Clone)
	go delayPackets(t.Context(), thirdEnd, mainEnd, bytes.Clone)

	for i := range hosts[:2] {
		hosts[i].Cluster = withIP(hosts[i].Cluster, mainSiteIP)
	}
	third := thirdSite.newHost(t)
	third.AMQP, third.Cluster = withIP(third.AMQP, thirdSiteIP), withIP(third.Cluster, thirdSiteIP)
	hosts[2] = third
}

// useSecret protects the traffic between the sites, as doctor demands.
func useSecret(_ *testing.T, d *deployment) {
	for _, node := range d.nodes {
		node.Env("WARREN_SECRET=the secret of both sites")
	}
}

// raiseAlarm raises the disk alarm of the third node, for alarmTime.
func raiseAlarm(t *testing.T, d *deployment) {
	node := d.thirdNode()
	d.stability.stopPolls[node]() // it takes no publishes, and so need not be ready
	node.MustCtl("set_disk_free_limit", highDiskLimit)
	harness.Await(t, "the third node has an alarm", func() bool {
		_, err := node.Ctl("check_local_alarms")
		return err != nil
	}, nil)
	d.broker.DialAlarmed = d.network.dialer(node.AMQP())

	var ending sync.WaitGroup
	t.Cleanup(ending.Wait)
	ending.Go(func() {
		defer d.endEvent()
		load.Pause(t.Context(), alarmTime)
		out, err := node.Ctl("set_disk_free_limit", lowDiskLimit)
		if err != nil {
			t.Errorf("end the alarm: %v: %s", err, out)
		}
	})
}

func awaitEndOfAlarm(_ *testing.T, d *deployment) { <-d.event.Done() }
