package node

import "runtime/debug"

const untaggedVersion = "0.1.0"

// Version is reported to clients and in metrics. Release builds set it at link time. Other builds add their commit,
// if Go has recorded it, as in 0.1.0+0123456789ab.
var Version = untaggedVersion

func init() {
	if commit := Commit(); commit != "" && Version == untaggedVersion {
		Version += "+" + commit
	}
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
