package tidy

import (
	"slices"
	"strconv"
	"strings"
)

// subsystems lists the folders from the top down. A package may import its own subsystem and those after it.
var subsystems = []string{
	"test", "examples", "warrentest", "cmd", "node", "bridge", "management", "auth", "amqp", "frontend",
	"broker/integration", "broker/brokertest", "broker", "broker/mqttsession", "broker/session", "broker/shard", "broker/standby", "broker/admin", "broker/compacted", "broker/stream", "broker/outbox", "broker/route",
	"broker/topology", "broker/metadata", "broker/peer", "broker/dispatch", "broker/browse",
	"cluster", "storage", "fsm", "mq", "deploy", "internal",
}

// prohibitions lists the imports that the order of the subsystems allows, but the design does not.
var prohibitions = []struct {
	from, to, except []string
	exceptFrom       []string
	reason           string
}{
	{
		from: []string{"auth", "amqp", "frontend"}, to: []string{"broker", "cluster", "storage", "fsm"},
		reason: "protocols reach the broker through the interfaces of mq and frontend",
	},
	{
		from: []string{"bridge", "management"}, to: []string{"broker", "cluster", "storage"},
		except: []string{"broker/route", "broker/topology/arguments", "broker/topology/exchange", "storage/vfs"},
		reason: "only node connects them to the engine",
	},
	{from: []string{"cmd"}, to: []string{"broker", "cluster", "storage", "fsm"}, reason: "commands reach the engine through node"},
	{from: []string{"broker"}, to: []string{"cluster"}, reason: "the broker does not know Raft"},
	{from: []string{"broker/session"}, to: []string{"broker/shard"}, reason: "they exchange frames, also on one node"},
	{from: []string{"cluster"}, to: []string{"fsm", "mq"}, reason: "the cluster does not know queues"},
	{from: []string{"cluster/raftgroup"}, to: []string{"cluster/port"}, reason: "Raft reaches other nodes through its transport"},
	{
		from: []string{"broker/outbox"}, exceptFrom: []string{"broker/outbox/forward", "broker/outbox/alarm"},
		to: []string{"broker/route"}, except: []string{"broker/route/address", "broker/route/tail"},
		reason: "an outbox sends messages that are already routed",
	},
	{from: []string{"broker/topology"}, to: []string{"broker/metadata"}, reason: "its callers pass it the metadata"},
	{from: []string{"test/faults/chaos"}, to: []string{"node"}, reason: "it tests the binary from outside"},
	{from: []string{"storage"}, to: []string{"fsm"}, reason: "storage does not know what it stores"},
	{from: []string{"warrentest"}, to: subsystems, reason: "applications import it without the rest of Warren"},
	{from: []string{"examples"}, to: subsystems, except: []string{"examples"}, reason: "an application needs none of Warren's code"},
	{
		from: []string{"test/sim/queue/model", "test/sim/queue/history", "test/sim/link/model", "test/sim/stream/model", "test/sim/mqtt/model", "test/sim/standby/model", "test/sim/undo/model", "test/sim/job/model", "test/sim/timeline"}, to: subsystems,
		except: []string{"test/harness/fault", "test/sim/queue/history", "test/sim/queue/ops", "test/sim/link/ops", "test/sim/stream/ops", "test/sim/standby/ops", "test/sim/undo/ops", "test/sim/job/ops", "test/sim/timeline"},
		reason: "a model must not share the engine's mistakes",
	},
}

// fixtureDirs lists the fixtures of whole brokers and nodes. Only tests may import them, and the rules treat their
// imports and their changes of a cluster like those of tests.
var fixtureDirs = []string{"broker/brokertest", "node/nodetest"}

// socketFreeDirs lists the folders that may not import net. They may import net/url and net/netip, which only parse text.
var socketFreeDirs = []string{"mq", "amqp/wire", "broker", "fsm", "storage"}

