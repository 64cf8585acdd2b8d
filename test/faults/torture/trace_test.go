package torture

import (
	"bufio"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// tracedCalls are the system calls that can change a directory. A call that the tracer cannot model fails the
// test.
const tracedCalls = "openat,write,pwrite64,writev,pwritev,pwritev2,copy_file_range,splice,sendfile,lseek,ftruncate,fallocate," +
	"fsync,fdatasync,renameat,renameat2,linkat,unlinkat,mkdirat"

// ignoredFiles hold no state that must be durable.
var ignoredFiles = []string{"LOCK", "ballast", "warren.log"}

// step is one operation on a node's data directory.
type step struct {
	at   time.Time
	text string // for failure messages
	// modifiesDisk is false for steps that only update file descriptor state.
	modifiesDisk bool
	apply        func(*disk)
}

// tracer parses the strace output of one process.
type tracer struct {
	process    string
	dir        string         // the node's data directory
	unfinished map[int]string // calls interrupted by other threads' output, by thread
	steps      []step
	err        error
}

// readTrace returns a process's operations on dir.
func readTrace(path, dir string) ([]step, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	t := &tracer{process: path, dir: dir, unfinished: map[int]string{}}
	lines := bufio.NewScanner(f)
	lines.Buffer(nil, 64<<20)
	for n := 1; lines.Scan(); n++ {
		t.parseLine(lines.Text())
		if t.err != nil {
			return nil, fmt.Errorf("%s:%d: %w: %.300s", path, n, t.err, lines.Text())
		}
	}
	return t.steps, lines.Err()
}

// parseLine parses "thread seconds call(arguments) = result", or its unfinished or resumed half.
func (t *tracer) parseLine(s string) {
	id, s, _ := strings.Cut(s, " ")
	clock, s, ok := strings.Cut(strings.TrimLeft(s, " "), " ")
	thread, err := strconv.Atoi(id)
	seconds, micros, _ := strings.Cut(clock, ".")
	sec, err1 := strconv.ParseInt(seconds, 10, 64)
	usec, err2 := strconv.ParseInt(micros, 10, 64)
	if !ok || err != nil || err1 != nil || err2 != nil {
		t.err = fmt.Errorf("malformed trace line")
		return
	}
	at := time.Unix(sec, usec*1000)
	if strings.HasPrefix(s, "+++") || strings.HasPrefix(s, "---") {
		return
	}
	if rest, isUnfinished := strings.CutSuffix(s, " <unfinished ...>"); isUnfinished {
		t.unfinished[thread] = rest
		if c, ok := t.parseCall(rest + ") = 0"); ok && strings.HasSuffix(c.name, "sync") {
			t.addStep(at, c, func(d *disk) { c.applySync(d, thread, true, false) })
		}
		return
	}
	if _, rest, isResumed := strings.Cut(s, " resumed>"); isResumed && strings.HasPrefix(s, "<... ") {
		s = t.unfinished[thread] + rest
		if c, ok := t.parseCall(s); ok && strings.HasSuffix(c.name, "sync") {
			t.addStep(at, c, func(d *disk) { c.applySync(d, thread, false, true) })
			return
		}
	}
	if c, ok := t.parseCall(s); ok {
		t.addCall(at, thread, c)
	}
}

func (t *tracer) addStep(at time.Time, c call, apply func(*disk)) {
	readOnly := c.name == "lseek" || c.name == "openat" && !strings.Contains(c.args[2], "O_CREAT")
	t.steps = append(t.steps, step{at, c.text, !readOnly, apply})
}

// call is a system call on one of the node's files.
type call struct {
	name   string
	args   []string
	result int64
	file   handle
	path   string // relative to the data directory; from the descriptor or the first path argument
	text   string
}

// parseCall parses a complete call. ok is false if the call failed or concerns an irrelevant file.
func (t *tracer) parseCall(s string) (c call, ok bool) {
	name, rest, _ := strings.Cut(s, "(")
	end := strings.LastIndex(rest, ") = ")
	if end < 0 {
		end = strings.LastIndex(rest, ")") // strace pads short calls
	}
	if end < 0 {
		t.err = fmt.Errorf("malformed system call")
		return c, false
	}
	result := strings.Fields(strings.TrimLeft(rest[end:], ") ="))
	c = call{name: name, args: splitArgs(rest[:end]), text: fmt.Sprintf("%.150s", s)}
	if len(result) == 0 || result[0] == "?" { // the process was killed during the call
		return c, false
	}
	number, _, _ := strings.Cut(result[0], "<")
	var err error
	if c.result, err = strconv.ParseInt(number, 0, 64); err != nil || c.result < 0 {
		return c, false
	}
	c.file, c.path = t.parseHandle(c.args[0])
	if len(c.args) > 1 && strings.HasPrefix(c.args[1], `"`) && strings.Contains(name, "at") {
		c.path = t.resolvePath(c.args[0], c.args[1])
	}
	inside := c.path == t.dir || strings.HasPrefix(c.path, t.dir+"/")
	c.path = strings.TrimPrefix(c.path, t.dir)
	return c, inside && !slices.Contains(ignoredFiles, strings.Trim(c.path, "/"))
}

// parseHandle parses "9</a/file>".
func (t *tracer) parseHandle(s string) (handle, string) {
	fd, path, _ := strings.Cut(s, "<")
	n, _ := strconv.Atoi(fd)
	return handle{t.process, n}, strings.TrimSuffix(strings.TrimSuffix(path, ">"), " (deleted)")
}

// resolvePath joins a directory descriptor and a path argument.
func (t *tracer) resolvePath(dir, name string) string {
	_, dirPath := t.parseHandle(dir)
	s := string(unquote(name))
	if filepath.IsAbs(s) {
		return s
	}
	return filepath.Join(dirPath, s)
}

// addCall appends the step that models c.
func (t *tracer) addCall(at time.Time, thread int, c call) {
	intArg := func(i int) int64 { n, _ := strconv.ParseInt(c.args[i], 0, 64); return n }
	var apply func(*disk)
	switch c.name {
	case "openat":
		c.file.fd = int(c.result)
		apply = c.applyOpen
	case "mkdirat":
		apply = func(d *disk) { dir, base := d.lookupParent(c.path); dir.children[base] = newDirInode() }
	case "write":
		data := unquote(c.args[1])[:c.result]
		apply = func(d *disk) { d.write(c.file, d.offsets[c.file], data); d.offsets[c.file] += int64(len(data)) }
	case "pwrite64":
		data, off := unquote(c.args[1])[:c.result], intArg(3)
		apply = func(d *disk) { d.write(c.file, off, data) }
	case "lseek":
		apply = func(d *disk) { d.offsets[c.file] = c.result }
	case "ftruncate":
		size := intArg(1)
		apply = func(d *disk) { d.addChange(c.file, change{size: size}) }
	case "fallocate":
		if c.args[1] != "0" {
			t.err = fmt.Errorf("unsupported fallocate mode")
			return
		}
		size := intArg(2) + intArg(3)
		apply = func(d *disk) { d.addChange(c.file, change{size: size, growOnly: true}) }
	case "fsync", "fdatasync":
		apply = func(d *disk) { c.applySync(d, thread, true, true) }
	case "unlinkat":
		apply = func(d *disk) { dir, base := d.lookupParent(c.path); delete(dir.children, base) }
	case "renameat", "renameat2", "linkat":
		to := strings.TrimPrefix(t.resolvePath(c.args[2], c.args[3]), t.dir)
		apply = func(d *disk) { d.renameOrLink(c.path, to, c.name == "linkat") }
	default:
		t.err = fmt.Errorf("unsupported system call %s", c.name)
		return
	}
	t.addStep(at, c, apply)
}

func (c call) applyOpen(d *disk) {
	dir, base := d.lookupParent(c.path)
	n := d.lookup(c.path)
	switch flags := c.args[2]; {
	case n == nil && !strings.Contains(flags, "O_CREAT"):
		n = &inode{}
	case n == nil:
		n = &inode{}
		dir.children[base] = n
	case strings.Contains(flags, "O_TRUNC"):
		n.changes = append(n.changes, change{size: 0})
	}
	d.openFiles[c.file], d.offsets[c.file] = n, 0
}

// applySync begins a sync, or ends it, or both.
func (c call) applySync(d *disk, thread int, begin, end bool) {
	if begin {
		d.beginSync(thread, d.openFiles[c.file])
	}
	if end {
		d.endSync(thread)
	}
}

func (d *disk) write(file handle, offset int64, data []byte) {
	if len(data) > 0 {
		d.addChange(file, change{offset: offset, data: data})
	}
}

func (d *disk) addChange(file handle, c change) {
	d.openFiles[file].changes = append(d.openFiles[file].changes, c)
}

func (d *disk) renameOrLink(from, to string, link bool) {
	oldDir, base := d.lookupParent(from)
	dir, name := d.lookupParent(to)
	n := oldDir.children[base]
	if !link {
		delete(oldDir.children, base)
	}
	dir.children[name] = n
}

// splitArgs splits an argument list at unquoted commas.
func splitArgs(s string) (args []string) {
	quoted, from := false, 0
	for i := 0; i < len(s); i++ {
		switch {
		case quoted && s[i] == '\\':
			i++
		case s[i] == '"':
			quoted = !quoted
		case !quoted && s[i] == ',':
			args = append(args, strings.TrimSpace(s[from:i]))
			from = i + 1
		}
	}
	return append(args, strings.TrimSpace(s[from:]))
}

// unquote decodes a C string literal printed by strace.
func unquote(s string) []byte {
	s = s[1 : len(s)-1]
	out := make([]byte, 0, len(s))
	for i := 0; i < len(s); i++ {
		if s[i] != '\\' {
			out = append(out, s[i])
			continue
		}
		i++
		if at := strings.IndexByte(`nrtvfab`, s[i]); at >= 0 {
			out = append(out, "\n\r\t\v\f\a\b"[at])
			continue
		}
		end := i
		for end < len(s) && end < i+3 && s[end] >= '0' && s[end] <= '7' {
			end++
		}
		if end == i { // a quote or a backslash
			out = append(out, s[i])
			continue
		}
		n, _ := strconv.ParseUint(s[i:end], 8, 8)
		out = append(out, byte(n))
		i = end - 1
	}
	return out
}
