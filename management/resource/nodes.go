package resource

import (
	"cmp"
	"context"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"warren/management/api"
	"warren/mq"
)

// Status reports the state of the cluster. See command.Status.
type Status interface {
	Status(ctx context.Context, maxQueues int) (api.Status, error)
	Critical(ctx context.Context) ([]uint64, error)
	// Ready returns the reason why the node cannot serve clients, or nil. It does not block.
	Ready() error
	// Service returns the judgement from which Ready derives. It does not block.
	Service() api.Service
	// Figures describes all nodes that respond before ctx ends, this one first.
	Figures(ctx context.Context) []api.NodeInfo
}

func nodeRoutes() []route {
	return []route{
		{"GET /api/nodes", monitors, func(q *request) (any, error) {
			return listWithStats(q, q.fetchMembers(), func(m member) string { return m.Name }, nodeRef, nodeObject)
		}},
		{"GET /api/nodes/{node}", monitors, withLoaded((*request).memberFromPath, showNode)},
		{"PUT /api/warren/nodes/{node}/maintenance", administrator, setMaintenance(true)},
		{"DELETE /api/warren/nodes/{node}/maintenance", administrator, setMaintenance(false)},
	}
}

func showNode(q *request, m member) (any, error) {
	if q.boolParam("memory") {
		return objectWithStats(q, m, nodeRef, nodeObjectWithMemory)
	}
	return objectWithStats(q, m, nodeRef, nodeObject)
}

func setMaintenance(on bool) func(*request) (any, error) {
	return func(q *request) (any, error) {
		return nil, q.node.Metadata.SetMaintenance(q.ctx, q.nodeFromPath(), on)
	}
}

func nodeObjectWithMemory(m member) object {
	o := nodeObject(m)
	o["memory"] = memoryObject(m.NodeInfo, false)
	return o
}

// member is a node of the cluster, with its own report if it responded.
type member struct {
	api.Member
	*api.NodeInfo
	// These describe the cluster.
	replicaCount int
	clusterLevel int
	levelHeld    bool
}

func (q *request) fetchMembers() (members []member) {
	st, err := q.node.Status.Status(q.ctx, 0)
	if err != nil {
		return nil
	}
	infos := q.node.Status.Figures(q.ctx)
	for _, m := range st.Members {
		x := member{Member: m, replicaCount: st.Replicas, clusterLevel: st.Level, levelHeld: st.LevelHeld}
		for i := range infos {
			if infos[i].Stats.NodeID == m.ID {
				x.NodeInfo = &infos[i]
			}
		}
		members = append(members, x)
	}
	return members
}

// resolveNode returns the name of the member that a name in the request refers to, or else that name.
func (q *request) resolveNode(name string) string {
	if q.isMember(name) {
		return name
	}
	st, _ := q.node.Status.Status(q.ctx, 0) // after an error there are no members to find
	return api.ResolveNode(name, st.Members, st.NodeID)
}

func (q *request) nodeFromPath() string { return q.resolveNode(q.PathValue("node")) }

func (q *request) memberFromPath() (member, error) {
	name := q.nodeFromPath()
	for _, m := range q.fetchMembers() {
		if m.Name == name {
			return m, nil
		}
	}
	return member{}, notFound()
}

// mechanismObjects lists the SASL mechanisms, and whether a node offers each.
func mechanismObjects(offered []string) (objects []object) {
	for _, m := range [][2]string{
		{"PLAIN", "SASL PLAIN authentication mechanism"}, {"AMQPLAIN", "QPid AMQPLAIN mechanism"}, {"EXTERNAL", "Authentication by the client's TLS certificate"},
		{"ANONYMOUS", "SASL ANONYMOUS authentication mechanism"},
	} {
		objects = append(objects, object{"name": m[0], "description": m[1], "enabled": slices.Contains(offered, m[0])})
	}
	return objects
}

// metricsGCQueueLength is RabbitMQ's backlog of statistics to delete, which is always empty here.
var metricsGCQueueLength = object{
	"connection_closed": 0, "channel_closed": 0, "consumer_deleted": 0, "exchange_deleted": 0, "queue_deleted": 0,
	"vhost_deleted": 0, "node_node_deleted": 0, "channel_consumer_deleted": 0,
}

// obsoleteStats are always 0, as in RabbitMQ 4.3.
var obsoleteStats = []string{
	"io_read_avg_time", "io_read_bytes", "io_read_count", "io_reopen_count", "io_seek_avg_time", "io_seek_count", "io_sync_avg_time",
	"io_sync_count", "io_write_avg_time", "io_write_bytes", "io_write_count", "mnesia_disk_tx_count", "mnesia_ram_tx_count",
	"msg_store_read_count", "msg_store_write_count", "queue_index_read_count", "queue_index_write_count",
}

