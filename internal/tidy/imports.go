package tidy

import (
	"strconv"
	"strings"
)

// own says which of our rooms a room may import. The longest name that fits a
// room counts, and a room may import itself. Folders below a listed room are
// listed with it, but for those below a walled one. Any package may import internal/budget and internal/sortby.
var own = map[string][]string{
	"mq":                    {"mq/chunk"},
	"mq/chunk":              {},
	"mq/amqp10":             {"mq"},
	"mq/chunk/convert":      {"mq"},
	"mq/fieldtable":         {"mq"},
	"mq/format":             {"mq"},
	"mq/queuearg":           {"mq"},
	"internal/fields":       {},
	"internal/buffer":       {},
	"internal/blockfile":    {},
	"internal/descriptors":  {},
	"internal/budget":       {},
	"internal/cow":          {},
	"internal/textfile":     {},
	"internal/erlang":       {},
	"internal/combine":      {},
	"internal/costtest":     {},
	"internal/ordered":      {},
	"internal/doctest":      {},
	"internal/safetext":     {},
	"internal/pipeline":     {},
	"internal/recent":       {},
	"internal/socket":       {},
	"internal/timeslice":    {},
	"internal/sortby":       {},
	"internal/tuning":       {},
	"internal/typo":         {},
	"amqp/wire":             {"mq"},
	"amqp":                  {"mq", "internal/buffer", "frontend", "amqp"},
	"frontend":              {"internal/descriptors", "mq", "internal/socket", "frontend/entrance", "frontend/wheel", "frontend/stamp", "frontend/spool", "frontend/frontendtest"},
	"frontend/spool":        {"internal/timeslice", "internal/blockfile", "internal/buffer", "internal/socket"},
	"frontend/entrance":     {},
	"frontend/wheel":        {},
	"frontend/stamp":        {"mq"},
	"frontend/frontendtest": {"mq", "frontend"},
	"fsm":                   {"internal/safetext", "mq", "internal/fields", "internal/cow", "fsm"},
	"storage":               {"mq", "internal/tuning", "internal/buffer", "internal/fields", "storage"},

	"cluster":             {"internal/tuning", "internal/buffer", "internal/fields", "storage/raftlog", "storage/snapshot", "storage/vfs", "cluster"},
	"cluster/admission":   {"internal/fields", "storage/vfs", "cluster/identity", "cluster/member", "cluster/port", "cluster/wire"},
	"cluster/placement":   {},
	"cluster/await":       {},
	"cluster/clustertest": {"storage/snapshot", "storage/vfs"},
	"cluster/identity":    {"storage/vfs", "cluster/clustertest"},
	"cluster/wire":        {"internal/buffer", "internal/fields", "internal/socket", "cluster/clustertest"},
	"cluster/port":        {"internal/recent", "internal/socket", "cluster/await", "cluster/clustertest", "cluster/identity", "cluster/wire"},
	"cluster/relay":       {"cluster/await", "cluster/clustertest", "cluster/identity", "cluster/port", "cluster/wire"},
	"cluster/rpc":         {"internal/buffer", "cluster/clustertest", "cluster/port", "cluster/wire"},
	"cluster/lane":        {"internal/buffer", "cluster/clustertest", "cluster/wire"},
	"cluster/crash":       {"cluster/await", "cluster/clustertest", "cluster/port"},
	"cluster/member":      {"internal/fields", "cluster/await", "cluster/clustertest", "cluster/identity", "cluster/port", "cluster/rpc", "cluster/wire"},
	"cluster/transport":   {"internal/buffer", "internal/pipeline", "internal/fields", "cluster/await", "cluster/clustertest", "cluster/port", "cluster/rpc", "cluster/wire", "storage/snapshot", "storage/vfs"},
	"cluster/raftgroup":   {"internal/tuning", "internal/buffer", "internal/fields", "cluster/await", "cluster/clustertest", "cluster/transport", "cluster/wire", "storage/raftlog", "storage/snapshot", "storage/vfs"},

	"management":                {"mq", "fsm", "management"},
	"management/api":            {"internal/safetext", "mq", "fsm"},
	"management/client":         {"internal/safetext", "internal/textfile", "management/api"},
	"management/definitions":    {"mq", "fsm", "internal/textfile", "management/api", "management/managementtest"},
	"management/backup":         {"mq", "fsm", "internal/fields", "management/api", "management/definitions", "management/managementtest"},
	"management/command":        {"internal/safetext", "mq", "fsm", "internal/textfile", "management/api", "management/backup", "management/client", "management/command", "management/definitions", "management/diagnosis", "management/link", "management/managementtest", "management/role"},
	"management/link":           {"management/api"},
	"management/diagnosis":      {"mq", "fsm", "broker/route/address", "management/api", "management/link", "management/managementtest", "management/role"},
	"management/role":           {"internal/typo", "mq", "fsm"},
	"management/resource":       {"broker/route/address", "mq", "amqp/wire", "fsm", "management"},
	"management/managementtest": {"mq", "fsm", "management"},
	"frontend/websocket":        {},
	"frontend/stomp":            {"mq", "internal/buffer", "frontend"},
	"frontend/stomp/wire":       {},
	"frontend/stream":           {"mq", "internal/buffer", "frontend"},
	"frontend/stream/wire":      {"mq", "internal/buffer"},
	"management/page":           {},
	"management/limit":          {"internal/descriptors"},

	"broker":                     {"mq", "internal/tuning", "internal/buffer", "internal/fields", "fsm", "storage", "broker"},
	"broker/topology/exchange":   {"mq", "internal/cow"},
	"broker/dispatch":            {"mq", "internal/ordered", "internal/tuning"},
	"broker/peer/grouplog":       {"internal/buffer"},
	"broker/admin/backup":        {"mq", "internal/tuning", "internal/buffer", "internal/fields", "fsm", "storage", "broker/peer", "broker/stream/streamlog"},
	"broker/browse":              {"mq", "internal/fields"},
	"broker/peer":                {"mq", "internal/tuning", "internal/buffer", "internal/fields", "fsm", "broker/dispatch"},
	"broker/outbox":              {"mq", "internal/pipeline", "internal/tuning", "internal/buffer", "internal/fields", "fsm", "broker/metadata", "broker/peer"},
	"broker/route":               {"mq", "fsm", "broker/route/address", "broker/topology/arguments", "broker/browse", "broker/topology/exchange"},
	"broker/peer/consistency":    {"mq", "internal/fields", "fsm", "broker/peer"},
	"broker/metadata":            {"mq", "internal/buffer", "internal/fields", "fsm", "broker/peer/grouplog", "broker/peer", "broker/peer/consistency"},
	"broker/topology":            {"internal/combine", "mq", "fsm", "broker/topology/arguments", "broker/topology/password", "broker/peer", "broker/topology/streamargs"},
	"broker/shard":               {"mq", "internal/ordered", "internal/tuning", "internal/buffer", "internal/fields", "fsm", "storage", "broker/route/address", "broker/topology/arguments", "broker/admin/backup", "broker/browse", "broker/peer/consistency", "broker/dispatch", "broker/peer/grouplog", "broker/shard/handover", "broker/peer", "broker/shard/proposer", "broker/shard", "broker/stream/streamlog", "broker/route/tail"},
	"broker/shard/handover":      {"mq", "internal/tuning", "internal/cow", "fsm", "storage", "broker/route/address", "broker/topology/arguments", "broker/peer", "broker/route"},
	"broker/route/address":       {"mq", "internal/fields", "fsm", "broker/topology/arguments", "broker/browse"},
	"broker/session":             {"mq", "internal/ordered", "internal/tuning", "internal/buffer", "internal/fields", "fsm", "broker/outbox/alarm", "broker/topology/arguments", "broker/stream/catchup", "broker/session/directreply", "broker/dispatch", "broker/topology/exchange", "broker/session/exchangestats", "broker/session/firehose", "broker/outbox/forward", "broker/peer/grouplog", "broker/peer/inbound", "broker/metadata", "broker/outbox", "broker/topology/password", "broker/peer", "broker/topology/permit", "broker/session/queueclient", "broker/route", "broker/stream/streamactive", "broker/stream/streamclient", "broker/stream/streamconsumer", "broker/topology", "broker/route/tail"},
	"broker/topology/arguments":  {"internal/typo", "mq", "fsm", "broker/topology/exchange"},
	"broker/admin/deadletter":    {"mq", "fsm", "broker/route/address", "broker/browse", "broker/peer"},
	"broker/admin/move":          {"mq", "internal/tuning", "fsm", "broker/browse", "broker/peer", "broker/topology/permit"},
	"broker/stream/retention":    {"mq", "fsm", "broker/topology/streamargs"},
	"broker/topology/streamargs": {"mq", "fsm"},
	"broker/topology/permit":     {"mq", "fsm", "broker/route", "broker/topology"},
	"broker/admin/relocate":      {"mq", "internal/fields", "fsm", "broker/peer"},
	"broker/topology/password":   {"fsm", "internal/recent"},

	"broker/outbox/alarm":          {"mq", "internal/fields", "broker/peer", "broker/route"},
	"broker/session/directreply":   {"mq", "internal/tuning", "internal/fields", "fsm", "broker/dispatch", "broker/peer/inbound", "broker/peer"},
	"broker/session/exchangestats": {"fsm", "broker/route"},
	"broker/session/firehose":      {"mq", "fsm", "broker/topology/arguments", "broker/outbox/forward", "broker/route"},
	"broker/outbox/forward":        {"mq", "fsm", "broker/route/address", "broker/outbox", "broker/route", "broker/route/tail"},
	"broker/route/tail":            {"mq", "fsm", "broker/browse", "broker/topology/exchange", "broker/route"},
	"broker/peer/inbound":          {"mq", "broker/peer"},
	"broker/session/queueclient":   {"mq", "internal/fields", "fsm", "broker/outbox/alarm", "broker/browse", "broker/metadata", "broker/admin/move", "broker/outbox", "broker/peer", "broker/route", "broker/stream/streamlog", "broker/topology/streamargs"},
	"auth":                         {"internal/safetext", "mq", "internal/textfile", "internal/erlang", "internal/recent", "auth"},
	"node":                         {"internal/safetext", "mq", "internal/buffer", "internal/fields", "internal/tuning", "auth", "frontend", "amqp", "fsm", "storage", "cluster", "management", "broker", "bridge", "node"},
	"cmd":                          {"internal/safetext", "internal/typo", "node", "auth", "management", "internal/textfile", "internal/erlang", "deploy", "cmd"}, // management: what `ctl` reads off a node
	"node/audit":                   {"internal/safetext", "mq", "management/api", "node/peers"},
	"node/streams":                 {"mq", "fsm", "broker", "frontend", "management/api", "node/peers"},
	"node/admin":                   {"mq", "fsm", "broker", "management/api", "management/definitions", "management/role", "node/groups", "node/peers", "node/settings"},
	"node/advertise":               {"frontend/stream", "node/peers"},
	"node/alarm":                   {"cluster/await", "cluster/raftgroup", "storage", "management/api", "node/memory", "node/settings"},
	"node/events":                  {"internal/safetext", "mq", "fsm", "broker", "cluster/await", "frontend", "management/api", "management/definitions", "node/certificate", "node/logging", "node/settings"},
	"node/login":                   {"mq", "fsm", "auth", "broker", "management/api", "node/groups", "node/preload", "node/settings"},
	"node/membership":              {"mq", "fsm", "cluster", "broker", "frontend", "management/api", "node/groups", "node/logging", "node/peers", "node/recovery", "node/settings"},
	"node/certificate":             {"management", "internal/textfile"},
	"node/groups":                  {"internal/descriptors", "mq", "fsm", "storage", "cluster", "broker", "node/peers"},
	"node/peers":                   {"cluster/rpc"},
	"node/listener":                {"management", "node/certificate"},
	"node/settings":                {"internal/safetext", "internal/textfile", "internal/tuning", "mq", "auth", "frontend", "fsm", "storage/segment", "storage/vfs", "cluster", "management", "bridge/dial", "broker/topology/arguments", "broker/topology", "node/certificate", "node/groups", "node/listener", "node/logging", "node/memory"},
	"internal/tidy":                {},
	"deploy":                       {},
	"examples":                     {"examples"},                  // an application knows nothing of the broker's code
	"test/manual":                  {"cmd", "management", "test"}, // cmd: the commands and flags that the pages print
	"test/envelope":                {"mq", "amqp/wire", "frontend/stomp/wire", "frontend/stream/wire", "test"},
	"test/links":                   {"node/certificate", "test"},
	"test/scale":                   {"mq", "frontend/stream/wire", "internal/tuning", "management", "test"},
	"test/sim":                     {"mq/queuearg", "management", "test"},
	"test/sim/cluster":             {"node", "cluster", "internal/tuning", "storage/vfs", "management", "test"},
	"test/sim/roundtrip":           {"test"},
	"test/sim/linktest":            {"management/api", "node", "test"},

	"test/sim/streamgroup":    {"mq", "frontend/stream/wire", "node", "management/api", "test"},
	"test/sim/streamschedule": {"internal/tuning", "test/fault", "test/sim/lines"},
	"test/sim/streammodel":    {"test/sim/streamschedule"}, // none of the engine
	"test/sim/streamrun":      {"mq", "amqp/wire", "frontend/stream/wire", "node", "management", "test"},
	"test/sim/remote":         {"mq", "amqp/wire", "test/sim/cluster"},

	"test/sim/linkschedule": {"internal/tuning", "test/fault", "test/sim/lines"},
	"test/sim/linkmodel":    {"test/fault", "test/sim/linkschedule"}, // none of the engine
	"test/sim/linkrun":      {"mq", "amqp/wire", "cluster/port", "node", "management/api", "test"},

	"test/sim/network":  {"cluster/port", "test/fault"},
	"test/sim/client":   {"mq", "amqp/wire", "management", "test"},
	"test/sim/schedule": {"internal/tuning", "mq/queuearg", "test/fault", "test/sim/lines"},
	"test/sim/history":  {"test/fault", "test/sim/schedule"},
	"test/sim/model":    {"test/fault", "test/sim/history", "test/sim/schedule"},           // none of the engine
	"test":              {"test", "internal/tuning", "management", "auth/oauth/oauthtest"}, // management: what the harness reads off a node

	"amqp/client":    {"mq", "internal/blockfile", "amqp/wire"},
	"bridge":         {"mq", "fsm", "internal/safetext", "internal/fields", "amqp/client", "bridge"},
	"bridge/dial":    {"internal/descriptors", "mq", "internal/textfile", "amqp", "frontend", "bridge/uri"},
	"bridge/jsonkey": {"mq", "internal/typo"},
	"bridge/uri":     {},

	"bridge/federation":       {"mq", "fsm", "amqp/client", "bridge"},
	"bridge/migration":        {"mq", "fsm", "amqp/client", "bridge", "broker/topology/arguments", "broker/topology/exchange", "management/api", "management/definitions", "management/managementtest"},
	"bridge/migration/policy": {"mq", "fsm"},
	"bridge/migration/rounds": {"mq", "amqp/client"},

	"bridge/shovel": {"mq", "fsm", "internal/safetext", "amqp/client", "bridge", "broker/topology/arguments", "broker/topology/exchange", "broker/route", "management/api"},

	"broker/shard/proposer": {"mq", "internal/pipeline", "internal/tuning", "internal/buffer", "fsm", "broker/peer/grouplog"},
	"broker/shard/bodysize": {"mq"},
	"broker/shard/timeline": {"mq", "fsm"},
	"broker/shard/snapshot": {"mq", "internal/fields", "fsm", "storage", "broker/peer", "broker/stream/streamlog"},

	"broker/stream/catchup":        {},
	"broker/stream/streamclient":   {"mq", "internal/fields", "fsm", "broker/outbox/alarm", "broker/stream/catchup", "broker/metadata", "broker/outbox", "broker/peer", "broker/route", "broker/stream/streamlog", "broker/topology"},
	"broker/stream/streamconsumer": {"internal/timeslice", "mq", "internal/ordered", "fsm", "broker/dispatch", "broker/peer"},
	"broker/stream/streamlog":      {"mq", "internal/recent", "internal/fields", "fsm", "storage"},
	"broker/stream/streamactive":   {"mq", "internal/fields", "fsm", "broker/peer"},
}

