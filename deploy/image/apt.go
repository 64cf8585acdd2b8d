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
	"strings"
)

const suite = "trixie"

// prepareApt fetches Debian's indexes into dir. apt-get verifies the signature of each index and the
// checksum of each package. It uses the machine's proxy settings, but none of its lists or hooks.
func prepareApt(dir, arch string) error {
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
Dir { Cache "DIR"; Cache::archives "DIR/archives"; State "DIR"; State::lists "DIR/lists"; State::status "DIR/status"; };
Dir::Etc { SourceList "DIR/sources.list"; SourceParts "DIR/none"; Preferences "DIR/status"; PreferencesParts "DIR/none"; };
`)
	err := errors.Join(os.MkdirAll(dir+"/lists/partial", 0o755), os.MkdirAll(dir+"/archives/partial", 0o755),
		os.Mkdir(dir+"/none", 0o755), os.WriteFile(dir+"/status", nil, 0o644),
		os.WriteFile(dir+"/sources.list", []byte(sources), 0o644), os.WriteFile(dir+"/apt.conf", []byte(settings), 0o644))
	if err != nil {
		return err
	}
	return aptGet(dir, "update")
}

// aptGet runs apt-get with the settings that prepareApt has written to dir.
func aptGet(dir string, args ...string) error {
	_, err := runCommand(dir, "apt-get", append([]string{"--config-file", "apt.conf"}, args...)...)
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

// readPackage returns the entries of a package's archive. part is --fsys-tarfile or --ctrl-tarfile.
func readPackage(deb, part string) (files []file, err error) {
	archive, err := runCommand("", "dpkg-deb", part, deb)
	if err != nil {
		return nil, err
	}
	r := tar.NewReader(bytes.NewReader(archive))
	for {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files, nil
		}
		if err != nil {
			return nil, err
		}
		content, err := io.ReadAll(r)
		if err != nil {
			return nil, err
		}
		f := file{path: path.Clean(h.Name), content: string(content), link: h.Linkname, mode: h.Mode & 0o7777, owner: h.Uid, group: h.Gid}
		switch h.Typeflag {
		case tar.TypeDir:
			f.path += "/"
		case tar.TypeLink:
			f.link, f.isHardLink = path.Clean(f.link), true
		}
		if f.path != "./" {
			files = append(files, f)
		}
	}
}
