package main

import (
	"archive/tar"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

const suite = "trixie"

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

// caDir has one file for each CA certificate. The image contains them as one bundle.
const caDir = "usr/share/ca-certificates/mozilla/"

// debianFiles returns the files that the image takes from Debian's packages for an architecture.
func debianFiles(arch string) (all []file, err error) {
	dir, err := os.MkdirTemp("", "warren-image-")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)
	if err := downloadPackages(dir, arch); err != nil {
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
	return bundleCertificates(all), nil
}

// downloadPackages fetches the packages into dir. apt-get verifies the signature of each index and the
// checksum of each package. It uses the machine's proxy settings, but none of its lists or hooks.
func downloadPackages(dir, arch string) error {
	keyring := cmp.Or(os.Getenv("DEBIAN_KEYRING"), "/usr/share/keyrings/debian-archive-keyring.gpg")
	if _, err := os.Stat(keyring); err != nil {
		return fmt.Errorf("%w: install debian-archive-keyring, or set DEBIAN_KEYRING", err)
	}
	sources := fmt.Sprintf("deb [signed-by=%s] %s %s main\ndeb [signed-by=%[1]s] %[4]s %[3]s-security main\n", keyring,
		cmp.Or(os.Getenv("DEBIAN_MIRROR"), "http://deb.debian.org/debian"), suite,
		cmp.Or(os.Getenv("DEBIAN_SECURITY_MIRROR"), "http://deb.debian.org/debian-security"))
	settings := strings.NewReplacer("DIR", dir, "ARCH", arch).Replace(`
#clear APT::Update;
#clear APT::Architectures;
#clear Acquire::IndexTargets::deb::DEP-11;
APT { Architecture "ARCH"; Architectures { "ARCH"; }; Update::Error-Mode "any"; Get::AllowUnauthenticated "false"; };
Acquire { Languages "none"; Retries "3"; AllowInsecureRepositories "false"; };
Dir { Cache "DIR"; State "DIR"; State::lists "DIR/lists"; State::status "DIR/status"; };
Dir::Etc { SourceList "DIR/sources.list"; SourceParts "DIR/none"; Preferences "DIR/status"; PreferencesParts "DIR/none"; };
`)
	err := errors.Join(os.MkdirAll(dir+"/lists/partial", 0o755), os.Mkdir(dir+"/none", 0o755), os.WriteFile(dir+"/status", nil, 0o644),
		os.WriteFile(dir+"/sources.list", []byte(sources), 0o644), os.WriteFile(dir+"/apt.conf", []byte(settings), 0o644))
	if err != nil {
		return err
	}
	if _, err := runCommand(dir, "apt-get", "--config-file", "apt.conf", "update"); err != nil {
		return err
	}
	args := []string{"--config-file", "apt.conf", "download"}
	for name := range packageFiles {
		args = append(args, name)
	}
	_, err = runCommand(dir, "apt-get", args...)
	return err
}

func runCommand(dir, program string, args ...string) ([]byte, error) {
	var stderr bytes.Buffer
	c := exec.Command(program, args...)
	c.Dir, c.Stderr = dir, &stderr
	out, err := c.Output()
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w\n%s", program, strings.Join(args, " "), err, &stderr)
	}
	return out, nil
}

// extractFiles returns the files and links of a package that match the patterns. A pattern without a
// match is an error: the package has changed, and the image would be incomplete.
func extractFiles(deb string, patterns []string) (files []file, err error) {
	archive, err := runCommand("", "dpkg-deb", "--fsys-tarfile", deb)
	if err != nil {
		return nil, err
	}
	unmatched := slices.Clone(patterns)
	for r := tar.NewReader(bytes.NewReader(archive)); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, err
		}
		name := path.Clean(h.Name)
		matches := func(pattern string) bool { ok, _ := path.Match(pattern, name); return ok }
		if h.Typeflag != tar.TypeReg && h.Typeflag != tar.TypeSymlink || !slices.ContainsFunc(patterns, matches) {
			continue
		}
		content, err := io.ReadAll(r)
		if err != nil {
			return nil, err
		}
		unmatched = slices.DeleteFunc(unmatched, matches)
		files = append(files, file{path: name, mode: h.Mode & 0o777, content: string(content), link: h.Linkname})
	}
	if len(unmatched) > 0 {
		return nil, fmt.Errorf("no file matches %q", unmatched)
	}
	return files, nil
}

// bundleCertificates replaces the individual certificates with the file that update-ca-certificates would write.
func bundleCertificates(files []file) (rest []file) {
	slices.SortFunc(files, byPath)
	var all strings.Builder
	for _, f := range files {
		if strings.HasPrefix(f.path, caDir) {
			all.WriteString(strings.TrimSpace(f.content) + "\n")
		} else {
			rest = append(rest, f)
		}
	}
	return append(rest, file{path: "etc/ssl/certs/ca-certificates.crt", mode: 0o644, content: all.String()})
}
