package ctl

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/cluster/identity"
	"warren/cluster/port"
	"warren/cluster/rpc"
	"warren/fsm/meta"
	"warren/internal/simtime"
	"warren/node/peers"
	"warren/node/settings"
	"warren/test/harness"
	"warren/test/harness/client"
)

// singleNode is a node that has started as a cluster of one.
type singleNode struct {
	t   *testing.T
	dir string // for --data-dir
	cfg settings.Config
}

func startSingleNode(t *testing.T, name, secret string) *singleNode {
	t.Helper()
	n := &singleNode{t: t, dir: t.TempDir()}
	startNode(t, n.dir, func(c *settings.Config) {
		c.Name, c.Secret, c.SecretIsCookie = name, []byte(secret), true
		n.cfg = *c
	})
	return n
}

// ctl runs a command line, and fails unless it has the given exit code and its output contains want.
func (n *singleNode) ctl(line string, wantExit int, want string) string {
	n.t.Helper()
	out, exit, errText := runCtl(n.t, "", append([]string{"--data-dir", n.dir}, splitWords(line)...)...)
	if exit != wantExit || !strings.Contains(out+errText, want) {
		n.t.Fatalf("%s on %s: exit %d, %s%s\nwant exit %d and %q", line, n.cfg.Name, exit, out, errText, wantExit, want)
	}
	return out
}

func (n *singleNode) publish(durable bool) {
	n.t.Helper()
	n.ctl("await_startup", 0, "")
	conn := client.Connect(n.t, "amqp://guest:guest@"+n.cfg.AMQPListen)
	defer conn.Close()
	ch := client.Open(n.t, conn)
	_, err := ch.QueueDeclare("q", durable, false, false, false, nil)
	if err == nil {
		err = ch.Confirm(false)
	}
	if err != nil {
		n.t.Fatal(err)
	}
	confirm, err := ch.PublishWithDeferredConfirm("", "q", false, false, amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: []byte("x")})
	if err != nil || !confirm.Wait() {
		n.t.Fatalf("the message was not confirmed: %v", err)
	}
}

func (n *singleNode) previousDirs() []string {
	dirs, _ := filepath.Glob(filepath.Join(n.cfg.DataDir, "previous", "*"))
	return dirs
}

func TestJoinClusterSetsMessagesAside(t *testing.T) {
	a, b := startSingleNode(t, "a", "cookie"), startSingleNode(t, "b", "cookie")
	b.publish(true)
	b.ctl("join_cluster --ram rabbit@"+a.cfg.ClusterListen, 0, "The node's previous data is in "+b.cfg.DataDir)
	b.ctl("check_running", 0, "")
	a.ctl("await_online_nodes 2", 0, "")
	if queues := b.ctl("-s list_queues", 0, ""); queues != "" {
		t.Errorf("the cluster has queues: %s", queues)
	}
	previous := &singleNode{t: t, dir: b.previousDirs()[0]}
	startNode(t, t.TempDir(), func(c *settings.Config) { c.DataDir = previous.dir })
	previous.ctl("await_startup", 0, "")
	previous.ctl("-s list_queues name messages", 0, "q\t1")
}

func TestMemberKeepsItsData(t *testing.T) {
	a, b, other := startSingleNode(t, "warren@a", ""), startSingleNode(t, "b", ""), startSingleNode(t, "other", "")
	a.publish(true)
	b.ctl("join_cluster "+a.cfg.ClusterListen, 0, "")
	for _, n := range []*singleNode{a, b} {
		n.ctl("stop_app", 0, "")
		n.ctl("force_reset", 0, "")
	}
	b.ctl("join_cluster rabbit@a", 0, "The node is already a member of this cluster")
	b.ctl("join_cluster "+a.cfg.ClusterListen, 0, "The node is already a member of this cluster")
	b.ctl("join_cluster "+other.cfg.ClusterListen, 69, "Clusters cannot merge")
	b.ctl("start_app", 0, "")
	b.ctl("-s list_queues name messages", 0, "q\t1")
}

func TestFailedJoinChangesNothing(t *testing.T) {
	n := startSingleNode(t, "a", "cookie")
	n.publish(true)
	for target, want := range map[string]string{
		startSingleNode(t, "b", "other").cfg.ClusterListen:  "different cluster secret",
		startSingleNode(t, "c", "").cfg.ClusterListen:       "the peer does not",
		startSingleNode(t, "a", "cookie").cfg.ClusterListen: `the name "a" is already used`, // refused after the node has stopped
		harness.FreeAddress(t) + " --timeout 2":             "cannot reach",
	} {
		n.ctl("join_cluster "+target, 69, want)
		n.ctl("-s list_queues name messages", 0, "q\t1")
	}
	n.ctl("join_cluster "+n.cfg.ClusterListen, 70, "cannot cluster node with itself")
	if dirs := n.previousDirs(); len(dirs) > 0 {
		t.Errorf("data was set aside in %s", dirs)
	}
}

