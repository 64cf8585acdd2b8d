package manual

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"warren/test/harness"
)

// operatorPages are the prefixes of the pages whose blocks must run.
var operatorPages = []string{"docs/operate/", "docs/security/", "docs/start/install.md", "docs/start/from-rabbitmq.md", "docs/develop/testing.md", "docs/develop/pipes.md", "docs/develop/mqtt.md"}

// recipes lists the scenarios, slowest first. Each runs in its own lab.
var recipes = []struct {
	name string
	run  func(*lab)
}{
	{"SeveralSurvivors", recoverSeveralSurvivors},
	{"OneSurvivor", recoverOneSurvivor},
	{"OldCopy", extractOverwrittenMessages},
	{"AddAndRemoveNode", addAndRemoveNode},
	{"OneNodeToThree", growToThreeNodes},
	{"ReplaceNode", replaceNode},
	{"DrainAndUpgrade", drainAndUpgrade},
	{"RotateSecret", rotateSecret},
	{"TLS", enableTLS},
	{"Backup", backUpAndRestore},
	{"Standby", operateStandby},
	{"StandbyDrill", rehearseDisaster},
	{"WithoutPackage", createClusterWithoutPackage},
	{"Links", linkClusters},
	{"Users", manageUsers},
	{"Ctl", useCtl},
	{"StuckConsumer", releaseStuckConsumer},
	{"History", traceExpiredMessage},
	{"Undo", undoMistakes},
	{"ChangeQueue", changeQueue},
	{"Streams", operateStreams},
	{"Configuration", configure},
	{"Migration", migrate},
	{"Testing", testApplication},
	{"Pipes", usePipes},
	{"MQTT", useMQTT},
	{"Service", installService},
}

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// manual holds the sh, ini and crontab blocks of the operators' pages.
type manual struct {
	blocks []block
	used   sync.Map // the blocks that a recipe has run
}

func readManual(t *testing.T) *manual {
	m := &manual{}
	for _, p := range readPages(t, repository(t)) {
		if !slices.ContainsFunc(operatorPages, func(prefix string) bool { return strings.HasPrefix(p.path, prefix) }) {
			continue
		}
		for _, b := range p.blocks {
			switch {
			case slices.Contains([]string{"", "bash", "shell", "console"}, b.language):
				t.Errorf("%s: mark the block as sh if it has commands, or else as text", b)
			case slices.Contains([]string{"sh", "ini", "crontab"}, b.language) && b.skip == "":
				m.blocks = append(m.blocks, b)
			}
		}
	}
	return m
}

func (m *manual) section(name string) []block {
	return slices.DeleteFunc(slices.Clone(m.blocks), func(b block) bool { return b.page+"#"+b.section != "docs/"+name })
}

func (m *manual) unused(language string) []block {
	return slices.DeleteFunc(slices.Clone(m.blocks), func(b block) bool {
		_, used := m.used.Load(b)
		return used || b.language != language
	})
}

// skipWithoutMachines skips the test if this host cannot create the lab's namespace-based machines.
func skipWithoutMachines(t *testing.T) {
	harness.Binary(t)
	if os.Geteuid() != 0 {
		t.Skip("the machines need root")
	}
	for _, program := range []string{"ip", "curl", "openssl", "setpriv", "useradd"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skipf("%s is not installed", program)
		}
	}
	probe := exec.Command("unshare", "--mount", "--net", "--pid", "--fork", "sh", "-ec",
		`mount -t tmpfs tmpfs "$0"; cd "$0"; mkdir u w r; mount -t overlay -o lowerdir=/,upperdir=u,workdir=w overlay r`, t.TempDir())
	if out, err := probe.CombinedOutput(); err != nil {
		t.Skipf("the machines need namespaces and overlay mounts: %v: %s", err, out)
	}
}

// TestOperatorPagesMarkTheirBlocks runs the checks of readManual, which need no machines.
func TestOperatorPagesMarkTheirBlocks(t *testing.T) {
	if len(readManual(t).blocks) == 0 {
		t.Error("found no block to run")
	}
}

func TestRecipes(t *testing.T) {
	skipWithoutMachines(t)
	manual := readManual(t)
	var completed atomic.Int32
	t.Run("Follow", func(t *testing.T) {
		for _, recipe := range recipes {
			t.Run(recipe.name, func(t *testing.T) {
				t.Parallel()
				recipe.run(newLab(t, manual))
				completed.Add(1)
			})
		}
	})
	if int(completed.Load()) < len(recipes) {
		return // a recipe failed, or -run excluded it
	}
	t.Run("OtherSettings", func(t *testing.T) { checkSettings(newLab(t, manual), manual.unused("ini")) })
	for _, b := range append(manual.unused("sh"), manual.unused("crontab")...) {
		t.Errorf("%s: no recipe runs this block; add it to one, or put <!-- skip: REASON --> before it", b)
	}
}

// checkSettings validates ini blocks. A block that names no file in its first line may depend on the earlier
// blocks of its page.
func checkSettings(l *lab, blocks []block) {
	const check = "cat >warren.conf; LDAP_PASSWORD=secret warren server --check --config warren.conf"
	settingsByPage := map[string]string{ // seeded with settings that a page introduces only after its first block
		"docs/security/backends.md": "auth_ldap.servers.1 = ldap.example.com\n",
	}
	for _, b := range blocks {
		text := b.text
		if !iniPathPattern.MatchString(text) {
			settingsByPage[b.page] += text
			text = settingsByPage[b.page]
		}
		if _, err := l.machineByName(workstation).run(check, strings.NewReader(text)); err != nil {
			l.t.Errorf("%s: %v", b, err)
		}
	}
}
