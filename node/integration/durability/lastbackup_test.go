package durability

import (
	"net/http"
	"path/filepath"
	"regexp"
	"strconv"
	"testing"
	"time"

	"warren/management/api"
	"warren/node/nodetest"
)

func lastBackupMetric(t *testing.T, n *nodetest.Node) int64 {
	t.Helper()
	metrics := n.API("guest").Want(t, http.StatusOK, http.MethodGet, "/metrics", nil)
	match := regexp.MustCompile(`\nwarren_backup_last_success_timestamp_seconds (\S+)`).FindSubmatch(metrics)
	if match == nil {
		t.Fatal("the node has no metric of its last backup")
	}
	seconds, err := strconv.ParseFloat(string(match[1]), 64)
	nodetest.MustSucceed(t, err)
	return int64(seconds)
}

func startForBackups(t *testing.T) *nodetest.Node {
	n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
	return n
}

func TestLastBackupSurvivesRestart(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := startForBackups(t)
		before := time.Now().Unix()
		_, err := n.RunCtl("backup", nil, t.TempDir())
		nodetest.MustSucceed(t, err)
		want := lastBackupMetric(t, n)
		n.Stop()
		got := lastBackupMetric(t, nodetest.Start(t, *n.Config).AwaitReady())
		if got != want || got < before {
			t.Errorf("the time of a backup from %d is %d, and after a restart %d", before, want, got)
		}
	})
}

func TestLastBackupIgnoresUnsavedDownloads(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := startForBackups(t)
		n.API("guest").Want(t, http.StatusOK, http.MethodPost, api.BackupPath+"?rate=0", nil)
		if _, err := n.RunCtl("backup", nil, filepath.Join(t.TempDir(), "missing", "x")); err == nil {
			t.Fatal("a backup into a missing directory succeeded")
		}
		if got := lastBackupMetric(t, n); got != 0 {
			t.Errorf("the time of the last backup is %d, want none", got)
		}
	})
}
