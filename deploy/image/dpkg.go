package main

import (
	"crypto/md5"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
)

const dpkgDir = "var/lib/dpkg/"

// debPackage is the content of a Debian package.
type debPackage struct {
	files   []file
	control []file // its description, scripts and checksums
}

// installPackages returns the files of the packages, and the database in which dpkg finds them installed.
func installPackages(debs []string) (files []file, err error) {
	database := map[string]string{"info/format": "1\n", "triggers/Unincorp": "", "available": ""}
	for _, deb := range debs {
		data, dataErr := readPackage(deb, "--fsys-tarfile")
		control, controlErr := readPackage(deb, "--ctrl-tarfile")
		if err := errors.Join(dataErr, controlErr); err != nil {
			return nil, err
		}
		p := debPackage{files: slices.DeleteFunc(data, isDocumentation), control: control}
		files = slices.Concat(files, p.files, p.infoFiles())
		database["status"] += p.status()
		p.addTriggers(database)
	}
	for name, content := range database {
		files = append(files, textFile(dpkgDir+name, content))
	}
	return files, nil
}

// isDocumentation reports whether the image omits a file. Directories stay, because scripts expect them.
func isDocumentation(f file) bool {
	isIn := func(dir string) bool { return strings.HasPrefix(f.path, "usr/share/"+dir+"/") }
	isLicense := path.Base(f.path) == "copyright" || path.Dir(f.path) == "usr/share/doc" // or a link to another package's
	return !f.isDir() && !isLicense && slices.ContainsFunc([]string{"doc", "info", "lintian", "locale", "man"}, isIn)
}

// contentOf returns the content of one of the files, or "" if it is missing.
func contentOf(files []file, path string) string {
	if i := slices.IndexFunc(files, func(f file) bool { return f.path == path }); i >= 0 {
		return files[i].content
	}
	return ""
}

func (p debPackage) field(name string) string {
	_, rest, _ := strings.Cut("\n"+contentOf(p.control, "control"), "\n"+name+": ")
	value, _, _ := strings.Cut(rest, "\n")
	return value
}

// name returns the package's name in the database.
func (p debPackage) name() string {
	if p.field("Multi-Arch") == "same" {
		return p.field("Package") + ":" + p.field("Architecture")
	}
	return p.field("Package")
}

// infoFiles returns the package's control files and its list of paths, as dpkg stores them.
func (p debPackage) infoFiles() (files []file) {
	prefix := dpkgDir + "info/" + p.name() + "."
	for _, f := range p.control {
		if f.path != "control" {
			files = append(files, file{path: prefix + f.path, mode: f.mode, content: f.content})
		}
	}
	paths := []string{"/."}
	for _, f := range p.files {
		paths = append(paths, path.Join("/", f.path))
	}
	return append(files, textFile(prefix+"list", strings.Join(paths, "\n")+"\n"))
}

// status returns the package's paragraph in the status file. By the checksums, an upgrade recognizes the
// configuration files that it may replace.
func (p debPackage) status() string {
	text := strings.TrimSpace(contentOf(p.control, "control")) + "\nStatus: install ok installed\n"
	checksums := ""
	for line := range strings.Lines(contentOf(p.control, "conffiles")) {
		if name, isPath := strings.CutPrefix(strings.TrimSpace(line), "/"); isPath { // other lines name removed files
			checksums += fmt.Sprintf(" /%s %x\n", name, md5.Sum([]byte(contentOf(p.files, name))))
		}
	}
	if checksums != "" {
		text += "Conffiles:\n" + checksums
	}
	return text + "\n"
}

// addTriggers records the events on which dpkg runs the package's script, as it runs ldconfig for a new library.
func (p debPackage) addTriggers(database map[string]string) {
	for line := range strings.Lines(contentOf(p.control, "triggers")) {
		words := strings.Fields(line)
		if len(words) < 2 || !strings.HasPrefix(words[0], "interest") {
			continue
		}
		trigger, subscriber := words[1], p.name()
		if words[0] == "interest-noawait" {
			subscriber += "/noawait"
		}
		if path.IsAbs(trigger) {
			database["triggers/File"] += trigger + " " + subscriber + "\n"
		} else {
			database["triggers/"+trigger] += subscriber + "\n"
		}
	}
}