func TestJoinClusterRefusesToDropTransientMessages(t *testing.T) {
	a, b := startSingleNode(t, "a", ""), startSingleNode(t, "b", "")
	b.publish(false)
	b.ctl("join_cluster "+a.cfg.ClusterListen, 69, "transient queues on this node hold messages")
}

func TestResetEmptiesASingleNode(t *testing.T) {
	n := startSingleNode(t, "a", "")
	n.publish(true)
	n.ctl("reset", 64, "rabbitmqctl stop_app")
	n.ctl("stop_app", 0, "")
	n.ctl("-n rabbit@127.0.0.9 -t 4 reset", 69, "is not the local node")
	for range 4 {
		n.ctl("-n rabbit@localhost reset", 0, "previous data is in")
	}
	n.ctl("check_running", 69, "stop_app")
	n.ctl("start_app", 0, "")
	if queues := n.ctl("-s list_queues", 0, ""); queues != "" {
		t.Errorf("the node has queues: %s", queues)
	}
	dirs := n.previousDirs()
	if len(dirs) != 3 || strings.HasSuffix(dirs[0], "-empty") {
		t.Fatalf("got %s, want the directory with the message and two empty ones", dirs)
	}
	// A file that is added to the data directory must either move with the node, or be listed here.
	stays := []string{"LOCK", "ballast", "control.json", "previous"}
	entries, _ := os.ReadDir(n.cfg.DataDir)
	for _, e := range entries {
		if _, err := os.Stat(filepath.Join(dirs[0], e.Name())); err != nil && !slices.Contains(stays, e.Name()) {
			t.Errorf("%s was not set aside", e.Name())
		}
	}
}

func TestResetLimitsDirectoriesWithMessages(t *testing.T) {
	n := startSingleNode(t, "a", "")
	n.publish(true)
	for i := range 16 {
		if err := os.MkdirAll(filepath.Join(n.cfg.DataDir, "previous", strconv.Itoa(i)), 0o750); err != nil {
			t.Fatal(err)
		}
	}
	n.ctl("stop_app", 0, "")
	n.ctl("reset", 69, "already has 16 directories")
	n.ctl("purge_queue q", 0, "")
	n.ctl("reset", 0, "-empty")
}

func TestRemoteResetOutlivesItsLogin(t *testing.T) {
	n := startSingleNode(t, "a", "")
	for _, line := range []string{"await_startup", "add_user admin secret", "set_user_tags admin administrator", "stop_app"} {
		n.ctl(line, 0, "")
	}
	remote := &singleNode{t: t, dir: t.TempDir()}
	remote.ctl("-n "+n.cfg.HTTPListen+" --user admin --password secret reset", 0, "")
	n.ctl("start_app", 0, "")
	n.ctl("authenticate_user admin secret", 65, "")
}

func TestScriptReachesOtherNodesWithTheCookie(t *testing.T) {
	a, b, open := startSingleNode(t, "a", "cookie"), startSingleNode(t, "b", "cookie"), startSingleNode(t, "c", "")
	target := "-n rabbit@" + b.cfg.ClusterListen + " --erlang-cookie "
	b.ctl("await_startup", 0, "")
	open.ctl("await_startup", 0, "")
	simtime.Test(t, func(t *testing.T) { // the commands try again until their timeout
		local := &singleNode{t: t, dir: a.dir}
		local.ctl(target+"wrong -t 10 stop_app", 69, "different cluster secret")
		local.ctl("-n rabbit@"+open.cfg.ClusterListen+" --erlang-cookie cookie -t 10 stop_app", 69, "the peer does not")
	})
	a.ctl(target+"cookie reset", 64, "rabbitmqctl stop_app")
	for _, line := range []string{"stop_app", "reset", "join_cluster " + a.cfg.ClusterListen, "start_app"} {
		a.ctl(target+"cookie "+line, 0, "")
	}
	b.ctl("check_running", 0, "")
	a.ctl("await_online_nodes 2", 0, "")
	if dirs := a.previousDirs(); len(dirs) > 0 {
		t.Errorf("the local node was reset: %s", dirs)
	}

	// A command line without tunnels sends its commands as calls.
	oldRequest := []byte(`{"path":"/api/warren/control","command":{"verb":"stop_app"}}`)
	nodePort := rpc.NewClient(func(ctx context.Context, _ string, _ port.Role) (net.Conn, error) {
		conn, _, err := port.DialOnly(ctx, port.System{}, b.cfg.ClusterListen, identity.Unsaved(), [][]byte{[]byte("cookie")}, port.SecretOnly{})
		return conn, err
	})
	defer nodePort.Close()
	response, err := nodePort.Call(t.Context(), "b", port.RoleCall, rpc.Head{Type: rpc.TypeCall, Group: uint64(peers.Command)}, oldRequest, nil)
	if err != nil || !strings.Contains(string(response), meta.UpgradeAdvice) {
		t.Errorf("an old command line got %s, %v; want the ways to upgrade", response, err)
	}
}
