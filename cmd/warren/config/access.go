package config

import (
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"

	"warren/management/api"
	"warren/node/settings"
)

const (
	metricsListenerKey   = "prometheus.tcp.listener"
	managementMetricsKey = "management.metrics.authentication.enabled"
	interfaceKey         = "distribution.listener.interface"
	legacyPrefix         = settings.LegacyPrefix
)

// applyLegacyListener translates the management.listener.* keys to management.tcp.* or management.ssl.*. It
// runs after all files have been read. If both forms of a key are set, the newer form takes precedence.
func (r *configReader) applyLegacyListener() error {
	prefix, legacy := "management.tcp.", map[string]string{}
	useTLS := r.isOn(legacyPrefix + "ssl")
	if useTLS {
		prefix, legacy["port"] = "management.ssl.", "15672" // the legacy listener's default port is the same with TLS
	}
	for _, key := range slices.Sorted(maps.Keys(r.values)) {
		suffix, ok := strings.CutPrefix(key, legacyPrefix)
		option, isTLS := strings.CutPrefix(suffix, "ssl_opts.")
		switch {
		case !ok:
		case strings.HasPrefix(suffix, "server.") && settings.IsPortOption(suffix[len("server."):]):
			legacy[suffix[len("server."):]] = r.values[key]
		case isTLS && !useTLS:
			r.cfg.Ignore(key)
		case isTLS || suffix == "port" || suffix == "ip":
			legacy[option] = r.values[key]
		}
	}
	if port, ok := r.values[prefix+"port"]; ok && r.values[legacyPrefix+"port"] != "" && legacy["port"] != port {
		r.cfg.Advice = append(r.cfg.Advice, legacyPrefix+"port is ignored because "+prefix+"port is set")
		return nil
	}
	for _, suffix := range slices.Sorted(maps.Keys(legacy)) {
		_, hasNewKey := r.values[prefix+suffix]
		if _, hasListenKey := r.values[prefix+"listen"]; hasNewKey || hasListenKey && (suffix == "port" || suffix == "ip") {
			continue
		}
		if err := r.applyKey(prefix+suffix, legacy[suffix]); err != nil {
			return fmt.Errorf("%s*, read as %w", legacyPrefix, err)
		}
	}
	return nil
}

// finalizeAccess completes and checks the restrictions that depend on several keys. It runs when the
// files, the environment and the flags have been read.
func (r *configReader) finalizeAccess() error {
	if _, isSet := r.values[managementMetricsKey]; !isSet {
		r.cfg.Restrictions.ManagementMetricsLogin = r.metricsPortsRestricted()
		r.cfg.Restrictions.MetricNamesLogin = true
	}
	r.warnOverriddenLoopbackUsers()
	return errors.Join(r.bindInterfaces(), r.table.Check())
}

// warnOverriddenLoopbackUsers warns of each line that restricts a user in vain, because a later setting
// replaces the whole list.
func (r *configReader) warnOverriddenLoopbackUsers() {
	for _, key := range slices.Sorted(maps.Keys(r.values)) {
		user, ok := strings.CutPrefix(key, "loopback_users.")
		if ok && r.isOn(key) && !slices.Contains(r.cfg.LoopbackUsers, user) {
			r.cfg.Advice = append(r.cfg.Advice, key+" restricts nothing, because another setting replaces the list: remove one of the two")
		}
	}
}

// bindInterfaces binds ports that have no host of their own to the interface that RabbitMQ would use.
func (r *configReader) bindInterfaces() error {
	r.cfg.ClusterListen = withInterface(r.cfg.ClusterListen, r.values[interfaceKey])
	const variable = "RABBITMQ_NODE_IP_ADDRESS"
	ip := r.getenv(variable)
	if ip != "" && ip != "auto" && net.ParseIP(ip) == nil {
		return fmt.Errorf("environment variable %s: %q is not an IP address", variable, ip)
	}
	addresses := strings.Split(r.cfg.AMQPListen, ",")
	for i := range addresses {
		addresses[i] = withInterface(addresses[i], ip)
	}
	r.cfg.AMQPListen = strings.Join(addresses, ",")
	return nil
}

// withInterface replaces the wildcard host of address with ip, if ip is a specific IP address.
func withInterface(address, ip string) string {
	host, port, err := net.SplitHostPort(address)
	if err != nil || !isAnyHost(host) || net.ParseIP(ip) == nil || isAnyHost(ip) {
		return address
	}
	return net.JoinHostPort(ip, port)
}

func isAnyHost(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

// metricsPortsRestricted reports whether the configuration keeps some clients that can reach the management
// port from reaching the metrics ports. RabbitMQ serves no metrics on the management port, so serving them
// there without a login would bypass that restriction.
func (r *configReader) metricsPortsRestricted() bool {
	c := r.cfg
	openListeners := api.ParseList(c.MetricsListen) // the metrics ports that accept any client
	if !c.MetricsTLS.Require {
		openListeners = append(openListeners, api.ParseList(c.MetricsTLS.Listen)...)
	}
	listener := r.values[metricsListenerKey]
	listenerHost, _, _ := net.SplitHostPort(listener) // a port alone has no host
	namesHost := !isAnyHost(listenerHost) || !isAnyHost(r.values["prometheus.tcp.ip"]) || !isAnyHost(r.values["prometheus.ssl.ip"])
	if !c.MetricsTLS.Require && listener != "none" && !namesHost && !r.hasKeyWithPrefix("prometheus.listeners.") {
		return false
	}
	for _, management := range api.ParseList(c.HTTPListen + "," + c.HTTPTLS.Listen) {
		host, _, _ := net.SplitHostPort(management)
		if !slices.ContainsFunc(openListeners, func(metrics string) bool {
			h, _, _ := net.SplitHostPort(metrics)
			return isAnyHost(h) || h == host || net.ParseIP(host).IsLoopback()
		}) {
			return true
		}
	}
	return false
}

// checkDefinitionsSource returns an error if definitions.import_backend is set without a file to import.
func (r *configReader) checkDefinitionsSource() error {
	if r.values["definitions.import_backend"] != "" && r.cfg.LoadDefinitions == "" {
		return errors.New("definitions.import_backend is set without a file: set definitions.local.path to the file or directory")
	}
	return nil
}