// others says which rooms may import a module that is not ours. Tests have
// what testOthers says, too.
var others = map[string][]string{
	"github.com/hashicorp/raft":              {"cluster/raftgroup", "cluster/transport", "storage/raftlog", "storage/snapshot"},
	"github.com/hashicorp/raft-boltdb":       {"storage/raftlog"},
	"go.etcd.io/bbolt":                       {"storage/raftlog"},
	"github.com/hashicorp/memberlist":        {"cluster/member"},
	"github.com/hashicorp/go-hclog":          {"cluster/raftgroup"},
	"github.com/prometheus":                  {"management"},
	"github.com/spf13/cobra":                 {"cmd", "test/manual"},
	"github.com/spf13/pflag":                 {"cmd"},
	"github.com/rabbitmq/amqp091-go":         {"cmd", "test", "examples"},
	"github.com/chromedp":                    {"test/page"},
	"github.com/coreos/go-systemd":           {"cmd/warren/server"},
	"go.yaml.in/yaml":                        {"test/up"},
	"github.com/kardianos/service":           {"cmd/warren/service"},
	"github.com/youmark/pkcs8":               {"node/certificate"},
	"github.com/go-ldap/ldap":                {"auth/ldap"},
	"github.com/go-jose/go-jose":             {"auth/oauth"},
	"github.com/gobwas/ws":                   {"frontend/websocket"},
	"github.com/klauspost/compress":          {"mq/chunk/convert"},
	"github.com/pierrec/lz4":                 {"mq/chunk/convert"},
	"github.com/pires/go-proxyproto":         {"node/listener"},
	"golang.org/x/oauth2":                    {"auth/oauth"},
	"github.com/google/go-containerregistry": {"deploy/image"},
	"golang.org/x/sys":                       {"storage/vfs", "cluster/port", "node", "cmd/warren/service", "cmd/warren/container", "test/manual", "test/nemesis", "test/scale"},
	"golang.org/x/sync":                      {"management"},
	"golang.org/x/term":                      {"cmd"},
	"golang.org/x/text":                      {"auth"},
	"golang.org/x/tools":                     {"internal/tidy"},
}