func nodeRef(m member) api.ObjectRef { return api.ObjectRef{Kind: api.ObjectNode, Name: m.ID} }

func nodeObject(m member) object {
	o := object{
		"name": m.Name, "type": "disc", "running": m.NodeInfo != nil, "partitions": []string{}, "being_drained": m.Resting,
		"cluster_address": m.Address, "silent_ms": m.Silent, "alarm": m.Alarm,
	}
	if m.Member.Level > 0 {
		o["supported_feature_level"] = m.Member.Level
	}
	if m.clusterLevel > 0 {
		o["cluster_feature_level"] = m.clusterLevel
		o["cluster_feature_level_held"] = m.levelHeld
	}
	if m.Zone != "" {
		o["zone"] = m.Zone
	}
	if m.replicaCount > 0 {
		o["cluster_replicas"] = m.replicaCount
	}
	f := m.NodeInfo
	if f == nil {
		return o
	}
	for key, v := range (object{
		"uptime": f.UptimeMs, "os_pid": strconv.Itoa(f.PID), "warren_version": f.Version, "rates_mode": "basic",
		"processors": f.Processors, "proc_used": f.Goroutines, "proc_total": 1 << 20,
		"fd_used": f.Files, "fd_total": f.FilesMax, "sockets_used": f.Stats.Connections, "sockets_total": f.FilesMax,
		"mem_used": f.Memory, "mem_limit": f.MemoryLimit, "mem_alarm": f.MemoryAlarm, "mem_calculation_strategy": "rss",
		"disk_free": f.DiskFree, "disk_free_limit": f.DiskLimit, "disk_free_alarm": f.DiskAlarm,
		"enabled_plugins": []string{"rabbitmq_management", "rabbitmq_prometheus"}, "applications": []object{}, "exchange_types": exchangeTypes(),
		"config_files": []string{}, "db_dir": f.DataDir, "cluster_links": []object{}, "contexts": webContexts(f), "net_ticktime": 60,
		"rabbitmq_version": mq.RabbitMQVersion, "erlang_version": runtime.Version(), "erlang_full_version": runtime.Version(),
		"gc_num": f.Runtime.Cycles, "gc_bytes_reclaimed": f.Runtime.Reclaimed, "metrics_gc_queue_length": metricsGCQueueLength,
		"connection_created": f.Stats.ConnectionsOpened, "connection_closed": f.Stats.ConnectionsClosed,
		"channel_created": f.Stats.ChannelsOpened, "channel_closed": f.Stats.ChannelsClosed,
		"queue_declared": f.Stats.QueuesDeclared, "queue_created": f.Stats.QueuesCreated, "queue_deleted": f.Stats.QueuesDeleted,
	}) {
		o[key] = v
	}
	for _, key := range obsoleteStats {
		o[key] = 0
	}
	if s := f.Scheduler; s != nil {
		o["run_queue"], o["context_switches"] = s.Runnable, s.Switches
		o["auth_mechanisms"], o["log_files"] = mechanismObjects(f.Mechanisms), append([]string{}, f.LogFiles...)
	}
	if len(f.Budget) > 0 {
		o["memory_budget"] = f.Budget
	}
	if len(f.Warnings) > 0 {
		o["warnings"] = f.Warnings
	}
	o["groups_led"], o["connections"] = countLedGroups(f.Stats.Groups), f.Stats.Connections
	return o
}

// webContexts returns a node's HTTP ports, the management port first. As in RabbitMQ, the port is a string.
func webContexts(f *api.NodeInfo) []object {
	objects := []object{}
	for _, l := range f.Listeners {
		if !strings.HasPrefix(l.Protocol, "http") {
			continue
		}
		o := object{"node": f.Stats.Node, "description": "RabbitMQ Management", "path": cmp.Or(l.PathPrefix, "/"), "ip": l.Address, "port": strconv.Itoa(l.Port)}
		if strings.HasSuffix(l.Protocol, "/prometheus") {
			o["description"] = "RabbitMQ Prometheus"
		}
		if l.TLS {
			o["ssl"] = true
		}
		objects = append(objects, o)
	}
	return objects
}

func countLedGroups(groups []api.GroupStats) (n int) {
	for _, g := range groups {
		if g.Leader {
			n++
		}
	}
	return n
}
