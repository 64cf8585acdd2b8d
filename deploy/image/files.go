package main

import (
	"archive/tar"
	"bytes"
	_ "embed"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"time"
)

//go:embed docker-entrypoint.sh
var entrypoint string

//go:embed wget.sh
var wget string

// file is an entry of a layer: a directory if its path ends in a slash, and a link if it has a target.
type file struct {
	path, content, link string
	mode                int64
	owner, group        int
	isHardLink          bool
	capabilities        string // the value of the attribute security.capability
}

func textFile(path, content string) file { return file{path: path, mode: 0o644, content: content} }

func (f file) isDir() bool { return strings.HasSuffix(f.path, "/") }

// capChown is cap_chown=ep as Linux's vfs_cap_data of revision 2, which names no user namespace. It has
// five little-endian words: the revision with the flag "effective", the permitted set, and three empty sets.
const capChown = "\x01\x00\x00\x02" + "\x01\x00\x00\x00" + "\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00"

func byPath(a, b file) int { return strings.Compare(a.path, b.path) }

// applets are the commands that BusyBox provides.
const applets = `[ arch ash awk base64 basename cat chgrp chmod chown clear cmp cp cut date dd df diff dirname dos2unix du echo
	egrep env expr false fgrep find free getopt grep groups gunzip gzip head hexdump hostname id install ip kill killall less ln ls
	md5sum mkdir mkfifo mktemp more mv netstat nproc nslookup od paste pidof ping printf ps pwd readlink realpath rm rmdir sed seq setsid
	sha1sum sha256sum sha512sum sleep sort ssl_client stat stty su sync tac tail tar tee telnet test timeout top touch tr true truncate tty
	uname uniq unzip uptime vi watch wc which whoami xargs xxd yes zcat`

// linkNames are the names under which the binary acts as another command. See commandFor in cmd/warren.
const linkNames = "rabbitmq-server rabbitmqctl rabbitmq-diagnostics rabbitmq-queues rabbitmq-streams rabbitmq-upgrade rabbitmq-plugins rabbitmqadmin curl"

// baseFiles returns the files that the minimal image needs in addition to Debian's.
func baseFiles() []file {
	files := []file{
		{path: "bin", link: "usr/bin"}, {path: "sbin", link: "usr/sbin"}, {path: "lib", link: "usr/lib"}, {path: "lib64", link: "usr/lib64"},
		{path: "usr/sbin/", mode: 0o755}, {path: "usr/lib64/", mode: 0o755}, {path: "dev/", mode: 0o755}, {path: "proc/", mode: 0o755},
		{path: "run/", mode: 0o755}, {path: "var/run", link: "../run"}, {path: "root/", mode: 0o700}, {path: "tmp/", mode: 0o1777},
		// Scripts are written for the sh of Ubuntu or of Alpine, and bash runs both kinds.
		{path: "usr/bin/sh", link: "bash"}, {path: "usr/bin/nc", link: "nc.openbsd"},
		{path: "usr/bin/wget", mode: 0o755, content: wget},
		{path: "etc/passwd", mode: 0o644, content: "root:x:0:0:root:/root:/bin/sh\n" +
			"warren:x:999:999:warren:/var/lib/warren:/bin/sh\nrabbitmq:x:999:999:warren:/var/lib/rabbitmq:/bin/sh\n"},
		{path: "etc/group", mode: 0o644, content: "root:x:0:\nwarren:x:999:\nrabbitmq:x:999:\n"},
		{path: "etc/nsswitch.conf", mode: 0o644, content: "passwd: files\ngroup: files\nhosts: files dns\n"},
		{path: "etc/hosts", mode: 0o644, content: "127.0.0.1 localhost\n::1 localhost\n"},
	}
	for name := range strings.FieldsSeq(applets) {
		files = append(files, file{path: "usr/bin/" + name, link: "busybox"})
	}
	return files
}