// testOthers are modules and packages for _test.go files of any room: the manual, properties, and a
// client to put a server to the test.
var testOthers = []string{"warren/internal/costtest", "warren/internal/doctest", "pgregory.net/rapid", "github.com/rabbitmq/amqp091-go", "github.com/anishathalye/porcupine"}

// testsOf are modules and packages for _test.go files of some rooms, and of those below them.
var testsOf = map[string][]string{
	"github.com/hashicorp/raft":       {"cluster", "broker/stream/streamlog"},
	"github.com/go-asn1-ber/asn1-ber": {"auth/ldap"},
	"warren/test/sim/network":         {"cluster", "frontend/stomp", "frontend/stream", "bridge", "node/links"},
	"warren/test/sim/cluster":         {"frontend/stomp", "frontend/stream", "bridge", "node/links", "node/groups"},
	"warren/test/sim/linktest":        {"bridge", "node", "amqp/client", "cmd/warren/migrate"},
	"warren/test/harness":             {"node", "cmd/warren/ctl"},
	"warren/test/fault":               {"frontend/stomp", "bridge", "node/groups", "node/links"},
	"warren/amqp/wire":                {"bridge/pump", "bridge/oncetest"},
	"warren/cluster/port":             {"bridge/oncetest"},
	"warren/frontend/stream/wire":     {"bridge/shovel"},
	"warren/management/backup":        {"bridge/shovel"},
	"warren/management/definitions":   {"bridge/shovel"},
	"warren/cluster/rpc":              {"node/admin", "node/advertise"},
	"github.com/gobwas/ws":            {"node"},
	"github.com/gobwas/ws/wsutil":     {"node"},
	"warren/node":                     {"frontend/stomp", "frontend/stream", "bridge", "node/groups"},
	"warren/node/certificate":         {"frontend/stomp"},
	"warren/management/api":           {"frontend/stomp", "bridge", "node/groups"},
}

