package main

import (
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"
)

// This file writes what the packages' installation scripts would. test/install/image runs the real scripts in the
// image, and fails if they find something else to do.

// Debian's fixed group IDs.
const (
	mailGID   = 8
	shadowGID = 42
)

// templateReader returns the content of a packaged file below /usr/share.
type templateReader func(name string) string

// configurePackages returns the files that the scripts of the installed packages create.
func configurePackages(installed []file) ([]file, error) {
	var err error
	read := func(name string) string {
		content := contentOf(installed, "usr/share/"+name)
		if content == "" {
			err = errors.Join(err, fmt.Errorf("no package has /usr/share/%s", name))
		}
		return content
	}
	files := slices.Concat(standardFiles(read), accountFiles(read), pamFiles(read), alternativeFiles(), certificateFiles(installed))
	return files, err
}

func standardFiles(read templateReader) []file {
	files := []file{
		textFile("etc/profile", read("base-files/profile")),
		textFile("etc/motd", read("base-files/motd")),
		textFile("root/.profile", read("base-files/dot.profile")),
		textFile("root/.bashrc", read("base-files/dot.bashrc")),
		textFile("etc/nsswitch.conf", read("libc-bin/nsswitch.conf")),
		textFile("etc/shells", read("debianutils/shells")+"/usr/bin/sh\n/bin/bash\n/usr/bin/bash\n/bin/rbash\n/usr/bin/rbash\n/usr/bin/dash\n"),
		textFile("etc/environment", ""),
		{path: "etc/localtime", link: "/usr/share/zoneinfo/Etc/UTC"},
		{path: "etc/dpkg/origins/default", link: "debian"},
		{path: "usr/local/man", link: "share/man"},
		{path: "run/lock/", mode: 0o1777},
		{path: "var/run", link: "/run"},
		{path: "var/lock", link: "/run/lock"},
		{path: "var/mail/", mode: 0o2775, group: mailGID},
		{path: "var/spool/mail", link: "../mail"},
	}
	for dir := range strings.FieldsSeq("etc/opt media mnt opt srv var/opt") {
		files = append(files, file{path: dir + "/", mode: 0o755})
	}
	for dir := range strings.FieldsSeq("bin etc games include lib libexec sbin share/ca-certificates share/man src") {
		files = append(files, file{path: "usr/local/" + dir + "/", mode: 0o755})
	}
	return files
}

// accountFiles returns Debian's users and groups, and the node's under both names. None has a password.
func accountFiles(read templateReader) []file {
	users := read("base-passwd/passwd.master") + "rabbitmq:*:999:999::/var/lib/rabbitmq:/bin/sh\nwarren:*:999:999::/var/lib/warren:/bin/sh\n"
	groups := read("base-passwd/group.master") + "rabbitmq:*:999:\nwarren:*:999:\n"
	afterName := regexp.MustCompile(`:.*`)
	return []file{
		textFile("etc/passwd", strings.ReplaceAll(users, ":*:", ":x:")),
		textFile("etc/group", strings.ReplaceAll(groups, ":*:", ":x:")),
		textFile("etc/subuid", ""),
		textFile("etc/subgid", ""),
		{path: "etc/shadow", mode: 0o640, group: shadowGID, content: afterName.ReplaceAllString(users, ":*::0:99999:7:::")},
		{path: "etc/gshadow", mode: 0o640, group: shadowGID, content: afterName.ReplaceAllString(groups, ":*::")},
		{path: "etc/security/opasswd", mode: 0o600},
	}
}

// pamFiles returns what pam-auth-update writes for the profile "unix". su needs them.
func pamFiles(read templateReader) []file {
	const permit, session = "[default=1]\t\t\tpam_permit.so", "required\tpam_unix.so"
	files := []file{textFile("var/lib/pam/seen", "unix\nmkhomedir\n")}
	for _, stack := range []struct{ name, primary, additional string }{
		{name: "account", primary: "[success=end new_authtok_reqd=done default=ignore]\tpam_unix.so"},
		{name: "auth", primary: "[success=end default=ignore]\tpam_unix.so nullok"},
		{name: "password", primary: "[success=end default=ignore]\tpam_unix.so obscure yescrypt"},
		{name: "session", primary: permit, additional: session},
		{name: "session-noninteractive", primary: permit, additional: session},
	} {
		kind, _, _ := strings.Cut(stack.name, "-")
		primary := kind + "\t" + strings.Replace(stack.primary, "=end", "=1", 1) + "\n"
		additional, state := "", "Module: unix\n"+stack.primary+"\n"
		if stack.additional != "" {
			additional = kind + "\t" + stack.additional + "\n"
			state = "Module: null\n" + stack.primary + "\nModule: unix\n" + stack.additional + "\n"
		}
		text := regexp.MustCompile(`\$\w+_primary\n`).ReplaceAllString(read("pam/common-"+stack.name), primary)
		text = regexp.MustCompile(`\$\w+_additional\n`).ReplaceAllString(text, additional)
		files = append(files, textFile("etc/pam.d/common-"+stack.name, text), textFile("var/lib/pam/"+stack.name, state))
	}
	return files
}

// alternativeFiles returns the links and records of update-alternatives.
func alternativeFiles() (files []file) {
	for _, a := range []struct {
		target, priority string
		links            []string // the first one names the group
	}{
		{"/usr/bin/mawk", "5", []string{"/usr/bin/awk", "/usr/bin/nawk"}},
		{"/bin/nc.openbsd", "50", []string{"/bin/nc", "/bin/netcat"}},
		{"/bin/more", "50", []string{"/usr/bin/pager"}},
		{"/usr/sbin/rmt-tar", "50", []string{"/usr/sbin/rmt"}},
		{"/usr/bin/which.debianutils", "0", []string{"/usr/bin/which"}},
	} {
		for _, link := range a.links {
			choice := "etc/alternatives/" + path.Base(link)
			files = append(files, file{path: choice, link: a.target}, file{path: "usr" + strings.TrimPrefix(link, "/usr"), link: "/" + choice})
		}
		links, targets := "auto\n"+a.links[0]+"\n", a.target+"\n"+a.priority+"\n"
		for _, link := range a.links[1:] {
			links += path.Base(link) + "\n" + link + "\n"
			targets += a.target + "\n"
		}
		files = append(files, textFile(dpkgDir+"alternatives/"+path.Base(a.links[0]), links+"\n"+targets+"\n"))
	}
	return files
}

// certificateFiles returns the bundle of trusted certificates, and the list from which update-ca-certificates renews it.
func certificateFiles(installed []file) []file {
	var list strings.Builder
	for _, f := range installed {
		if isCertificate(f) {
			list.WriteString("mozilla/" + path.Base(f.path) + "\n")
		}
	}
	return []file{certificateBundle(installed), textFile("etc/ca-certificates.conf", list.String())}
}
