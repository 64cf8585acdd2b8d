package resource

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/management/api"
	"warren/management/diagnosis"
)

// health is the response to a health check. Programs compare whole bodies, so the fields are in RabbitMQ's order.
type health struct {
	Port      int      `json:"port,omitzero"`
	Ports     []int    `json:"ports,omitzero"`
	Reason    string   `json:"reason,omitzero"`
	Status    string   `json:"status"`
	Protocol  string   `json:"protocol,omitzero"` // as in RabbitMQ 3
	Protocols []string `json:"protocols,omitzero"`
	Missing   any      `json:"missing,omitzero"` // a port, or a list of protocols
	Alarms    []object `json:"alarms,omitzero"`
	Expired   []object `json:"expired,omitzero"`
	Queues    []object `json:"queues,omitzero"`
	Online    *int     `json:"online,omitzero"`
	Target    *int     `json:"target,omitzero"`
}

// The values of health.Status.
const (
	checkPassed = "ok"
	checkFailed = "failed"
)

func healthRoutes() []route {
	check := func(name string, access access, do func(*request) (any, error)) route {
		return route{"GET /api/health/checks/" + name, access, do}
	}
	return []route{
		check("alarms", operators, func(q *request) (any, error) { return q.checkAlarms(false) }),
		check("local-alarms", operators, func(q *request) (any, error) { return q.checkAlarms(true) }),
		check("port-listener/{port}", operators, checkPort),
		check("protocol-listener/{protocol}", operators, checkProtocol),
		check("virtual-hosts", operators, healthOK),
		check("certificate-expiration/{within}/{unit}", operators, checkCertificates),
		check("node-is-mirror-sync-critical", operators, healthOK), // a RabbitMQ 3 check; Warren has no mirrored queues
		check("node-is-quorum-critical", operators, checkQuorumCritical),
		check("is-in-service", public, checkReady),
		check("ready-to-serve-clients", public, checkReadyForClients),
		check("below-node-connection-limit", public, checkBelowLimits),
		check("reached-target-cluster-size", public, checkClusterSize),
		check("reached-target-cluster-size/{size}", public, checkClusterSize),
		check("metadata-store/initialized", public, checkStarted),
		check("metadata-store/initialized/with-data", public, checkStarted),
		check("quorum-queues-without-elected-leaders/all-vhosts", operators, checkLeaders),
		check("quorum-queues-without-elected-leaders/all-vhosts/pattern/{pattern}", operators, checkLeaders),
		check("quorum-queues-without-elected-leaders/vhost/{vhost}", operators, checkLeaders),
		check("quorum-queues-without-elected-leaders/vhost/{vhost}/pattern/{pattern}", operators, checkLeaders),
		{"GET /api/aliveness-test/{vhost}", anyVHost, checkReady}, // as in RabbitMQ 4, it uses no queue
		{"GET " + FindingsPath, operators, showFindings},
	}
}

// FindingsPath is the route of the diagnosis.
const FindingsPath = "/api/warren/findings"

func showFindings(q *request) (any, error) {
	vhost := q.URL.Query().Get("vhost")
	if vhost != "" && q.view.VHost(vhost) == nil {
		return nil, notFoundReason("Not Found")
	}
	return q.node.Doctor.Examine(q.ctx, q.view, vhost)
}

func healthOK(*request) (any, error) { return health{Status: checkPassed}, nil }

// checkCertificates finds the certificates of this node's listeners that expire soon.
func checkCertificates(q *request) (any, error) {
	within, err := strconv.ParseInt(q.PathValue("within"), 10, 32)
	if err != nil {
		return nil, badRequest("Invalid expiration value.")
	}
	hours, ok := api.HoursOf(q.PathValue("unit"))
	if !ok {
		return nil, badRequest("Time unit not recognised. Supported units: days, weeks, months, years.")
	}
	listeners, _, err := q.localListeners()
	if err != nil {
		return nil, err
	}
	cutoff := q.now().Unix() + within*hours*3600
	expiring := []object{}
	for _, l := range listeners {
		serverExpiries, caExpiries := []string{}, []string{}
		for _, c := range l.Certificates {
			switch expiry := c.Ends.UTC().Format(time.DateTime); {
			case c.Ends.Unix() >= cutoff:
			case c.Authority:
				caExpiries = append(caExpiries, expiry)
			default:
				serverExpiries = append(serverExpiries, expiry)
			}
		}
		if len(serverExpiries)+len(caExpiries) > 0 {
			expiring = append(expiring, object{
				"protocol": l.Protocol, "interface": l.Address, "port": l.Port, "certfile": l.Certificates[0].File,
				"certfile_expires_on": serverExpiries, "cacertfile_expires_on": caExpiries,
			})
		}
	}
	if len(expiring) > 0 {
		return healthFailure("Certificates expiring", health{Expired: expiring})
	}
	return healthOK(q)
}

func healthFailure(reason string, details health) (any, error) {
	details.Status, details.Reason = checkFailed, reason
	return details, nil
}

func (q *request) checkAlarms(localOnly bool) (any, error) {
	st, err := q.node.Status.Status(q.ctx, 0)
	if err != nil {
		return nil, err
	}
	var alarms []object
	for _, m := range st.Members {
		if alarm := m.CheckedAlarm(st.NodeID, localOnly); alarm != "" {
			alarms = append(alarms, object{"node": m.Name, "resource": alarm})
		}
	}
	if alarms == nil {
		return healthOK(q)
	}
	reason := "There are alarms in effect in the cluster"
	if localOnly {
		reason = "There are alarms in effect on the node"
	}
	return healthFailure(reason, health{Alarms: alarms})
}

