package node

import "runtime/debug"

const untaggedVersion = "0.1.0"

// Version is Warren's version. Release builds set it at link time.
var Version = untaggedVersion

// reportedVersion returns the version for clients, other nodes and metrics. An untagged build adds its commit, if Go
// has recorded it, as in 0.1.0+0123456789ab.
func reportedVersion() string {
	if commit := Commit(); commit != "" && Version == untaggedVersion {
		return Version + "+" + commit
	}
	return Version
}

// Commit returns the start of the commit that Warren was built from, or "".
func Commit() string {
	const digits = 12
	info, ok := debug.ReadBuildInfo()
	if !ok || info.Main.Path != "warren" { // a program that embeds a node has its own commits
		return ""
	}
	for _, s := range info.Settings {
		if s.Key == "vcs.revision" && len(s.Value) >= digits {
			return s.Value[:digits]
		}
	}
	return ""
}
