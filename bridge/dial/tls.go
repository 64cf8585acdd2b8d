package dial

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"path/filepath"

	"warren/bridge/uri"
)

// TLS holds a node's TLS settings for links.
//
// Every link may use the files in Rules.FilesDir, and the CA files that the operator has named elsewhere. A
// certificate and its key are a login. Outside FilesDir they are therefore for administrators' links only.
type TLS struct {
	// Defaults are the values of the options that a URI omits. Config supplies the default depth.
	Defaults uri.TLS
	// Refusal, if set, is why the defaults cannot be honoured. All TLS connections then fail with it.
	Refusal error
	// IsNamed reports whether the operator has named a file in a configuration or in start-up definitions.
	IsNamed func(File) bool
	// Config builds a configuration from options whose files have been checked.
	Config func(uri.TLS) (*tls.Config, error)
}

// File is a TLS file and its purpose.
type File struct {
	Path string // as it was written
	IsCA bool   // false for a certificate or its key
}

// FilesOf returns the files that TLS options name.
func FilesOf(o uri.TLS) (all []File) {
	for _, f := range []File{{o.CAFile, true}, {o.CertFile, false}, {o.KeyFile, false}} {
		if f.Path != "" {
			all = append(all, f)
		}
	}
	return all
}

// configFor returns the configuration for the results of optionsFor, or nil if u does not use TLS.
func (t TLS) configFor(u uri.URI, filesDir, user string) (config *tls.Config, withheldKey bool, err error) {
	if !u.IsSecure() {
		return nil, false, nil
	}
	options, withheldKey, err := t.optionsFor(u, filesDir, user)
	if err != nil {
		return nil, false, err
	}
	config, err = t.Config(options)
	return config, withheldKey, err
}

// optionsFor returns the options with which a link of user connects to u: those of u with resolved paths,
// and then the defaults. withheldKey reports that the link has no certificate because it may not use the default.
func (t TLS) optionsFor(u uri.URI, filesDir, user string) (o uri.TLS, withheldKey bool, err error) {
	if t.Refusal != nil {
		return o, false, t.Refusal
	}
	o, defaults := u.Options().TLS, t.Defaults
	for _, path := range []*string{&o.CAFile, &o.CertFile, &o.KeyFile} {
		if *path, err = t.resolve(File{*path, path == &o.CAFile}, filesDir, user); err != nil {
			return o, false, err
		}
	}
	if key := cmp.Or(defaults.KeyFile, defaults.CertFile); user != "" && key != "" && !isInDir(filesDir, key) {
		defaults.CertFile, defaults.KeyFile, defaults.KeyPassword, withheldKey = "", "", "", o.CertFile == ""
	}
	if u.Options().Credentials != "" { // the operator's password goes only to a verified host
		defaults.SkipVerify, defaults.NoServerName = false, false
	}
	o.CAFile, o.CertFile = cmp.Or(o.CAFile, defaults.CAFile), cmp.Or(o.CertFile, defaults.CertFile)
	o.KeyFile = cmp.Or(o.KeyFile, defaults.KeyFile, o.CertFile) // one file may hold both
	if o.KeyFile != "" {
		o.KeyPassword = cmp.Or(o.KeyPassword, defaults.KeyPassword)
	}
	o.SkipVerify = o.SkipVerify || !o.Verify && defaults.SkipVerify
	if o.NoServerName || o.ServerName == "" && defaults.NoServerName {
		o.NoServerName, o.ServerName = true, ""
	} else {
		o.ServerName = cmp.Or(o.ServerName, defaults.ServerName, u.Host())
	}
	return o, withheldKey, nil
}

// resolve returns the path of a file that a link of user may use. It does not touch the file system, so its
// errors do not reveal which files exist.
func (t TLS) resolve(f File, filesDir, user string) (string, error) {
	path := f.Path
	if path == "" {
		return "", nil
	}
	if filesDir != "" && !filepath.IsAbs(path) {
		path = filepath.Join(filesDir, path)
	}
	switch {
	case isInDir(filesDir, path):
		return filepath.Clean(path), nil
	case (f.IsCA || user == "") && t.IsNamed != nil && t.IsNamed(f):
		return path, nil
	case filesDir == "":
		return "", fmt.Errorf("the URI names the file %q: set links.files_dir to the directory of the links' TLS files, or define the link in load_definitions", f.Path)
	}
	return "", fmt.Errorf("the file %q is not in links.files_dir: move it there, or define the link in load_definitions", path)
}

func isInDir(dir, path string) bool {
	relative, err := filepath.Rel(dir, path)
	return dir != "" && err == nil && filepath.IsLocal(relative)
}
