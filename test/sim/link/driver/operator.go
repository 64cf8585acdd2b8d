package driver

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"warren/management/api"
	"warren/mq"
	"warren/test/sim/cluster"
	"warren/test/sim/link/ops"
	"warren/test/sim/remote"
)

// The credentials with which links log in to the remote cluster.
const linkUser, linkPassword = "link", "password-of-the-link"

type jsonObject = map[string]any

// apiRequest sends a request to a node's HTTP API. If result is not nil, the response is decoded into it.
func (w *workload) apiRequest(side, node int, method, path string, body, result any) error {
	return remote.Request(w.Clusters[side], node, method, path, body, result)
}

func (p *program) apiPut(side, node int, path string, body jsonObject) error {
	return p.apiRequest(side, node, http.MethodPut, path, body, nil)
}

// apiDelete deletes an object. It also succeeds if the object does not exist.
func (p *program) apiDelete(side, node int, path string) error {
	return remote.Remove(p.Clusters[side], node, path)
}

func (p *program) runCtl(side, node int, verb string, args ...string) error {
	return p.apiRequest(side, node, http.MethodPost, api.ControlPath, api.Request{Verb: verb, Args: args, VHost: p.vhost}, nil)
}

// linkURIs returns the URIs with which a link that runs on hostSide connects to targetSide.
func (p *program) linkURIs(hostSide, targetSide int) []string {
	if hostSide == targetSide {
		return []string{"amqp:///" + p.vhost}
	}
	return p.remoteURIs(targetSide, amqpPort)
}

func (p *program) remoteURIs(side int, port string) (uris []string) {
	for _, node := range p.nodes[side] {
		host := strings.TrimSuffix(cluster.AMQPAddress(node), amqpPort)
		uris = append(uris, fmt.Sprintf("amqp://%s:%s@%s%s/%s", linkUser, linkPassword, host, port, p.vhost))
	}
	return uris
}

func (p *program) parameterPath() string {
	if p.Kind == ops.Shovel {
		return "/api/parameters/shovel/" + p.vhost + "/link"
	}
	return "/api/parameters/federation-upstream/" + p.vhost + "/link"
}

func (p *program) shovelDefinition(prefetch int) jsonObject {
	definition := jsonObject{
		"src-uri": p.linkURIs(p.Host, p.From), "dest-uri": p.linkURIs(p.Host, p.To),
		"ack-mode": p.AckMode, "src-prefetch-count": prefetch, "reconnect-delay": 1,
	}
	for key, protocol := range map[string]string{"src-protocol": p.FromProtocol, "dest-protocol": p.ToProtocol} {
		if protocol != "" {
			definition[key] = protocol
		}
	}
	switch {
	case p.FromProtocol == ops.AMQP10:
		definition["src-address"] = "/queues/" + ops.In
	case p.FromExchange:
		definition["src-exchange"], definition["src-exchange-key"] = ops.Source, ops.FirstKey
	default:
		definition["src-queue"] = ops.In
	}
	if p.FromStream {
		p.addStreamSourceSettings(definition)
	}
	if p.LateDestination {
		definition["dest-uri"] = p.remoteURIs(p.To, fmt.Sprint(":", p.latePort))
	}
	switch {
	case p.ToProtocol == ops.AMQP10 && p.ToExchange:
		definition["dest-address"] = "/exchanges/" + ops.Target
	case p.ToProtocol == ops.AMQP10:
		definition["dest-address"] = "/queues/" + ops.Out
	case p.ToExchange:
		definition["dest-exchange"] = ops.Target
	default:
		args := jsonObject{}
		for _, f := range p.queueArguments(p.Destination()) {
			args[f.Key] = f.Value
		}
		definition["dest-queue"], definition["dest-queue-args"], definition["dest-predeclared"] = ops.Out, args, p.Predeclared
	}
	if p.DeleteAfter == ops.QueueLength {
		definition["src-delete-after"] = "queue-length"
	} else if p.DeleteAfter > 0 {
		definition["src-delete-after"] = p.DeleteAfter
	}
	return definition
}

func (p *program) addStreamSourceSettings(definition jsonObject) {
	definition["src-queue-args"] = jsonObject{"x-queue-type": "stream"}
	if p.FromExchange {
		return
	}
	args := jsonObject{}
	if p.Program.Start != "" {
		args[mq.StreamOffsetHeader] = p.Program.Start
	}
	if p.Tracked {
		args[mq.StreamTrackingArg], definition["src-consumer-name"] = true, "shovel"
	}
	definition["src-consumer-args"], definition["src-predeclared"] = args, p.LateSource
}

func (p *program) setLink(side, node, prefetch int) error {
	if p.Kind == ops.Shovel {
		return p.apiPut(side, node, p.parameterPath(), jsonObject{"value": p.shovelDefinition(prefetch)})
	}
	upstream := jsonObject{"uri": p.linkURIs(side, 1-side), "ack-mode": p.AckMode, "prefetch-count": prefetch, "reconnect-delay": 1, "max-hops": max(1, p.MaxHops)}
	if err := p.apiPut(side, node, p.parameterPath(), jsonObject{"value": upstream}); err != nil {
		return err
	}
	federatedName := ops.Shared
	if p.UsesExchange() {
		federatedName = ops.Source
	}
	return p.apiPut(side, node, "/api/policies/"+p.vhost+"/link", jsonObject{"pattern": "^" + federatedName + "$", "definition": jsonObject{"federation-upstream": "link"}})
}

// linkStatus is a link's status, as the shovel, federation or migration API reports it.
type linkStatus struct{ ID, Node, State, Status, Side, Reason, Error string }

func (s linkStatus) isRunning() bool { return s.State == "running" || s.Status == "running" }

func (p *program) linkStatuses(side, node int) (statuses []linkStatus, err error) {
	path := "/api/federation-links/"
	switch p.Kind {
	case ops.Shovel:
		path = "/api/shovels/"
	case ops.Migration:
		return p.migrationStatuses(node)
	}
	err = p.apiRequest(side, node, http.MethodGet, path+p.vhost, nil, &statuses)
	return statuses, err
}

func (p *program) restartLink(side, node int) error {
	if p.Kind == ops.Shovel {
		return p.apiDelete(side, node, "/api/shovels/vhost/"+p.vhost+"/link/restart")
	}
	statuses, err := p.linkStatuses(side, node)
	if len(statuses) == 0 {
		return err
	}
	return p.apiDelete(side, node, "/api/federation-links/vhost/"+p.vhost+"/"+url.PathEscape(statuses[0].ID)+"/"+url.PathEscape(statuses[0].Node)+"/restart")
}

// changeLink executes a SetLink, RestartLink or DeleteLink step on each side that runs the link.
func (p *program) changeLink(s ops.Step) (err error) {
	if p.Kind == ops.Migration {
		return p.runMigrateCommand(s)
	}
	for _, side := range p.Hosts() {
		switch s.Op {
		case ops.SetLink:
			err = errors.Join(err, p.setLink(side, s.Node, s.Prefetch))
		case ops.RestartLink:
			err = errors.Join(err, p.restartLink(side, s.Node))
		case ops.DeleteLink:
			err = errors.Join(err, p.apiDelete(side, s.Node, p.parameterPath()))
		default:
			return fmt.Errorf("a %s has no step %q", p.Kind, s.Op)
		}
	}
	return err
}