// thirdPartyModules maps each module to the folders that may import it. Tests may import any of them.
var thirdPartyModules = map[string][]string{
	"github.com/hashicorp/raft":              {"cluster/raftgroup", "cluster/transport", "storage/raftlog", "storage/snapshot"},
	"github.com/hashicorp/raft-boltdb":       {"storage/raftlog"},
	"go.etcd.io/bbolt":                       {"storage/raftlog"},
	"github.com/netresearch/go-cron":         {"mq/schedule"},
	"github.com/hashicorp/memberlist":        {"cluster/member"},
	"github.com/hashicorp/go-hclog":          {"cluster/raftgroup"},
	"github.com/prometheus":                  {"management"},
	"github.com/spf13/cobra":                 {"cmd", "test/install/manual"},
	"github.com/spf13/pflag":                 {"cmd"},
	"github.com/rabbitmq/amqp091-go":         {"cmd", "test", "examples"},
	"github.com/chromedp":                    {"test/page"},
	"github.com/michaelklishin/rabbit-hole":  {"test/compat/topology"},
	"github.com/eclipse":                     {"test/compat/mqtt/drivers/go"},
	"github.com/coreos/go-systemd":           {"cmd/warren/server"},
	"go.yaml.in/yaml":                        {"test/install/up"},
	"github.com/kardianos/service":           {"cmd/warren/service"},
	"github.com/youmark/pkcs8":               {"node/certificate"},
	"github.com/go-ldap/ldap":                {"auth/ldap"},
	"github.com/go-jose/go-jose":             {"auth/oauth"},
	"github.com/gobwas/ws":                   {"frontend/websocket"},
	"github.com/klauspost/compress":          {"mq/chunk/convert", "management"},
	"github.com/pierrec/lz4":                 {"mq/chunk/convert"},
	"github.com/pires/go-proxyproto":         {"node/listener"},
	"golang.org/x/oauth2":                    {"auth/oauth"},
	"github.com/google/go-containerregistry": {"deploy/image"},
	"golang.org/x/sys":                       {"internal/elapsed", "internal/socket", "storage/vfs", "cluster/port", "node", "cmd/warren/service", "cmd/warren/container", "cmd/warren/pipe", "cmd/warren/up", "test/install/manual", "test/harness/nemesis", "test/harness/netns", "test/bench/scale"},
	"golang.org/x/sync":                      {"management", "broker/standby"},
	"golang.org/x/term":                      {"cmd"},
	"golang.org/x/text":                      {"auth", "internal/textfile"},
	"golang.org/x/tools":                     {"internal/tidy"},
}

// testOnlyModules lists the modules that only tests may import.
var testOnlyModules = []string{"pgregory.net/rapid", "github.com/anishathalye/porcupine", "github.com/go-asn1-ber/asn1-ber"}

// Imports reports imports that break the order of the subsystems, a prohibition or the table of modules.
func Imports(t *Tree) (violations []Violation) {
	for _, f := range t.Files {
		for _, spec := range f.AST.Imports {
			path, _ := strconv.Unquote(spec.Path.Value) // the parser has checked the literal
			if reason := checkImport(f, path); reason != "" {
				violations = append(violations, t.violation(spec.Pos(), "%s may not import %s: %s", f.Dir, path, reason))
			}
		}
	}
	return violations
}

// checkImport returns why f may not import path, or "".
func checkImport(f *File, path string) string {
	if dir, ok := strings.CutPrefix(path, module+"/"); ok {
		return checkOwnImport(f, dir)
	}
	if first, _, _ := strings.Cut(path, "/"); !strings.Contains(first, ".") { // the standard library
		if first == "net" && path != "net/url" && path != "net/netip" && !f.Test && within(f.Dir, socketFreeDirs...) {
			return "it must work without sockets"
		}
		return ""
	}
	for name, users := range thirdPartyModules {
		if within(path, name) {
			if f.isTestCode() || within(f.Dir, users...) {
				return ""
			}
			return "the module is confined to " + strings.Join(users, ", ")
		}
	}
	if f.Test && within(path, testOnlyModules...) {
		return ""
	}
	return "a new dependency needs a record in docs/internals/adr"
}

func checkOwnImport(f *File, dir string) string {
	from, to := subsystemOf(f.Dir), subsystemOf(dir)
	switch {
	case from < 0 || to < 0:
		return "one of them belongs to no subsystem"
	case f.isTestCode():
		return ""
	case within(dir, fixtureDirs...):
		return "it is for tests"
	case to < from:
		return subsystems[to] + " is above " + subsystems[from]
	}
	for _, p := range prohibitions {
		if within(f.Dir, p.from...) && !within(f.Dir, p.exceptFrom...) && within(dir, p.to...) && !within(dir, p.except...) {
			return p.reason
		}
	}
	return ""
}

// subsystemOf returns the index of a folder's subsystem, or -1.
func subsystemOf(dir string) int {
	parts := strings.SplitN(dir, "/", 3)
	if parts[0] == "broker" && len(parts) > 1 {
		return slices.Index(subsystems, "broker/"+parts[1])
	}
	return slices.Index(subsystems, parts[0])
}