// localListeners returns this node's listeners, and its status.
func (q *request) localListeners() ([]api.Listener, *api.Status, error) {
	st, err := q.node.Status.Status(q.ctx, 0)
	if err != nil {
		return nil, nil, err
	}
	for _, f := range q.node.Status.Figures(q.ctx) {
		if f.Stats.NodeID == st.NodeID {
			return f.Listeners, &st, nil
		}
	}
	return nil, &st, nil
}

// activeListeners omits the client ports while the node refuses clients, because scripts start applications when a
// port check passes.
func (q *request) activeListeners() (active []api.Listener, _ error) {
	listeners, st, err := q.localListeners()
	for _, l := range listeners {
		if st.Serves(l.Protocol) {
			active = append(active, l)
		}
	}
	return active, err
}

func checkPort(q *request) (any, error) {
	port, err := strconv.Atoi(q.PathValue("port"))
	if err != nil {
		return nil, badRequest("Invalid port")
	}
	listeners, err := q.activeListeners()
	if err != nil {
		return nil, err
	}

	ports := []int{}
	for _, l := range listeners {
		ports = append(ports, l.Port)
	}
	if !slices.Contains(ports, port) {
		return healthFailure("No active listener", health{Missing: port, Ports: ports})
	}
	return health{Status: checkPassed, Port: port}, nil
}

func checkProtocol(q *request) (any, error) {
	listeners, err := q.activeListeners()
	if err != nil {
		return nil, err
	}

	active := []string{}
	for _, l := range listeners {
		active = append(active, l.Protocol)
	}
	slices.Sort(active)
	active = slices.Compact(active)

	var missing []string
	for name := range strings.SplitSeq(q.PathValue("protocol"), ",") {
		if protocol := api.Protocol(name); !slices.Contains(active, protocol) {
			missing = append(missing, protocol)
		}
	}
	if len(missing) > 0 {
		return healthFailure("No active listener", health{Missing: missing, Protocols: active})
	}
	return health{Status: checkPassed, Protocol: q.PathValue("protocol"), Protocols: active}, nil
}

func checkReady(q *request) (any, error) {
	if err := q.node.Status.Ready(); err != nil {
		return healthFailure(err.Error(), health{})
	}
	return healthOK(q)
}

// checkReadyForClients is like checkReady, but fails at a limit even if no other node has room, as in RabbitMQ.
func checkReadyForClients(q *request) (any, error) {
	err := q.node.Status.Ready()
	if err != nil {
		return healthFailure(err.Error(), health{})
	}
	return checkBelowLimits(q)
}

func checkBelowLimits(q *request) (any, error) {
	service := q.node.Status.Service()
	if service.State == api.ServiceRefusing {
		return healthFailure("the node refuses new clients: "+service.Reason, health{})
	}
	return healthOK(q)
}

// checkStarted is like checkReady, but passes on a standby, and also if other nodes are healthier.
func checkStarted(q *request) (any, error) {
	code := api.ReadinessOf(q.node.Status.Ready())
	if code == api.CodePassive || code == api.CodeHealthierNodes {
		return healthOK(q)
	}
	return checkReady(q)
}

// checkClusterSize compares the number of running nodes with the number in the request or, if the request has none,
// with the number of members.
func checkClusterSize(q *request) (any, error) {
	st, err := q.node.Status.Status(q.ctx, 0)
	if err != nil {
		return nil, err
	}
	target, online := len(st.Members), 0
	if text := q.PathValue("size"); text != "" {
		if target, err = strconv.Atoi(text); err != nil {
			return nil, badRequest("%s is not a number of nodes", text)
		}
	}
	for _, m := range st.Members {
		if m.Alive {
			online++
		}
	}

	if online < target {
		return healthFailure("Fewer nodes are online than the target cluster size", health{Online: &online, Target: &target})
	}
	if q.PathValue("size") == "" { // only this route is RabbitMQ's
		return healthOK(q)
	}
	return health{Status: checkPassed, Online: &online, Target: &target}, nil
}

// checkQuorumCritical finds the groups that would lose their majority if this node stopped.
func checkQuorumCritical(q *request) (any, error) {
	groups, err := q.node.Status.Critical(q.ctx)
	if err != nil {
		return nil, err
	}
	if len(groups) == 0 && len(q.view.Unfiltered().Nodes()) == 1 {
		return health{Status: checkPassed, Reason: "single node cluster"}, nil
	}

	var critical []object
	for _, group := range groups {
		critical = append(critical, object{"name": "group " + strconv.FormatUint(group, 10)})
	}
	if critical == nil {
		return healthOK(q)
	}
	return healthFailure("There are queues that would lose their quorum if the target node is shut down", health{Queues: critical})
}

// checkLeaders finds durable queues whose group has no leader.
func checkLeaders(q *request) (any, error) {
	match, err := q.newNameFilter(q.PathValue("pattern"), true)
	if err != nil {
		return nil, err
	}
	st, err := q.node.Status.Status(q.ctx, 0)
	if err != nil {
		return nil, err
	}
	hasLeader := diagnosis.GroupsWithLeader(&st)
	var leaderless []object
	for _, h := range q.accessibleVHosts() {
		if vhost := q.PathValue("vhost"); vhost != "" && vhost != h.Name {
			continue
		}
		for x := range q.view.EachQueue(h.Name) {
			if _, local := x.Group.Local(); !local && !hasLeader[uint64(x.Group)] && match(x.Name) {
				leaderless = append(leaderless, object{"name": x.Name, "vhost": x.VHost, "readable_name": "queue '" + x.Name + "' in vhost '" + x.VHost + "'"})
			}
		}
	}
	if err := q.ctx.Err(); err != nil {
		return nil, err
	}
	if leaderless == nil {
		return healthOK(q)
	}
	return healthFailure("Detected quorum queues without an elected leader", health{Queues: leaderless})
}
