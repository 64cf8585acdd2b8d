package resource

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"warren/management/api"
	"warren/management/definitions"
	"warren/mq"
)

// internalRoutes returns those of RabbitMQ's introspection routes that have an equivalent in Warren.
func internalRoutes() []route {
	return []route{
		{"GET /api/version", operators, func(*request) (any, error) { return mq.RabbitMQVersion, nil }},
		{"GET /api/config/effective", administrator, func(q *request) (any, error) {
			var b strings.Builder
			for _, s := range q.node.Environment() {
				fmt.Fprintln(&b, s)
			}
			return plainText(b.String()), nil
		}},
		{"GET /api/auth/hash_password/{password}", administrator, func(q *request) (any, error) {
			return object{"ok": q.node.Metadata.Passwords().Hash(q.PathValue("password")).Hash}, nil
		}},
		{"POST /api/auth/hash_password", administrator, withLoaded((*request).parseBody, hashPassword)},
		{"GET /api/auth/attempts/{node}", monitors, withLoaded((*request).memberFromPath, listAuthAttempts)},
		{"GET /api/auth/attempts/{node}/source", monitors, withLoaded((*request).memberFromPath, listAuthAttempts)},
		{"DELETE /api/auth/attempts/{node}", monitors, resetStats},
		{"DELETE /api/auth/attempts/{node}/source", monitors, resetStats},
		{"DELETE /api/reset", administrator, func(*request) (any, error) { return nil, nil }}, // see resetStats
		{"DELETE /api/reset/{node}", administrator, resetStats},
		{"GET /api/nodes/{node}/memory", monitors, showNodeMemory(false)},
		{"GET /api/nodes/{node}/memory/relative", monitors, showNodeMemory(true)},
		{"GET /api/healthchecks/node", operators, checkStarted},
		{"GET /api/healthchecks/node/{node}", operators, checkStarted},
		{"DELETE /api/login", operators, func(*request) (any, error) { return nil, nil }}, // this login creates no session
		{"POST /api/login", formLogin, func(q *request) (any, error) {
			user, password, _ := q.BasicAuth()
			return object{
				"user":  object{"name": q.operator.Name, "tags": cloneNonNil(q.operator.Tags), "is_internal_user": q.operator.Rights == nil},
				"token": object{"type": "basic", "value": base64.StdEncoding.EncodeToString([]byte(user + ":" + password))},
			}, nil
		}},
	}
}

// formBytesMax limits a login form. The password may be a token that lists all groups of its user.
const formBytesMax = 64 << 10

// formToBasicAuth converts the credentials in a login form to an HTTP Basic header.
func formToBasicAuth(r *http.Request) {
	b, err := io.ReadAll(io.LimitReader(r.Body, formBytesMax))
	if err != nil {
		return // the request then has no credentials
	}
	if v, err := url.ParseQuery(string(b)); err == nil && v.Has("username") {
		r.SetBasicAuth(v.Get("username"), v.Get("password"))
	}
}

// plainText is a response that is not JSON.
type plainText string

// listAuthAttempts returns the login counts of a node's AMQP clients. They are not counted by source, which is
// optional in RabbitMQ too.
func listAuthAttempts(q *request, m member) (any, error) {
	if m.NodeInfo == nil || m.Logins == nil || strings.HasSuffix(q.URL.Path, q.PathValue("node")+"/source") {
		return []object{}, nil
	}
	var attempts []object
	for _, l := range m.Logins.ByProtocol() {
		attempts = append(attempts, object{
			"protocol": l.Protocol, "auth_attempts": l.Succeeded + l.Failed, "auth_attempts_succeeded": l.Succeeded, "auth_attempts_failed": l.Failed,
		})
	}
	return attempts, nil
}

// resetStats accepts a request to reset a node's statistics, and does nothing: they cover only a few minutes,
// and derive from monotonic counters.
func resetStats(q *request) (any, error) {
	if !q.isMember(q.nodeFromPath()) {
		return nil, notFound()
	}
	return nil, nil
}

// memoryObject maps memory use to RabbitMQ's categories: message bodies are binaries, goroutine stacks are
// processes, and the rest of the heap is ETS tables.
func memoryObject(f *api.NodeInfo, relative bool) object {
	if f == nil {
		return object{}
	}
	r := f.Runtime
	use := f.MemoryUse()
	bytesByCategory := map[string]uint64{
		"binary": use.Bodies, "other_ets": use.Tables, "other_proc": use.Stacks, "allocated_unused": use.Unused, "other_system": use.System,
	}
	for _, name := range []string{
		"atom", "code", "connection_channels", "connection_other", "connection_readers", "connection_writers", "metadata_store",
		"metadata_store_ets", "metrics", "mgmt_db", "mnesia", "msg_index", "plugins", "queue_procs", "quorum_ets", "quorum_queue_dlx_procs",
		"quorum_queue_procs", "reserved_unallocated", "stream_queue_coordinator_procs", "stream_queue_procs", "stream_queue_replica_reader_procs",
	} {
		bytesByCategory[name] = 0
	}
	out := object{}
	for name, bytes := range bytesByCategory {
		if out[name] = bytes; relative {
			out[name] = (bytes*100 + r.Allocated - 1) / max(r.Allocated, 1)
		}
	}
	if relative {
		out["total"] = 100
		return out
	}
	out["strategy"] = "rss"
	out["total"] = object{"rss": f.Memory, "allocated": r.Allocated, "erlang": r.Allocated - min(r.Allocated, r.Unused)}
	return out
}

func showNodeMemory(relative bool) func(*request) (any, error) {
	return withLoaded((*request).memberFromPath, func(_ *request, m member) (any, error) {
		return object{"memory": memoryObject(m.NodeInfo, relative)}, nil
	})
}

func hashPassword(q *request, b *definitions.Object) (any, error) {
	password := b.RequiredText("password")
	if err := b.Err(); err != nil {
		return nil, err
	}

	q.isDryRun = true // it changes nothing
	return object{"ok": q.node.Metadata.Passwords().Hash(password).Hash}, nil
}
