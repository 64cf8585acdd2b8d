package main

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// systemPackages are installed in the Debian image, with their dependencies. Besides Debian's essential packages,
// they are what scripts find in RabbitMQ's image or in the minimal one.
const systemPackages = "?essential apt mawk adduser ca-certificates gosu net-tools netcat-openbsd procps tzdata wget"

// debianVariant derives the Debian image from the minimal one. prepareApt has set up dir.
func debianVariant(minimal variant, dir, version string) (variant, error) {
	base, err := systemFiles(dir)
	if err != nil {
		return variant{}, err
	}
	top := slices.Concat(minimal.top, []file{
		textFile("usr/share/warren/take-over", ""), // see cmd/warren/container
		// Dockerfiles download RabbitMQ's tool to this path. Through a link, that would overwrite the binary.
		{path: "usr/local/bin/rabbitmqadmin", mode: 0o755, content: "#!/bin/sh\nexec /opt/rabbitmq/sbin/rabbitmqadmin \"$@\"\n"},
		// They also download plugins, whose features may be built in.
		{path: "opt/rabbitmq/plugins/", mode: 0o755, owner: nodeUID, group: nodeUID},
		{path: "plugins", link: "opt/rabbitmq/plugins"},
	})
	config := minimal.config
	config.User, config.WorkingDir = "", "/"
	config.Env = slices.DeleteFunc(slices.Clone(config.Env), func(v string) bool { return strings.HasPrefix(v, "HOME=") })
	config.Env = append(config.Env, "HOME=/var/lib/rabbitmq", "RABBITMQ_DATA_DIR=/var/lib/rabbitmq", "RABBITMQ_HOME=/opt/rabbitmq", "LANG=C.UTF-8")
	return variant{base: base, top: top, config: config, tags: []string{version + "-debian"}}, nil
}

// systemFiles returns a Debian system in which systemPackages are installed. It runs none of their programs, so
// it works for any architecture and as any user.
func systemFiles(dir string) ([]file, error) {
	if err := aptGet(dir, strings.Fields("install --yes --download-only --no-install-recommends "+systemPackages)...); err != nil {
		return nil, err
	}
	debs, err := filepath.Glob(dir + "/archives/*.deb")
	if err != nil {
		return nil, err
	}
	installed, err := installPackages(debs)
	if err != nil {
		return nil, err
	}
	configured, err := configurePackages(installed)
	return slices.Concat(installed, configured, containerSettings()), err
}

// containerSettings returns the files that an installer would write. They name Debian's own mirrors, whichever
// the build has used.
func containerSettings() []file {
	const source = "Types: deb\nURIs: http://deb.debian.org/%s\nSuites: %s\nComponents: main\nSigned-By: /usr/share/keyrings/debian-archive-keyring.gpg\n"
	return []file{
		textFile("etc/apt/sources.list.d/debian.sources",
			fmt.Sprintf(source+"\n"+source, "debian", suite+" "+suite+"-updates", "debian-security", suite+"-security")),
		textFile("etc/apt/apt.conf.d/50small-layers", `Acquire::Languages "none";
Acquire::GzipIndexes "true";
APT::Keep-Downloaded-Packages "false";
Dir::Cache { pkgcache ""; srcpkgcache ""; };
`),
		{path: "usr/sbin/policy-rc.d", mode: 0o755, content: "#!/bin/sh\n# Installing a package starts no service.\nexit 101\n"},
		textFile("etc/hosts", "127.0.0.1 localhost\n::1 localhost\n"),
	}
}
