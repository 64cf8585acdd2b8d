package node

import (
	"cmp"
	"slices"
	"strings"

	"warren/management/api"
	"warren/node/settings"
)

// reload applies the settings that can change without a restart. It logs the keys that changed and those that
// need a restart.
func (n *Node) reload(next settings.Config) {
	n.configMu.Lock()
	defer n.configMu.Unlock()
	before := n.Environment()
	cfg := *n.liveCfg.Load()
	cfg.Reload(&next)
	n.liveCfg.Store(&cfg)
	if cfg.LogLevelVar != nil {
		cfg.LogLevelVar.Set(cfg.LogLevel)
	}
	n.alarm.Configure(&cfg)
	n.broker.SetRules(brokerRules(&cfg))
	n.clients.Configure(n.frontendConfig(&cfg)) // applies to new connections

	_ = n.ReloadCertificates() // it logs its errors

	n.logConfigWarnings(&next)
	n.slog.Info("configuration reloaded",
		"changed", changedKeys(before, n.Environment()),
		"after_restart", changedKeys(cfg.Unmasked(), next.Unmasked()))
}

// changedKeys lists the keys that differ between a and b, or that are in only one of them.
func changedKeys(a, b []api.Setting) string {
	var keys []string
	for _, pair := range [][2][]api.Setting{{a, b}, {b, a}} {
		for _, s := range pair[0] {
			if !slices.Contains(pair[1], s) && !slices.Contains(keys, s.Key) {
				keys = append(keys, s.Key)
			}
		}
	}
	return cmp.Or(strings.Join(keys, ", "), "none")
}
