package main

import (
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// packageFiles has the patterns of the files that the image takes from each Debian package, besides the
// copyright file. No version is pinned, so a build has the suite's security updates.
var packageFiles = map[string][]string{
	"base-files":      {"etc/debian_version", "etc/os-release", "usr/lib/os-release", licenseDir + "GPL*", licenseDir + "LGPL*", licenseDir + "GFDL-1.3", licenseDir + "MPL-2.0", licenseDir + "Apache-2.0"},
	"bash":            {"usr/bin/bash"},
	"busybox":         {"usr/bin/busybox"},
	"ca-certificates": {caDir + "*.crt"},
	"libbsd0":         {"usr/lib/*/libbsd.so.*"},
	"libc6":           {"usr/lib*/ld-linux-*", "usr/lib/*/ld-linux-*", "usr/lib/*/libc.so.6", "usr/lib/*/libresolv.so.2"},
	"libmd0":          {"usr/lib/*/libmd.so.*"},
	"libtinfo6":       {"usr/lib/*/libtinfo.so.*"},
	"netcat-openbsd":  {"usr/bin/nc.openbsd"}, // the nc of Debian's BusyBox has no -z
}

// licenseDir has the texts to which the copyright files refer.
const licenseDir = "usr/share/common-licenses/"

// caDir has one file for each CA certificate. The minimal image contains them only as one bundle.
const caDir = "usr/share/ca-certificates/mozilla/"

// debianFiles returns the files that the minimal image takes from Debian's packages. prepareApt has set up dir.
func debianFiles(dir string) (all []file, err error) {
	if err := aptGet(dir, slices.AppendSeq([]string{"download"}, maps.Keys(packageFiles))...); err != nil {
		return nil, err
	}
	for name, patterns := range packageFiles {
		found, _ := filepath.Glob(filepath.Join(dir, name+"_*.deb")) // the pattern is well-formed
		if len(found) != 1 {
			return nil, fmt.Errorf("apt-get downloaded %d files for %s", len(found), name)
		}
		files, err := extractFiles(found[0], append(patterns, "usr/share/doc/"+name+"/copyright"))
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		control, err := runCommand(dir, "dpkg-deb", "--field", found[0])
		if err != nil {
			return nil, err
		}
		// Vulnerability scanners read status.d. It also names the version of each package's source.
		all = append(append(all, files...), file{path: "var/lib/dpkg/status.d/" + name, mode: 0o644, content: string(control)})
	}
	bundle := certificateBundle(all)
	return append(slices.DeleteFunc(all, isCertificate), bundle), nil
}

// extractFiles returns the files and links of a package that match the patterns. A pattern without a
// match is an error: the package has changed, and the image would be incomplete.
func extractFiles(deb string, patterns []string) (files []file, err error) {
	all, err := readPackage(deb, "--fsys-tarfile")
	if err != nil {
		return nil, err
	}
	unmatched := slices.Clone(patterns)
	for _, f := range all {
		matches := func(pattern string) bool { ok, _ := path.Match(pattern, f.path); return ok }
		if f.isDir() || f.isHardLink || !slices.ContainsFunc(patterns, matches) {
			continue
		}
		unmatched = slices.DeleteFunc(unmatched, matches)
		files = append(files, file{path: f.path, mode: f.mode & 0o777, content: f.content, link: f.link})
	}
	if len(unmatched) > 0 {
		return nil, fmt.Errorf("no file matches %q", unmatched)
	}
	return files, nil
}

func isCertificate(f file) bool { return strings.HasPrefix(f.path, caDir) && !f.isDir() }

// certificateBundle returns the file that update-ca-certificates would write.
func certificateBundle(files []file) file {
	var all strings.Builder
	for _, f := range slices.SortedFunc(slices.Values(files), byPath) {
		if isCertificate(f) {
			all.WriteString(strings.TrimSpace(f.content) + "\n")
		}
	}
	return textFile("etc/ssl/certs/ca-certificates.crt", all.String())
}