// socketless are rooms that know no sockets.
var socketless = []string{"mq", "amqp/wire", "broker", "fsm", "storage"}

// Imports finds imports that the tables do not have.
func Imports(t *Tree) (faults []Fault) {
	for _, f := range t.Files {
		for _, spec := range f.AST.Imports {
			p, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				continue // the parser has seen to that
			}
			if why := importFault(f, p); why != "" {
				faults = append(faults, t.fault(spec.Pos(), "%s %s", f.Room, why))
			}
		}
	}
	return faults
}

func importFault(f *File, p string) string {
	if room, ok := strings.CutPrefix(p, module+"/"); ok {
		allowed, known := own[longest(f.Room, own)]
		if _, listed := own[f.Room]; inner(f.Room) && !listed {
			known = false
		}
		switch {
		case !known:
			return "is a room that the import table does not have"
		case room == f.Room || room == "internal/budget" || room == "internal/sortby" || within(room, allowed...) || f.Test && (within(p, testOthers...) || within(f.Room, testsOf[p]...)):
			return ""
		}
		return "may not import " + p
	}
	first, _, _ := strings.Cut(p, "/")
	if !strings.Contains(first, ".") { // the standard library
		if (first == "net") && !f.Test && within(f.Room, socketless...) {
			return "knows no sockets, and may not import " + p
		}
		return ""
	}
	if f.Test && (within(p, testOthers...) || within(f.Room, testsOf[p]...)) {
		return ""
	}
	rooms, known := others[longest(p, others)]
	switch {
	case !known:
		return "imports " + p + ", a module that no decision in docs/internals/adr allows yet"
	case within(f.Room, rooms...):
		return ""
	}
	return "may not import " + p
}

// longest is the longest key of table that is name or a folder above it.
func longest(name string, table map[string][]string) string {
	for ; name != ""; name = parent(name) {
		if _, ok := table[name]; ok {
			return name
		}
	}
	return ""
}

func parent(name string) string {
	at := strings.LastIndexByte(name, '/')
	if at < 0 {
		return ""
	}
	return name[:at]
}

// walled lists the packages whose subpackages each need their own row in the import table.
var walled = []string{"broker", "cluster"}

// inner reports whether a package lies below one in walled.
func inner(room string) bool {
	for _, w := range walled {
		if strings.HasPrefix(room, w+"/") {
			return true
		}
	}
	return false
}
