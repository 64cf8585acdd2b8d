package ordinary

import (
	"os"
	"slices"
	"strings"
	"testing"

	"warren/test/harness"
	"warren/test/ordinary/app"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// listIn returns the words of an environment variable, which commas or spaces separate.
func listIn(variable string) []string {
	return strings.Fields(strings.ReplaceAll(os.Getenv(variable), ",", " "))
}

// selectBy returns the items that an environment variable names, or all if it is empty.
func selectBy[T any](t *testing.T, variable string, all []T, nameOf func(T) string) (selected []T) {
	var names []string
	for _, item := range all {
		names = append(names, nameOf(item))
	}
	for _, name := range listIn(variable) {
		i := slices.Index(names, name)
		if i < 0 {
			t.Fatalf("%s has the unknown name %q; choose from %s", variable, name, strings.Join(names, ","))
		}
		selected = append(selected, all[i])
	}
	if selected == nil {
		return all
	}
	return selected
}

// forEachSurrounding runs a subtest for each selected surrounding, with the selected applications that can run in it.
func forEachSurrounding(t *testing.T, test func(*testing.T, *network, surrounding, []app.Application)) {
	selected := selectBy(t, "APPS", app.All, func(a app.Application) string { return a.Name })
	n, err := newPrivateNetwork(t)
	if err != nil {
		t.Run("distance", func(t *testing.T) { t.Skipf("a distant client needs root, iproute2 and a TUN device: %v", err) })
		n = &network{}
	}
	for _, s := range selectBy(t, "SURROUNDINGS", surroundings, func(s surrounding) string { return s.name }) {
		t.Run(s.name, func(t *testing.T) {
			apps := slices.DeleteFunc(slices.Clone(selected), func(a app.Application) bool {
				return (a.Distant && !n.isPrivate()) || !s.suits(a)
			})
			if len(apps) == 0 {
				t.Skip("none of the selected applications can run here")
			}
			if s.distant && !n.isPrivate() {
				t.Skip("a distant node needs root, iproute2 and a TUN device")
			}
			if s.prepareHost != nil {
				s.prepareHost(t)
			}
			test(t, n, s, apps)
		})
	}
}
