package overlay

import (
	_ "embed"
	"fmt"
	"go/version"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// goVersion is the release whose runtime was read for these edits. They may also apply to another one, but that
// could have new sources of chance.
const goVersion = "go1.27"

var (
	//go:embed testdata/scheduler.go.txt
	schedulerSource string
	//go:embed testdata/memory.go.txt
	memorySource string
	//go:embed testdata/clock.go.txt
	clockSource string
)

// hashDeclaration makes the hash function of memorySource available in another package.
const hashDeclaration = `
import ("internal/abi"; "unsafe")

//go:linkname simHashKey
func simHashKey(t *abi.MapType, key unsafe.Pointer, seed uintptr) uintptr
`

const hostFileSource = `package os

import ("internal/stringslite"; "runtime")

func isHiddenHostFile(name string) bool {
	return runtime.Simulated() && (stringslite.HasPrefix(name, "/proc/") || stringslite.HasPrefix(name, "/sys/"))
}
`

// schedulingEdits connect Go's scheduler to schedulerSource.
func schedulingEdits() []edit {
	const proc = "runtime/proc.go"
	return []edit{
		after("runtime/runtime2.go", "bubble  *synctestBubble", "simRandom simRandom; simProcess *SimProcess"),
		after(proc, "newg.parentGoid = callergp.goid", "newg.simRandom, newg.simProcess = 0, callergp.simProcess"),
		atStart(proc, "runqput", "if simEnqueue(gp) { return }"),
		// This precedes decActive, which can wake the same goroutine again.
		before(proc, "if bubble != nil {\n\t\tbubble.decActive()\n\t}\n\n\tschedule()", "simParked(gp)"),
		before(proc, "if preempted && sched.gcwaiting.Load() {", "if !preempted && simYield(gp) { schedule() }"),
		// A goroutine that clears a large allocation is preempted by a yield, which must not pass the turn on.
		atStart(proc, "goschedguarded_m", "if canPreemptM(gp.m) { gopreempt_m(gp) }"),
		after(proc, "\tgdestroy(gp)", "if gp == sim.turn.ptr() { simPassTurn() }"),
		after("runtime/coro.go", "setMNoWB(&gnext.m, mp)", "if sim.active && gnext.bubble != nil { sim.turn.set(gnext) }"),
		after("runtime/time.go", "type timer struct {", "simProcess *SimProcess"),
		after("runtime/time.go", "t := new(timeTimer)", "t.simProcess = getg().simProcess"),
		after("runtime/time.go", "gp.bubble = bubble", "gp.simProcess = t.simProcess"),
		// A mutex changes its order after a millisecond of waiting.
		atStart("runtime/sema.go", "internal_sync_nanotime", "if Simulated() { return getg().bubble.now }"),
	}
}

// clockEdits connect package time and the timers to clockSource.
func clockEdits() []edit {
	const timers = "runtime/time.go"
	return []edit{
		replace(timers, "return sec, nsec, 0", "return sec, nsec, simMonotonic()"),
		before("time/time.go", "mono -= startNano", "if runtimeIsBubbled() { mono += startNano }"), // it differs between runs
		after(timers, "type timer struct {", "simLag int64;"),
		after(timers, "gp.sleepWhen = when", "t.simProcess = gp.simProcess"),
		after(timers, "oldPeriod := t.period", "simTimerSet(t)"),
		before(timers, "ts := t.ts\n\tt.when = next", "if later := simPostpone(t, now); later != 0 { next, f = later, simSkipTimer }"),
	}
}

// randomEdits replace the random numbers that a program can observe.
func randomEdits() []edit {
	return []edit{
		before("runtime/rand.go", "globalRand.state.Init(*seed)", "clear(seed[:])"),
		atStart("runtime/rand.go", "rand", "return simRand()"),
		replace("runtime/select.go", "cheaprandn(", "randn("),
		replace("runtime/time.go", "cheaprand()", "rand32()"),
	}
}

// memoryEdits hide addresses and collections.
func memoryEdits() []edit {
	edits := []edit{
		replace("runtime/mheap.go", "new(weakHandleBox)", "new(simHandle)"),
		atStart("runtime/mheap.go", "internal_weak_runtime_registerWeakPointer", "if Simulated() { simWeakTargets = append(simWeakTargets, p) }"),
		replace("runtime/mgc.go", "if poolcleanup != nil {", "if false {"),
		// A select visits its channels, and starts their timers, in the order of these keys.
		after("runtime/chan.go", "\tlock mutex", "simNumber uintptr"),
		after("runtime/chan.go", "c.dataqsiz = uint(size)", "c.simNumber = simChannels.Add(1)"),
		after("runtime/select.go", "sortkey() uintptr {", "return c.simNumber"),
		// It yields until the sweep has ended.
		atStart("runtime/mgc.go", "GC", "if Simulated() { return }"),
		replace("internal/sync/hashtriemap.go", "mapType.Hasher", "func(key unsafe.Pointer, seed uintptr) uintptr { return simHashKey(mapType, key, seed) }"),
	}
	for _, name := range []string{"map", "table", "runtime"} {
		edits = append(edits, replaceAll("internal/runtime/maps/"+name+".go", "typ.Hasher(", "simHashKey(typ, "))
	}

	// Keys of 32 and 64 bits, which include pointers, are hashed in place, without the type's Hasher.
	for _, name := range []string{"runtime_fast32", "runtime_fast64"} {
		edits = append(edits, edit{
			file:     "internal/runtime/maps/" + name + ".go",
			pattern:  `hash = memHash\d+(AES|Fallback)\(.*`,
			template: "k := key; hash = simHashKey(typ, abi.NoEscape(unsafe.Pointer(&k)), m.seed)",
			repeated: true,
		})
	}
	return edits
}

// hostEdits hide the machine and the real process, which all simulated nodes share.
func (t toolchain) hostEdits() []edit {
	const hideFile = "if isHiddenHostFile(name) { return nil, ErrNotExist }"
	calls := "syscall/zsyscall_" + t.GOOS + "_" + t.GOARCH + ".go"
	limits := calls
	if t.GOOS == "linux" {
		limits = "syscall/syscall_linux.go"
	}
	return []edit{
		atStart("runtime/debug.go", "NumCPU", "if Simulated() { return 1 }"),
		atStart("runtime/debug.go", "NumGoroutine", "if Simulated() { return getg().bubble.total }"),
		after("runtime/metrics.go", "data.compute(&agg, &sample.value)", "if Simulated() { simClearMetric(&sample.value) }"),
		atStart("runtime/mprof.go", "ThreadCreateProfile", "if Simulated() { return 0, true }"),
		atStart("runtime/debug/garbage.go", "ReadGCStats", "if runtime.Simulated() { return }"),
		atStart("os/file_unix.go", "openFileNolog", hideFile),
		atStart("os/file_unix.go", "openDirNolog", hideFile),
		atStart("os/stat_unix.go", "statNolog", hideFile),
		after("os/sys.go", "package os", `import "runtime"`),
		atStart("os/sys.go", "Hostname", `if runtime.Simulated() { return "simulator", nil }`),
		after(calls, "package syscall", `import "runtime"`),
		atStart(calls, "Getpid", "if runtime.Simulated() { return 1 << 30 }"), // no real process has this number
		atStart(calls, "Getrusage", "if runtime.Simulated() { return ENOSYS }"),
		atStart(limits, "Getrlimit", "if runtime.Simulated() { return ENOSYS }"),
	}
}

// editRuntime returns the changed and the added files of the standard library, by their absolute paths.
func (t toolchain) editRuntime() (map[string]string, error) {
	release, _, _ := strings.Cut(t.GOVERSION, " ") // experiments may follow
	if version.Lang(release) != goVersion || !slices.Contains([]string{"linux", "darwin"}, t.GOOS) {
		return nil, fmt.Errorf("%w: it needs %s on Linux or macOS", errUnfit, goVersion)
	}
	locate := func(file string) string { return filepath.Join(t.GOROOT, "src", file) }
	sources := map[string]string{
		locate("runtime/sim_scheduler.go"):     schedulerSource,
		locate("runtime/sim_clock.go"):         clockSource,
		locate("runtime/sim_memory.go"):        memorySource,
		locate("internal/runtime/maps/sim.go"): "package maps" + hashDeclaration,
		locate("internal/sync/sim.go"):         "package sync" + hashDeclaration,
		locate("os/sim.go"):                    hostFileSource,
	}
	for _, e := range slices.Concat(schedulingEdits(), clockEdits(), randomEdits(), memoryEdits(), t.hostEdits()) {
		path := locate(e.file)
		if sources[path] == "" {
			original, err := os.ReadFile(path)
			if err != nil {
				return nil, err
			}
			sources[path] = string(original)
		}
		edited, err := e.apply(sources[path])
		if err != nil {
			return nil, fmt.Errorf("%w: %w", errUnfit, err)
		}
		sources[path] = edited
	}
	return sources, nil
}
