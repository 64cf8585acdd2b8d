package alerts

import (
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// missedBackups backdates the node's record, because even a shortened day would take too long.
func missedBackups(l *lab) {
	l.start(1)
	l.watch()
	l.Node(1).Kill()
	twoDaysAgo := time.Now().Add(-48 * time.Hour).Unix()
	must(l.t, os.WriteFile(filepath.Join(l.Node(1).Dir(), "last_backup"), fmt.Append(nil, twoDaysAgo), 0o600))
	l.boot()
	l.fires("")
	l.ctl("backup", l.t.TempDir())
	l.resolves()
}
