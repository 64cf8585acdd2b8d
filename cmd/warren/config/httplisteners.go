package config

import (
	"slices"
	"strings"

	"warren/management/api"
)

// applyHTTPListeners gives each HTTP port the addresses of its list, such as management.listeners.tcp.NAME. They replace
// the default port, and join one that is configured. A bare port gets the interface that the key "ip" names.
func (r *configReader) applyHTTPListeners() {
	for _, port := range []struct {
		plugin, transport string
		listen            *string
	}{
		{"management", "tcp", &r.cfg.HTTPListen},
		{"management", "ssl", &r.cfg.HTTPTLS.Listen},
		{"prometheus", "tcp", &r.cfg.MetricsListen},
		{"prometheus", "ssl", &r.cfg.MetricsTLS.Listen},
	} {
		listed := r.table.List(port.plugin + ".listeners." + port.transport)
		if len(listed) == 0 {
			continue
		}

		prefix := port.plugin + "." + port.transport + "."
		var addresses []string
		if r.hasKeyWithPrefix(prefix+"port", prefix+"listen") {
			addresses = api.ParseList(*port.listen)
		}
		for _, address := range listed {
			address = withInterface(address, r.values[prefix+"ip"])
			if address != "" && !slices.Contains(addresses, address) {
				addresses = append(addresses, address)
			}
		}
		*port.listen = strings.Join(addresses, ",")
	}
}
