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

// The credentials with which links log in to the other side.
const user, password = "link", "password-of-the-link"

type object = map[string]any

// request sends a request to the HTTP API of a member, and decodes the response into result unless that is nil.
func (w *workload) request(side, node int, method, path string, body, result any) error {
	return remote.Request(w.Clusters[side], node, method, path, body, result)
}

func (p *program) put(side, node int, path string, body object) error {
	return p.request(side, node, http.MethodPut, path, body, nil)
}

// remove deletes an object. It also succeeds if the object does not exist.
func (p *program) remove(side, node int, path string) error {
	return remote.Remove(p.Clusters[side], node, path)
}

func (p *program) runCtl(side, node int, verb string, args ...string) error {
	return p.request(side, node, http.MethodPost, api.ControlPath, api.Request{Verb: verb, Args: args, VHost: p.vhost}, nil)
}

// uris returns the URIs that a link running in the cluster host uses to connect to the cluster side.
func (p *program) uris(host, side int) []string {
	if host == side {
		return []string{"amqp:///" + p.vhost}
	}
	return p.remoteURIs(side, amqpPort)
}

func (p *program) remoteURIs(side int, port string) (uris []string) {
	for _, node := range p.nodes[side] {
		host := strings.TrimSuffix(cluster.AMQPAddress(node), amqpPort)
		uris = append(uris, fmt.Sprintf("amqp://%s:%s@%s%s/%s", user, password, host, port, p.vhost))
	}
	return uris
}

func (p *program) parameterPath() string {
	if p.Kind == ops.Shovel {
		return "/api/parameters/shovel/" + p.vhost + "/link"
	}
	return "/api/parameters/federation-upstream/" + p.vhost + "/link"
}

func (p *program) shovelDefinition(prefetch int) object {
	value := object{
		"src-uri": p.uris(p.Host, p.From), "dest-uri": p.uris(p.Host, p.To),
		"ack-mode": p.AckMode, "src-prefetch-count": prefetch, "reconnect-delay": 1,
	}
	if p.FromExchange {
		value["src-exchange"], value["src-exchange-key"] = ops.Source, ops.FirstKey
	} else {
		value["src-queue"] = ops.In
	}
	if p.FromStream {
		p.addStreamKeys(value)
	}
	if p.LateDestination {
		value["dest-uri"] = p.remoteURIs(p.To, fmt.Sprint(":", p.gatePort))
	}
	if p.ToExchange {
		value["dest-exchange"] = ops.Target
	} else {
		args := object{}
		for _, f := range p.queueArguments(p.Destination()) {
			args[f.Key] = f.Value
		}
		value["dest-queue"], value["dest-queue-args"], value["dest-predeclared"] = ops.Out, args, p.Predeclared
	}
	if p.DeleteAfter == ops.QueueLength {
		value["src-delete-after"] = "queue-length"
	} else if p.DeleteAfter > 0 {
		value["src-delete-after"] = p.DeleteAfter
	}
	return value
}

// addStreamKeys adds the keys of a shovel whose source is a stream.
func (p *program) addStreamKeys(value object) {
	value["src-queue-args"] = object{"x-queue-type": "stream"}
	if p.FromExchange {
		return
	}
	args := object{}
	if p.Program.Start != "" {
		args[mq.StreamOffsetHeader] = p.Program.Start
	}
	if p.Tracked {
		args[mq.StreamTrackingArg], value["src-consumer-name"] = true, "shovel"
	}
	value["src-consumer-args"], value["src-predeclared"] = args, p.LateSource
}

func (p *program) setLink(host, node, prefetch int) error {
	if p.Kind == ops.Shovel {
		return p.put(host, node, p.parameterPath(), object{"value": p.shovelDefinition(prefetch)})
	}
	upstream := object{"uri": p.uris(host, 1-host), "ack-mode": p.AckMode, "prefetch-count": prefetch, "reconnect-delay": 1, "max-hops": max(1, p.MaxHops)}
	if err := p.put(host, node, p.parameterPath(), object{"value": upstream}); err != nil {
		return err
	}
	federated := ops.Shared
	if p.UsesExchange() {
		federated = ops.Source
	}
	return p.put(host, node, "/api/policies/"+p.vhost+"/link", object{"pattern": "^" + federated + "$", "definition": object{"federation-upstream": "link"}})
}

// linkStatus is a link's status, as the shovel, federation or migration API reports it.
type linkStatus struct{ ID, Node, State, Status, Side, Reason, Error string }

func (s linkStatus) isRunning() bool { return s.State == "running" || s.Status == "running" }

func (p *program) linkStatuses(host, node int) (statuses []linkStatus, err error) {
	path := "/api/federation-links/"
	switch p.Kind {
	case ops.Shovel:
		path = "/api/shovels/"
	case ops.Migration:
		return p.migrationStatuses(node)
	}
	err = p.request(host, node, http.MethodGet, path+p.vhost, nil, &statuses)
	return statuses, err
}

func (p *program) restartLink(host, node int) error {
	if p.Kind == ops.Shovel {
		return p.remove(host, node, "/api/shovels/vhost/"+p.vhost+"/link/restart")
	}
	statuses, err := p.linkStatuses(host, node)
	if len(statuses) == 0 {
		return err
	}
	return p.remove(host, node, "/api/federation-links/vhost/"+p.vhost+"/"+url.PathEscape(statuses[0].ID)+"/"+url.PathEscape(statuses[0].Node)+"/restart")
}

// changeLink changes the link on each of its sides.
func (p *program) changeLink(s ops.Step) (err error) {
	if p.Kind == ops.Migration {
		return p.runMigrateCommand(s)
	}
	for _, host := range p.Hosts() {
		switch s.Op {
		case ops.SetLink:
			err = errors.Join(err, p.setLink(host, s.Node, s.Prefetch))
		case ops.RestartLink:
			err = errors.Join(err, p.restartLink(host, s.Node))
		case ops.DeleteLink:
			err = errors.Join(err, p.remove(host, s.Node, p.parameterPath()))
		default:
			return fmt.Errorf("a %s has no step %q", p.Kind, s.Op)
		}
	}
	return err
}
