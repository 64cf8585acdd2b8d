package groups

import (
	"log/slog"
	"testing"

	"warren/broker"
	"warren/cluster"
	"warren/cluster/member"
)

// After a crash a node may have a group without an entry, and not know yet whether the cluster was founded
// with it, or has got it since with other first members.
func TestNoBootstrapForGroupMissingFromMetadata(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	c, err := cluster.New(cluster.Config{DataDir: t.TempDir(), Listen: "127.0.0.1:0", Fatal: func(err error) { t.Error(err) }}, log)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(t.Context())
	k := NewReplicas(c, broker.New(nil, broker.Options{Log: log}), nil, nil, nil, log)
	k.formation = member.Formation{Founders: []string{c.ID()}, Bootstrap: true}
	if got := k.bootstrapMembers(k.broker.View(), 7); got != nil {
		t.Errorf("it begins with %v", got)
	}
}
