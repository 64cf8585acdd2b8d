package topology

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"

	"warren/internal/simtime"
)

func TestDoMergesByKeyUpToWeight(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		var c combinedCalls[string, int, string]
		failure, release := errors.New("failed"), make(chan struct{})
		var runs []string
		var callers sync.WaitGroup
		for i, key := range []string{"a", "a", "fails", "a", "fails", "a"} {
			callers.Go(func() {
				out, err := c.Do(t.Context(), combineLimits{Running: 1, Weight: 2}, key, []int{i}, 1, func(in []int) (out []string, _ error) {
					<-release
					if runs = append(runs, fmt.Sprint(in)); key == "fails" {
						return nil, failure
					}
					for _, n := range in {
						out = append(out, fmt.Sprint(n))
					}
					return out, nil
				})
				if key == "fails" && err != failure || key != "fails" && !slices.Equal(out, []string{fmt.Sprint(i)}) {
					t.Errorf("call %d returned %q, %v", i, out, err)
				}
			})
			synctest.Wait()
		}
		close(release)
		callers.Wait()
		if want := []string{"[0]", "[1 3]", "[2 4]", "[5]"}; !slices.Equal(runs, want) {
			t.Errorf("runs %q, want %q", runs, want)
		}
	})
}