// warrenFiles returns Warren's programs and the paths that RabbitMQ's image has.
func warrenFiles(program, ownVolume, notices []byte, version string) []file {
	files := []file{
		{path: "usr/bin/warren", mode: 0o755, content: string(program)},
		{path: "usr/libexec/warren/own-volume", mode: 0o755, content: string(ownVolume), capabilities: capChown},
		textFile("usr/share/licenses/warren/THIRD-PARTY-NOTICES.txt", string(notices)),
		{path: "usr/share/warren/image", mode: 0o644, content: version + "\n"}, // lets the binary detect the image
		{path: "usr/local/bin/docker-entrypoint.sh", mode: 0o755, content: entrypoint},
		{path: "usr/local/bin/rabbitmqadmin", link: "../../bin/warren"},
		{path: "etc/rabbitmq/conf.d/10-defaults.conf", mode: 0o644, owner: nodeUID, group: nodeUID,
			content: "# As in RabbitMQ's image: clients outside the container do not connect over loopback.\nloopback_users.guest = false\n"},
	}
	// As in RabbitMQ's image, a container may run as any user. Docker gives a new volume the owner
	// and mode of its mount point in the image, and makes it root's if the image lacks that directory.
	for dir := range strings.FieldsSeq(`etc/rabbitmq/ etc/rabbitmq/conf.d/ var/log/rabbitmq/ var/lib/warren/ var/lib/rabbitmq/ var/lib/rabbitmq/mnesia/
		bitnami/ bitnami/rabbitmq/ bitnami/rabbitmq/mnesia/ opt/bitnami/rabbitmq/.rabbitmq/mnesia/`) {
		files = append(files, file{path: dir, mode: 0o1777, owner: nodeUID, group: nodeUID})
	}
	for name := range strings.FieldsSeq(linkNames) {
		files = append(files, file{path: "usr/bin/" + name, link: "warren"}, file{path: "opt/rabbitmq/sbin/" + name, link: "../../../usr/bin/warren"})
	}
	return files
}

// layerEntries returns the files and their parent directories, sorted by path. Hard links come last, after their
// targets. A file replaces an earlier one with the same path.
func layerEntries(files []file) []file {
	entries := map[string]file{}
	for _, f := range files {
		for dir := path.Dir(f.path); dir != "."; dir = path.Dir(dir) {
			entries[dir] = file{path: dir + "/", mode: 0o755}
		}
	}
	for _, f := range files {
		entries[path.Clean(f.path)] = f
	}
	var others, hardLinks []file
	for _, f := range slices.SortedFunc(maps.Values(entries), byPath) {
		if f.isHardLink {
			hardLinks = append(hardLinks, f)
		} else {
			others = append(others, f)
		}
	}
	return append(others, hardLinks...)
}

// buildLayerTar returns a tar archive of the files.
func buildLayerTar(files []file, modTime time.Time) ([]byte, error) {
	var b bytes.Buffer
	w := tar.NewWriter(&b)
	for _, f := range layerEntries(files) {
		h := &tar.Header{Name: f.path, Mode: f.mode, Uid: f.owner, Gid: f.group, Size: int64(len(f.content)), ModTime: modTime, Typeflag: tar.TypeReg}
		switch {
		case f.isHardLink:
			h.Typeflag, h.Linkname = tar.TypeLink, f.link
		case f.link != "":
			h.Typeflag, h.Linkname, h.Mode = tar.TypeSymlink, f.link, 0o777
		case f.isDir():
			h.Typeflag = tar.TypeDir
		}
		if f.capabilities != "" { // Docker and containerd set the raw value of such a record
			h.PAXRecords = map[string]string{"SCHILY.xattr.security.capability": f.capabilities}
		}
		if err := w.WriteHeader(h); err != nil {
			return nil, err
		}
		if _, err := io.WriteString(w, f.content); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return b.Bytes(), err
}
